"""Schedules after a crash: missed starts are made up, once for each minute (07/SC-6, SC-9).

Starts that fail are reported (07/SC-3).
"""

import os
import subprocess
import time
from collections.abc import Callable

from littlehorse.model import DeleteScheduledWfRunRequest, ScheduleWfRequest, SearchWfRunRequest, VariableValue, WfRunId
from littlehorse.workflow import WorkflowThread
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
        assert f"schedule outdated of tenant default could not start a WfRun: {REFUSED}" in fresh_server.log()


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
