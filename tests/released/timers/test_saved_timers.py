"""The timers of a released data directory fire on time, and its queues, limits and correlation keys keep working."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import grpc
import pytest

from littlehorse import model
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.testing import clock
from tests.released import copies
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.released.timers import program, scenes
from tests.support.driver import eventually

SECONDS = 60
# All timers have begun within this time after the saved moment.
MARGIN = timedelta(minutes=2)

pytestmark = [
    pytest.mark.parametrize("commit", copies.PINNED_RELEASES.values()),
    pytest.mark.parametrize("end", scenes.ENDS),
]


@dataclass
class Saved:
    """A server on a copy of the saved directory."""

    address: str
    client: Client
    stub: model.LittleHorseStub
    moment: datetime

    def skip_to(self, elapsed: timedelta) -> None:
        """Moves the clock to this time after the saved moment."""
        clock.skip_to(self.address, self.moment + elapsed, patience=0)

    def status(self, key: str) -> str:
        return self.client.run(key).status()

    def attempts(self, key: str) -> list[model.TaskAttempt]:
        tasks = self.stub.ListTaskRuns(model.ListTaskRunsRequest(wf_run_id=model.WfRunId(id=key))).results
        return [attempt for task in tasks for attempt in task.attempts]


@pytest.fixture
def saved(commit: str, end: str, tmp_path: Path) -> Iterator[Saved]:
    folder = copies.unpack(scenes.archive_of(commit, end), tmp_path)
    moment = datetime.fromisoformat((folder / "moment").read_text())
    # The server starts shortly after the saved moment, whatever the date of the test is.
    offset = moment + MARGIN - datetime.now(UTC)
    (folder / "server/CLOCK_AHEAD_US").write_text(str(offset // timedelta(microseconds=1)))
    program.EXECUTED.clear()
    with running_server(folder, "--movable-clock") as server, Client() as client, LHConfig() as config:
        yield Saved(server.address, client, config.stub(), moment)


def is_deleted(read: Callable[[], object]) -> bool:
    try:
        read()
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.NOT_FOUND:
            raise
        return True
    return False


def fired_timers(saved: Saved) -> list[str]:
    """Returns the timers whose effects a client sees."""
    stub = saved.stub
    unread = model.ListExternalEventsRequest(wf_run_id=model.WfRunId(id="event-retention"))
    paid = model.ExternalEventDefId(name="paid")
    correlated = model.CorrelatedEventId(key="correlated-event-ttl", external_event_def_id=paid)
    has_fired = {
        "sleep": saved.status("sleep") == "COMPLETED",
        "task-retry": saved.attempts("task-retry")[-1].status == model.TaskStatus.TASK_SCHEDULED,
        "task-expiry": saved.status("task-expiry") != "RUNNING",
        "delayed-start": saved.status("delayed-start") == "RUNNING",
        "event-timeout": saved.status("event-timeout") == "ERROR",
        "event-retention": not stub.ListExternalEvents(unread).results,
        "correlated-event-ttl": is_deleted(lambda: stub.GetCorrelatedEvent(correlated)),
        "user-task-trigger": saved.status("user-task-trigger") != "RUNNING",
        "abandon": saved.status("abandon") == "COMPLETED",
        "archive": len(stub.GetWfRun(model.WfRunId(id="archive")).thread_runs) == 1,
        "retention": is_deleted(lambda: stub.GetWfRun(model.WfRunId(id="retention"))),
        "scheduled-start": len(list(saved.client.runs("scheduled"))) == 1,
        "task-timeout": saved.status("task-timeout") == "ERROR",
    }
    return [timer for timer in scenes.TIMERS if has_fired[timer]]


def test_no_timer_is_lost_or_early(saved: Saved) -> None:
    """03/E-306, 04/TW-54c, E-2800."""
    assert saved.client.run("overdue").wait(SECONDS) == "COMPLETED"
    assert saved.client.run("heartbeat-check").wait(SECONDS) == "ERROR"
    outage = clock.now(saved.address) - saved.moment
    assert {saved.status(key) for key in scenes.SLEEPERS} == {"RUNNING"}
    assert saved.attempts("delayed-job") == []
    for count, timer in enumerate(scenes.TIMERS):
        delay = timedelta(seconds=scenes.seconds_until(timer))
        saved.skip_to(delay - MARGIN)
        assert fired_timers(saved) == list(scenes.TIMERS[:count])
        if timer == "task-timeout":  # the time without a server does not count
            delay += outage
        saved.skip_to(delay + MARGIN)
        assert fired_timers(saved) == list(scenes.TIMERS[: count + 1])
    assert {saved.status(key) for key in scenes.SLEEPERS} == {"COMPLETED"}
    assert len(saved.attempts("delayed-job")) == 1


def test_waiting_jobs_are_executed_once_within_their_limits(saved: Saved) -> None:
    """Jobs wait for a worker, in a paused queue, for a permit by their priority, and for the timer of a rate."""
    client = saved.client
    client.run("heartbeat-check").delete()  # otherwise the clock would stop at each of its reminders
    assert "2 wait before it" in client.run("limited-1").explain()
    assert "1 waits before it" in client.run("limited-3").explain()
    functions = {name: function for job in program.JOBS for name, function in job.task_functions().items()}
    with serving(functions):
        unhindered = [*scenes.QUEUED, *scenes.URGENCIES]
        assert {client.run(key).wait(SECONDS) for key in unhindered} == {"COMPLETED"}
        assert sorted(program.EXECUTED) == sorted(unhindered)
        client.queue(program.paused_job).resume()
        assert client.run("paused").wait(SECONDS) == "COMPLETED"
    for key in ("rated-1", "rated-2"):
        assert key not in program.EXECUTED
        assert "waits for its turn" in client.run(key).explain()
        # A worker could claim the job during the skip, whose remainder would then exceed the job's timeout.
        clock.skip(saved.address, scenes.RATE_PERIOD + MARGIN, patience=0)
        with serving(functions):
            assert client.run(key).wait(SECONDS) == "COMPLETED"
    assert program.EXECUTED[len(unhindered) :] == ["paused", "rated-1", "rated-2"]
    # The first job already had the permit. One grant in nine goes at random to the oldest request, whose urgency is 1.
    urgencies = [scenes.URGENCIES[key] for key in program.EXECUTED if key in scenes.URGENCIES]
    assert urgencies in ([0, 3, 2, 1], [0, 3, 1, 2], [0, 1, 3, 2])


def test_runs_get_their_turns_and_their_correlated_events(saved: Saved) -> None:
    """A saved run meets a new event, and a new run meets a saved event."""
    client = saved.client
    assert [saved.status("turn-0"), saved.status("turn-1")] == ["RUNNING", "STARTING"]
    client.run("turn-0").send_event("go")
    eventually(lambda: saved.status("turn-1") == "RUNNING", "the second run has its turn")
    client.send_event("paid", "late", "after the upgrade")
    assert client.run("awaiting").result(timeout=SECONDS) == "after the upgrade"
    assert client.start("correlated", inputs={"order": "early"}).result(timeout=SECONDS) == "before the upgrade"
