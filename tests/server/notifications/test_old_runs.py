"""A failure counts by its own time, not by the start of its run."""

from __future__ import annotations

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import (
    CancelWfRunRequest,
    CountWfRunsRequest,
    CountWfRunsResponse,
    CreateRepairRequest,
    GetLimitRequest,
    Limit,
    ListRepairsRequest,
)
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import ERROR, EXCEPTION, RUNNING
from littlehorse.testing import Server
from littlehorse.workflow import WorkflowThread
from tests.server.notifications.receiver import receiver
from tests.support.driver import Client, EventLoopThread, eventually

DAY_SECONDS = 86_400


def fail_later(thread: WorkflowThread) -> None:
    """Fails after the given time, because the text is no number."""
    text = thread.declare_str("text").with_default("none")
    thread.sleep(thread.declare_int("seconds"))
    thread.complete(text.cast_to_int())


def end_on_purpose(client: Client, admin: AdminClient) -> None:
    """Lets a newer run replace another one, then cancels it. Neither is a problem."""
    name = client.deploy("ended", fail_later)
    admin.call("PutLimit", Limit(name="latest", workflow=name, running=1, when_full="REPLACE"), 30)
    eventually(lambda: not admin.call("GetLimit", GetLimitRequest(name="latest"), 30).is_counting, "the limit applies")
    replaced = client.wait(client.start(name, seconds=DAY_SECONDS), RUNNING)
    cancelled = client.start(name, seconds=DAY_SECONDS)
    client.wait(replaced, EXCEPTION)
    admin.call("CancelWfRun", CancelWfRunRequest(wf_run_id=cancelled.id), 30)
    client.wait(cancelled, EXCEPTION)


def test_the_failure_of_an_old_run_is_new(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is counted, reported and repaired, unlike that of a run which failed as long ago as it started."""
    loop_thread = EventLoopThread()
    with Server() as server, receiver() as (url, messages), grpc.insecure_channel(server.address) as channel:
        for name, value in server.settings.items():
            monkeypatch.setenv(name, value)
        with Client(server.address, loop_thread, "old") as client:
            early, late = client.deploy("early", fail_later), client.deploy("late", fail_later)
            client.run(early, ERROR, seconds=0)
            run = client.start(late, seconds=10 * DAY_SECONDS)
            server.skip(days=10, seconds=1)
            week_ms = client.wait(run, ERROR).end_time.ToMilliseconds() - 6 * DAY_SECONDS * 1000
            end_on_purpose(client, AdminClient(channel))

        def count(earliest_ms: int, *, only_late: bool = False) -> CountWfRunsResponse:
            request = CountWfRunsRequest(earliest_ms=earliest_ms, by_cause=True, only_late=only_late)
            response: CountWfRunsResponse = AdminClient(channel).call("CountWfRuns", request, 30)
            return response

        eventually(lambda: [it.runs for it in count(week_ms).counts] == [{"EXCEPTION": 2}], "all runs are counted")
        [cause] = eventually(lambda: count(week_ms).failures, "the failure is counted")
        [counted] = count(week_ms).late_failures
        assert (cause.wf_spec, counted.wf_spec, dict(counted.runs)) == (late, late, {"ERROR": 1})
        assert [(it.node, it.status, it.threads) for it in counted.standing] == [("2-complete-EXIT", ERROR, 1)]
        eventually(lambda: len(count(0).failures) == 2, "a longer period has the early failure, too")
        assert not count(0).late_failures
        assert list(count(week_ms, only_late=True).late_failures) == [counted]
        assert not count(0, only_late=True).failures
        assert main(["notifications", "put", "on-call", url, "--about", "failures"]) == 0
        [message] = eventually(lambda: messages, "the channel gets its first message")
        assert [f" in {late} fails" in problem["title"] for problem in message["problems"]] == [True]
        for name in (early, late):
            request = CreateRepairRequest(wf_spec=name, does="delete", search={"status": ERROR}, ended_since_ms=week_ms)
            AdminClient(channel).call("CreateRepair", request, 30)

        def results() -> dict[str, int]:
            repairs = AdminClient(channel).call("ListRepairs", ListRepairsRequest(), 30).repairs
            return {repair.wf_spec: repair.good for repair in repairs if repair.state == "done"}

        eventually(lambda: results() == {early: 0, late: 1}, "a repair takes only the new failure")
    loop_thread.close()
