"""Schedules are changed, paused and run now through the clients, `lh` and HTTP, and follow their policies."""

from __future__ import annotations

import shlex
from datetime import UTC, date, datetime, time, timedelta

import grpc
import pytest

from littlehorse import create_workflow_spec
from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest
from littlehorse.client import AsyncClient, Client, ClientError, Conflict, InvalidRequest, NotFound, Schedule
from littlehorse.config import LHConfig
from littlehorse.durable import CONTEXT, current_run, task, workflow
from littlehorse.model import DeleteWfRunRequest, DeleteWfSpecRequest, WfRunId, WfSpecId
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from littlehorse.workflow import Workflow, WorkflowThread
from tests.cli.conftest import restored_logging as restored_logging
from tests.server.notifications.receiver import receiver
from tests.support.driver import eventually
from tests.web.api.conftest import ok, problem, serving

HOUR = timedelta(hours=1)


@pytest.fixture
def server(lh_server: Server) -> Server:
    """A server with a workflow that sleeps for some minutes."""

    def nap(thread: WorkflowThread) -> None:
        thread.declare_str("token").masked()
        thread.sleep(thread.declare_int("minutes").with_default(0).multiply(60))

    with LHConfig() as config:
        create_workflow_spec(Workflow("nap", nap), config)
    return lh_server


def outcomes(schedule: Schedule) -> list[str]:
    """Returns what has become of its starts."""
    return [start.outcome for start in schedule.status().starts]


def test_overlaps(server: Server) -> None:
    """07/E-1704, E-1701, E-1702: runs take two and a half intervals."""
    with Client() as client:
        allow, skip, wait, replace = (
            client.schedule("nap", every=HOUR, inputs={"minutes": 150}, overlap=it)
            for it in ("allow", "skip", "wait", "replace")
        )
        server.skip(hours=4, minutes=5)
        assert outcomes(allow) == outcomes(replace) == ["started"] * 4
        assert outcomes(skip) == ["started", "skipped", "skipped", "started"]
        assert outcomes(wait) == ["started", "started", "waiting", "waiting"]
        runs = [client.run_by_id(start.run_id or "").status() for start in replace.status().starts]
        assert runs == ["EXCEPTION"] * 3 + ["RUNNING"]
        skipped = skip.run_now()
        assert (skipped.outcome, skipped.run_id, skipped.reason) == ("skipped", None, "the previous run is still open")

        # The waiting starts outlast an update and a pause, and the deletion of the previous run counts as its end.
        wait.update("0 0 29 2 *", inputs={"minutes": 0})
        previous = wait.pause().starts[1].run_id
        with LHConfig() as config:
            config.stub().DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id=previous)))
        server.skip()
        assert outcomes(wait) == ["started", "started", "waiting", "waiting"]
        wait.resume()
        server.skip(seconds=1)
        assert outcomes(wait) == ["started"] * 4


def test_used_keys_and_reruns(server: Server) -> None:
    """07/E-1708, E-1709, E-1702, E-1803."""
    with Client() as client:
        replace, skip = (
            client.schedule("nap", every=HOUR, inputs={"minutes": 6000}, overlap=it) for it in ("replace", "skip")
        )
        skip.pause()
        first = replace.run_now(key="first")
        server.skip(hours=11, minutes=5)
        before = replace.status()
        assert first not in before.starts
        assert replace.run_now(key="first") == first
        assert replace.status() == before
        foreign = skip.run_now(key="first")
        assert (foreign.outcome, foreign.run_id) == ("failed", None)

        # The schedule follows each rerun, also after the deletion of the origin.
        origin = client.run_by_id(skip.run_now().run_id or "")
        origin.cancel()
        step = "1-sleep-SLEEP"
        origin.rerun(step, force=True).cancel()
        rerun = origin.rerun(step, force=True)
        with LHConfig() as config:
            config.stub().DeleteWfRun(DeleteWfRunRequest(id=origin.wf_run_id))
        server.skip()
        assert skip.run_now(key="later").outcome == "skipped"
        rerun.cancel()
        assert skip.run_now(key="later").outcome == "started"

        # Concurrent requests get the same millisecond.
        allow = client.schedule("nap", every=HOUR)
        with grpc.insecure_channel(server.address) as channel:
            change = channel.unary_unary("/lhadmin.Admin/ChangeSchedule", ChangeScheduleRequest.SerializeToString)
            ids = ["a", "first", "b", "later", "c"]
            for call in [change.future(ChangeScheduleRequest(id=allow.id, run_id=it)) for it in ids]:
                call.result()
            # The server spares the open run, too.
            for used in ("first", "later"):
                change(ChangeScheduleRequest(id=replace.id, run_id=used))
        server.skip()
        *earlier, refused = replace.status().starts
        assert (earlier, refused.outcome) == (before.starts, "failed")
        assert client.run_by_id(earlier[-1].run_id or "").status() == "RUNNING"
        assert {it.run_id for it in allow.status().starts} == {"a", "b", "c", None}


def test_a_key_names_one_schedule(server: Server) -> None:
    """07/E-1711."""
    with Client() as client, serving(server.address) as api:
        body = {"workflow": "nap", "cron": "0 8 1 1 *"}
        id = client.schedule("nap", "0 9 1 1 *", key="from_python").id
        assert ok(api.put("/schedules/from_python", json=body))["schedule"] == id
        for command in ("create nap '0 8 1 1 *' --id", "update --overlap skip", "pause", "run", "get", "delete"):
            assert main(shlex.split(f"schedules {command} from_python")) == 0
        ok(api.put("/schedules/from_http", json=body))
        assert client.get_schedule("from_http").id == client.schedule("nap", "0 8 1 1 *", key="from_http").id
        assert [it.id for it in client.schedules("nap")] == ["from_http"]
        with pytest.raises(Conflict, match=r"inputs differ.*update=True"):
            client.schedule("nap", "0 8 1 1 *", key="from_http", inputs={"minutes": 2})


def test_changes(server: Server) -> None:
    """07/E-1700, E-1702, E-1703, E-1710."""
    with Client() as client:
        schedule = client.schedule("nap", every=HOUR, key="a/b", inputs={"minutes": 1})
        first = schedule.status().next_start
        server.skip(minutes=10)
        assert client.schedule("nap", every=HOUR, key="a/b", inputs={"minutes": 1}).status().next_start == first
        with pytest.raises(Conflict, match="with another policy for overlaps"):
            client.schedule("nap", every=HOUR, key="a/b", inputs={"minutes": 1}, overlap="skip")
        assert first
        assert client.get_schedule("a/b").pause().next_start is None
        assert client.schedule("nap", every=HOUR, key="a/b", update=True).status().is_paused
        server.skip(hours=3)
        started = schedule.run_now(key="once")
        assert (started.outcome, started.is_manual, client.run("once").status()) == ("started", True, "COMPLETED")
        assert schedule.run_now(key="once") == started
        status = schedule.resume()
        assert (status.next_start, status.starts) == (first + 3 * HOUR, [started])

        for change, reason in (
            ({"time_zone": "Berlin"}, "no time zone 'Berlin'"),
            ({"every": timedelta(0)}, "between one second"),
            ({"cron": "0 0 30 2 *"}, "none of its months"),
            ({"inputs": {"hours": 1}}, "hours"),
            ({"inputs": {"token": "*****"}}, "Give the real one"),
            ({"cron": "every 15m"}, "every=timedelta"),
        ):
            with pytest.raises(InvalidRequest, match=reason):
                schedule.update(**change)
        with pytest.raises(ValueError, match="one of allow, skip"):
            schedule.update(overlap="queue")  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="time_zone must be a name"):
            schedule.update(time_zone=UTC)  # type: ignore[arg-type]
        assert schedule.status() == status
        schedule.update(inputs={"token": "x" * 2_500_000})
        with pytest.raises(ClientError, match="The request has"):
            schedule.update("0 9 * * *" + " " * 2_000_000)
        schedule.update(inputs={"token": ""})
        status = schedule.update("30 9 * * *", time_zone="asia/kathmandu")
        assert (status.every, status.time_zone) == (None, "Asia/Kathmandu")
        assert str(status.next_start).endswith("09:30:00+05:45")
        schedule.delete()
        with pytest.raises(NotFound):
            schedule.pause()


def test_waiting_starts_survive_a_new_policy(server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-1882: only later starts are skipped or replace a run."""
    with Client() as client:
        skip, replace = (client.schedule("nap", every=HOUR, inputs={"minutes": 135}, overlap="wait") for _ in range(2))
        server.skip(hours=3, minutes=5)
        skip.update(overlap="skip")
        replace.update(overlap="replace")
        server.skip(minutes=5)
        assert outcomes(skip) == outcomes(replace) == ["started", "waiting", "waiting"]
        server.skip(hours=2, minutes=30)
        assert outcomes(skip) == ["started"] * 3 + ["skipped"] * 2
        first_three = [client.run_by_id(start.run_id or "") for start in replace.status().starts[:3]]
        assert [run.status() for run in first_three] == ["COMPLETED", "COMPLETED", "EXCEPTION"]
        client.schedule("nap", "0 3 * * *", key="zoned", time_zone="Asia/Tokyo")
        assert main(["schedules", "create", "nap", "0 3 * * *", "--id", "zoned"]) == 0
        assert "already existed, and keeps its time zone" in "".join(capsys.readouterr())


@task
async def stamp(context: WorkerContext = CONTEXT) -> list[str]:
    return [str(context.schedule), str(context.scheduled_for)]


@workflow
async def stamped(is_first: bool = True) -> list[str]:
    if is_first:
        await stamped.continue_as_new(False)
    run = current_run()
    return [*await stamp(), str(run.schedule), str(run.scheduled_for)]


@pytest.mark.anyio
async def test_a_run_knows_its_time(lh_server: Server) -> None:
    """07/E-1706."""
    async with lh_server.workers(stamped, stamp), AsyncClient() as client:
        schedule = await client.schedule(stamped, "0 9 * * *", key="nine", time_zone="Asia/Tokyo")
        due = (await schedule.status()).next_start
        assert due
        assert str(due).endswith("09:00:00+09:00")
        await lh_server.async_skip_to(due + timedelta(seconds=1))
        [start] = (await schedule.status()).starts
        run = client.run_by_id(start.run_id or "")
        assert await run.result(timeout=30) == ["nine", str(due)] * 2
        assert await (await run.rerun("stamp")).result(timeout=30) == ["nine", str(due)] * 2
        assert await (await client.start(stamped)).result(timeout=30) == ["None"] * 4


def test_lh_and_notifications(server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-1700, E-1705: masked inputs stay hidden, and a schedule without its workflow can be paused."""

    def lh(command: str, exit_code: int = 0) -> str:
        assert main(shlex.split(command)) == exit_code
        text = " ".join("".join(capsys.readouterr()).split())
        assert "s3cret" not in text
        return text

    created = lh("schedules create nap every 90m --id naps --overlap skip --var token=s3cret --var minutes=200")
    assert "Interval every 1 h 30 min Time zone UTC Overlap skip" in created
    assert "minutes 300 token" in lh("schedules update naps --var minutes=300 --time-zone Asia/Tokyo")
    assert "+09:00 Asia/Tokyo" in lh("schedules list")
    assert "Name what to change" in lh("schedules update naps", 2)
    assert "is not an interval" in lh("schedules update naps --when 'every day'", 2)
    assert "Run first has started" in lh("schedules run naps --id first")
    assert "The schedule naps has started it on request at" in lh("runs describe first")
    assert "the previous run is still open" in lh("schedules run naps", 1)
    assert "Overlap wait" in lh("schedules create nap '0 9 * * *' --id naps --update --var token=s3cret")
    with LHConfig() as config:
        config.stub().DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id="first")))
        config.stub().DeleteWfSpec(DeleteWfSpecRequest(id=WfSpecId(name="nap")))
    assert "is paused" in lh("schedules pause naps")
    assert "Couldn't find specified WfSpec" in lh("schedules run naps", 1)
    assert "failed on request" in lh("schedules get naps -o table")
    assert "09:00:00 UTC" in lh("schedules resume naps")
    with receiver() as (url, messages):
        lh(f"notifications put on-call {url} --about schedules")
        text = str(eventually(lambda: messages, "the channel gets a message"))
        lh("notifications delete on-call")
    assert all(
        part in text for part in ("The schedule naps has not started a run of nap", "still open", "Couldn't find")
    )


def test_http(server: Server) -> None:
    """07/E-1700, E-1702."""
    with serving(server.address) as api:
        body = {"workflow": "nap", "cron": "0 9 * * *", "time_zone": "Asia/Tokyo", "inputs": {"minutes": 5}}
        created = ok(api.put("/schedules/naps", json=body))
        assert created["next_start"].endswith("T09:00:00+09:00")
        assert ok(api.get("/schedules", params={"workflow": "nap"})) == {"schedules": [created]}
        changed = ok(api.patch("/schedules/naps", json={"every_seconds": 600, "overlap": "wait"}))
        assert (changed["every_seconds"], changed["time_zone"], "cron" in changed) == (600, "Asia/Tokyo", False)
        assert ok(api.post("/schedules/naps/pause"))["is_paused"]
        first, again, second = (ok(api.post("/schedules/naps/runs", headers={"Idempotency-Key": it})) for it in "aab")
        assert (first, first["run"], second["outcome"]) == (again, "a", "waiting")
        assert ok(api.post("/schedules/naps/resume"))["starts"] == [first, second]
        assert "no time zone" in problem(api.patch("/schedules/naps", json={"time_zone": "Mars"}), 422)
        assert "inputs.minutes" in problem(api.put("/schedules/naps", json=body | {"inputs": {"minutes": "x"}}), 422)
        assert "needs cron" in problem(api.put("/schedules/naps", json={"workflow": "nap"}), 422)
        assert [api.delete("/schedules/naps").status_code for _ in range(2)] == [204, 404]
        problem(api.get("/schedules/naps"), 404)


def test_month_ends_between_two_dates(server: Server) -> None:
    """07/E-2510, E-2512: both dates count, in the zone of the schedule. There, 0:30 is on the day before in UTC."""
    year = server.now().year + 1
    with Client() as client:

        def schedule(last_date: date | None) -> Schedule:
            options = {"key": "invoices", "time_zone": "Asia/Tokyo", "first_date": date(year, 3, 31), "update": True}
            return client.schedule("nap", "30 0 L * *", last_date=last_date, **options)

        invoices = schedule(date(year, 5, 31))
        server.skip_to(datetime(year, 8, 15, tzinfo=UTC))
        status = invoices.status()
        assert [f"{start.time:%m-%d %H:%M}" for start in status.starts] == ["03-31 00:30", "04-30 00:30", "05-31 00:30"]
        assert (status.next_start, status.last_date) == (None, date(year, 5, 31))

        # A program that starts after the end does not fail, and a later date makes up for nothing.
        assert schedule(date(year, 5, 31)).status().next_start is None
        assert invoices.run_now().outcome == "started"
        assert invoices.update(overlap="skip").last_date == date(year, 5, 31)
        assert f"{invoices.update(last_date=None).next_start:%m-%d}" == "08-31"
        with pytest.raises(InvalidRequest, match=f"last date, {year}-03-30, is before the first date"):
            invoices.update(last_date=date(year, 3, 30))
        with pytest.raises(TypeError, match="first_date must be a date without a time"):
            invoices.update(first_date=server.now())
        with pytest.raises(Conflict, match="other dates"):
            client.schedule("nap", "30 0 L * *", key="invoices", time_zone="Asia/Tokyo")


def test_an_interval_begins_on_its_first_date(server: Server) -> None:
    """07/E-2512."""
    first = server.now().date() + timedelta(days=3)
    with Client() as client:
        wages = client.schedule("nap", every=timedelta(days=14), first_date=first, last_date=first + timedelta(days=27))
        server.skip(days=50)
        expected = [datetime.combine(first + timedelta(days=days), time(), UTC) for days in (0, 14)]
        assert [start.time for start in wages.status().starts] == expected


def test_dates_in_lh_and_http(server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-2512."""

    def lh(command: str) -> str:
        assert main(shlex.split(f"schedules {command}")) == 0
        return " ".join(capsys.readouterr().out.split())

    assert "First date 2100-01-31" in lh("create nap '0 9 L * *' --id naps --first-date '31 Jan 2100'")
    assert "Next start ended" in lh("update naps --first-date none --last-date 2020-01-31")
    assert "date" not in lh("create nap '0 9 L * *' --id naps --update")
    with serving(server.address) as api:
        changed = ok(api.patch("/schedules/naps", json={"first_date": "2100-02-01"}))
        assert (changed["first_date"], changed["next_start"]) == ("2100-02-01", "2100-02-28T09:00:00+00:00")
        assert "last_date" in problem(api.patch("/schedules/naps", json={"last_date": "2100-02-30"}), 422)
        assert "first_date" not in ok(api.put("/schedules/naps", json={"workflow": "nap", "cron": "0 9 L * *"}))
