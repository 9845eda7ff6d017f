"""Schedules after a crash: missed starts are made up, once for each minute (07/SC-6, SC-9).

Starts that fail are reported (07/SC-3). Changes, splits and other time zone data repeat and lose none.
"""

import os
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from random import Random

import pytest
from rocksdict import Options, Rdict

from littlehorse import _core
from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest as Change
from littlehorse._connection.admin.schedule_options_pb2 import ScheduleOptions
from littlehorse._connection.admin.scheduled_time import local_text
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse.model import (
    DeleteScheduledWfRunRequest,
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchWfRunRequest,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import WorkflowThread
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.server.schedules.test_cron_library import Call, admin_calls
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

MINUTE_S = 60
# More minutes than a server makes up for after a pause without a restart (`MISSED_STARTS_MAX`).
DOWN_S = 30 * MINUTE_S


def test_starts_missed_during_a_crash_are_made_up(
    fresh_server: ServerProcess, loop_thread: EventLoopThread, set_clock: Callable[[int], None]
) -> None:
    """One server accepts the schedule and is killed; another one starts many minutes later."""
    with Client(fresh_server.address, loop_thread, "schedules") as client:

        def entrypoint(thread: WorkflowThread) -> None:
            thread.declare_str("from")

        wf_spec = client.deploy("each-minute", entrypoint)
        request = ScheduleWfRequest(
            id="each-minute",
            wf_spec_name=wf_spec,
            cron_expression="* * * * *",
            variables={"from": VariableValue(str="schedule")},
        )
        scheduled = client.stub.ScheduleWf(request)
        first_s = (scheduled.created_at.seconds // MINUTE_S + 1) * MINUTE_S
        outdated = ScheduleWfRequest(id="outdated", wf_spec_name=changes(client), cron_expression="* * * * *")
        client.stub.ScheduleWf(outdated)
        changes(client, "amount")
        at_once = client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=wf_spec)).results
        assert len(at_once) <= minutes_since(first_s), "nothing starts before its minute"
    fresh_server.kill()
    set_clock(DOWN_S)
    first_s -= DOWN_S
    fresh_server.start()
    with Client(fresh_server.address, loop_thread, "schedules") as client:
        eventually(client.is_reached, "the connection is renewed after the restart")
        assert client.stub.ScheduleWf(request) == scheduled

        def started() -> list[WfRunId]:
            return list(client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=wf_spec)).results)

        minutes = minutes_since(first_s)
        eventually(lambda: len(started()) >= minutes, "one run for each minute")
        client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=scheduled.id))
        runs = started()
        assert minutes <= len(runs) <= minutes_since(first_s)
        for run in runs:
            wf_run = client.wait(run)
            assert len(run.id) == 32
            assert client.variable(wf_run, "from").str == "schedule"
        eventually(lambda: REFUSED in show_schedule(fresh_server, "outdated"), "a refused start is shown", 2 * MINUTE_S)
        line = f"schedule outdated of tenant default could not start a WfRun: {REFUSED}"
        eventually(lambda: line in fresh_server.log(), "it is logged")


def scheduled_times(client: Client, call: Call, wf_spec: str) -> dict[str, list[int]]:
    """Returns the times of the runs of a workflow, in order, by their schedules."""
    times = defaultdict(list)
    for id in client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=wf_spec, limit=10_000)).results:
        scheduled = call("GetWfRunHistory", id).scheduled
        times[scheduled.schedule_id].append(scheduled.time_ms)
    return {id: sorted(each) for id, each in times.items()}


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_each_time_starts_once_through_kills_splits_and_updates(tmp_path: Path, loop_thread: EventLoopThread) -> None:
    """07/E-1701, E-1703: the changes also switch between starting at once and waiting for the previous run."""
    ids, random = [f"s{number}" for number in range(8)], Random(1)
    with cluster(tmp_path, size=1, shards=2) as servers:
        servers.start_first()
        server = servers.servers[0]
        with Client(server.address, loop_thread, "once") as client, admin_calls(server) as call:
            wf_spec = client.deploy("tick", lambda thread: thread.declare_int("turn") and None)
            target = ScheduleWfRequest(wf_spec_name=wf_spec)
            first = {id: call("ChangeSchedule", Change(id=id, target=target, every_ms=1000)).next_ms for id in ids}

            def change_until_all_have_started() -> bool:
                for id in ids:
                    change = Change(id=id, every_ms=1000, inputs={"turn": VariableValue(int=random.randrange(99))})
                    change.overlap = random.choice([ScheduleOptions.ALLOW, ScheduleOptions.WAIT])
                    change.time_zone = random.choice(["UTC", "Asia/Kathmandu"])
                    latest = call("ChangeSchedule", change).next_ms
                return latest > began_ms + 2000

            for turn in range(6):
                began_ms = time.time() * 1000
                if turn in (0, 3):
                    servers.call_admin(server, "SplitShard", shard=str(turn % 2))
                if turn != 3:
                    eventually(change_until_all_have_started, "the schedules run", pause=0.1)
                server.kill()
                server.start()
                eventually(client.is_reached, "the server is back")
                eventually(lambda: servers.shards().get("2", {}).get("slots") == 256, "the split ends", JOIN_SECONDS)
            eventually(lambda: servers.shards().get("3", {}).get("slots") == 256, "the other ends", JOIN_SECONDS)
            paused_ms = time.time() * 1000
            expected = {}
            for id in ids:
                call("ChangeSchedule", Change(id=id, overlap=ScheduleOptions.ALLOW))
                last_ms = call("ChangeSchedule", Change(id=id, is_paused=True)).starts[-1].time.time_ms
                assert last_ms > paused_ms - 1000
                expected[id] = list(range(first[id], last_ms + 1, 1000))

            def all_times() -> dict[str, list[int]] | None:
                times = scheduled_times(client, call, wf_spec)
                return times if sum(map(len, times.values())) >= sum(map(len, expected.values())) else None

            assert eventually(all_times, "all runs exist", pause=0.5) == expected
        server.terminate()
        subprocess.run([server.command()[0], "doctor", str(server.data_dir)], check=True)


@pytest.mark.slow
def test_a_schedule_gets_new_rules_of_its_zone_through_the_log(
    fresh_server: ServerProcess, loop_thread: EventLoopThread, set_clock: Callable[[int], None]
) -> None:
    """07/E-1707: the record is changed as if an earlier release had believed that Berlin has the time of Moscow."""
    midnight = int(datetime(2024, 1, 10, tzinfo=UTC).timestamp())

    def restart_at(hour: int) -> None:
        set_clock(midnight + hour * 3600 + 5 - int(time.time()))
        fresh_server.start()
        eventually(client.is_reached, "the server is back")

    def next_start() -> str:
        return local_text(call("GetSchedule", ScheduledWfRunId(id="nine")).next)

    with Client(fresh_server.address, loop_thread, "zones") as client, admin_calls(fresh_server) as call:
        fresh_server.kill()
        restart_at(0)
        target = ScheduleWfRequest(wf_spec_name=client.deploy("daily", lambda thread: None))
        call("ChangeSchedule", Change(id="nine", target=target, cron="0 9 * * *", time_zone="Europe/Moscow"))
        fresh_server.terminate()
        rename_zone(fresh_server.data_dir, "nine", "Europe/Berlin")
        restart_at(1)
        assert next_start() == "2024-01-10 09:00:00+03:00 Europe/Berlin"
        for hour, day in ((7, 10), (8, 11)):
            fresh_server.kill()
            restart_at(hour)
            expected = f"2024-01-{day} 09:00:00+01:00 Europe/Berlin"
            eventually(lambda expected=expected: next_start() == expected, expected)
        times = eventually(lambda: scheduled_times(client, call, target.wf_spec_name), "the run starts")
        assert times == {"nine": [(midnight + 8 * 3600) * 1000]}


def rename_zone(data_dir: Path, schedule: str, zone: str) -> None:
    """Changes the name of a schedule's zone in the stores of a stopped server, but not its rules."""
    key = _core.schedule_key("default", schedule)
    for folder in (path.parent for path in data_dir.rglob("CURRENT")):
        with Rdict(str(folder), Options(raw_mode=True)) as store:
            if (record := store.get(key)) is not None:  # a parser merges the appended field
                store[key] = record + RunRecord(schedule={"command": {"time_zone": zone}}).SerializeToString()


# The error of RunWf for the newer version.
REFUSED = "ThreadSpec entrypoint invalid: Missing required variable amount"


def changes(client: Client, *required: str) -> str:
    """Deploys a workflow with these required variables; returns its name."""

    def entrypoint(thread: WorkflowThread) -> None:
        for name in required:
            thread.declare_int(name).required()

    return client.deploy("changes", entrypoint)


def show_schedule(server: ServerProcess, schedule: str) -> str:
    """Returns the output of `lh schedules get` (07/SC-3)."""
    host, _, port = server.address.rpartition(":")
    environment = os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port}
    command = [server.command()[0], "get", "schedule", schedule]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


def minutes_since(first_s: int) -> int:
    """Returns the number of minutes that have begun, including the one at `first_s`."""
    return (int(time.time()) - first_s) // MINUTE_S + 1
