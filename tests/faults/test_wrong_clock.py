"""The wall clock is hours ahead for a moment and is then corrected: nothing is lost, schedules start few extra runs,
and nothing waits for hours (07/SC-9, decision 018)."""

from __future__ import annotations

import time
from collections.abc import Callable

from littlehorse.model import ScheduleWfRequest, SearchWfRunRequest
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

HOURS_S = 3 * 60 * 60
MINUTE_S = 60
# The machine's limit `MISSED_STARTS_MAX`.
MISSED_STARTS_MAX = 10


def minutes_since(began: float) -> int:
    """Returns how many minutes may have begun since this time of `time.monotonic`."""
    return int(time.monotonic() - began) // MINUTE_S + 1


def test_a_clock_that_was_ahead(
    fresh_server: ServerProcess, loop_thread: EventLoopThread, set_clock: Callable[[int], None]
) -> None:
    """A schedule of each minute and a run that sleeps, before, during and after the wrong time."""

    def nap(thread: WorkflowThread) -> None:
        thread.sleep(2 * MINUTE_S)

    with Client(fresh_server.address, loop_thread, "clock") as client:
        each_minute = client.deploy("each-minute", lambda thread: None)
        napping = client.deploy("nap", nap)
        client.stub.ScheduleWf(ScheduleWfRequest(wf_spec_name=each_minute, cron_expression="* * * * *"))

        def started() -> int:
            return len(client.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=each_minute)).results)

        began = time.monotonic()
        set_clock(HOURS_S)
        eventually(lambda: started() >= MISSED_STARTS_MAX, "missed starts are made up")

        def is_reported() -> bool:
            assert started() <= MISSED_STARTS_MAX + minutes_since(began), "not those of three hours"
            return "the others are left out" in fresh_server.log()

        eventually(is_reported, "the limit is logged")
        run = client.start(napping)
        set_clock(0)
        eventually(lambda: "the clock was set back by 10800 s" in fresh_server.log(), "the correction is logged")
        before = started()
        assert MISSED_STARTS_MAX <= before <= MISSED_STARTS_MAX + minutes_since(began)
        assert "the clock has jumped forward by 10800 s" in fresh_server.log()
        set_clock(MINUTE_S)
        eventually(lambda: started() > before, "the next minute starts a run")
        set_clock(3 * MINUTE_S)
        client.wait(run)
