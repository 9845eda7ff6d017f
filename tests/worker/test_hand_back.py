"""Attempts that are interrupted or never begin, and return to a real server."""

from __future__ import annotations

import asyncio
import functools
import itertools
import threading
from collections.abc import Callable
from typing import Any

import grpc
import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.model import LHErrorType, PollTaskRequest, PutTaskDefRequest, ScheduledTask, TaskRun, TaskStatus
from littlehorse.worker import WorkerContext, Workers
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.compatibility.incompatible_tasks import IncompatibleTasks
from littlehorse.worker.hand_back import limit_hand_backs, report_of_cancelled
from tests.support.driver import eventually
from tests.worker.runs import SECONDS, attempts, start, until

pytestmark = pytest.mark.usefixtures("lh_server")


def test_a_decorated_function_is_cancelled() -> None:
    """04/TW-55b: a wrapper without `async` runs in a thread, and the coroutine that it returns in the event loop."""
    events: list[str] = []

    def counted(function: Callable[..., Any]) -> Callable[..., Any]:
        return functools.wraps(function)(lambda *arguments: function(*arguments))

    @counted
    async def job(value: str) -> str:
        events.append("begun")
        try:
            await asyncio.Event().wait()
        finally:
            events.append("cancelled")
        return value

    async def scenario() -> None:
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            await until(lambda: events, "it has begun")
            await run.cancel()
            await until(lambda: len(events) == 2 and attempts(run)[0].HasField("end_time"), "the attempt has ended")
            assert events == ["begun", "cancelled"]

    asyncio.run(scenario())


def test_a_failure_in_a_stopped_run_is_a_failure() -> None:
    """04/TW-55b: the function has run to its end, so `resume` must not repeat it.

    See 04/E-1451.
    """
    has_begun = threading.Event()

    def job(value: str, context: WorkerContext) -> str:
        has_begun.set()
        eventually(lambda: context._attempt.is_halted, "the worker knows of the stop")
        raise ConnectionError("charged, but the receipt is missing")

    async def scenario() -> None:
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            await until(has_begun.is_set, "it has begun")
            await run.stop()
            await until(lambda: attempts(run)[0].HasField("end_time"), "it has ended")
            assert [attempt.error.type for attempt in attempts(run)] == [LHErrorType.TASK_ERROR]

    asyncio.run(scenario())


def test_a_task_that_arrives_in_a_blocked_loop_does_not_begin_after_a_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54b: the server has delivered it, and the run is stopped before the worker can look at it."""
    monkeypatch.setattr(littlehorse.worker, "LATE_START_SECONDS", 0)
    begun: list[str] = []

    async def job(value: str) -> str:
        begun.append(value)
        return value

    async def scenario() -> None:
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            await (await start(client, "first")).result(timeout=SECONDS)

            async def start_and_stop() -> None:
                async with AsyncClient() as other:
                    run = await other.start("job-3600", key="late", inputs={"value": "late"})
                    eventually(lambda: attempts(run)[0].HasField("start_time"), "it is delivered")
                    await run.stop()

            thread = threading.Thread(target=lambda: asyncio.run(start_and_stop()))
            thread.start()
            thread.join()  # blocks the event loop
            await until(lambda: attempts(client.run("late"))[0].HasField("end_time"), "the attempt has ended")
            assert begun == ["first"]

    asyncio.run(scenario())


def test_a_function_does_not_continue_after_its_lease() -> None:
    """04/E-1450, 04/TW-54a: its `await` ends before any timer of the worker when the event loop was blocked."""
    steps: list[str] = []

    async def job(value: str, context: WorkerContext) -> str:
        eventually(context._attempt.is_overdue, "its time is over")  # blocks the event loop
        try:
            await asyncio.sleep(0)
            steps.append("continued")
        finally:
            steps.append("ended")
        return value

    async def scenario() -> None:
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            await start(client, timeout=2, key="blocking")
            await until(lambda: steps, "the function has ended")
            assert steps == ["ended"]

    asyncio.run(scenario())


def test_a_task_that_is_handed_back_again_and_again_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-55c: its run fails with the reason, whichever workers had it."""
    monkeypatch.setattr(littlehorse.worker, "HAND_BACKS_MAX", 2)
    monkeypatch.setattr(littlehorse.worker, "HAND_BACK_SECONDS", SECONDS)
    begun: list[str] = []

    async def job(value: str) -> str:
        begun.append(value)
        await asyncio.Event().wait()
        return value

    async def has_begun(times: int) -> None:
        await until(lambda: len(begun) == times, f"it has begun {times} times")

    async def scenario() -> None:
        async with AsyncClient() as client:
            async with Workers({"job": job}, drain_seconds=0) as workers:
                await workers.ready()
                run = await start(client, retries=1)
                await has_begun(1)
            for times in (2, 3, 4):  # the last one is its retry
                async with Workers({"job": job}, drain_seconds=0):
                    await has_begun(times)
            assert await run.wait(SECONDS) == "ERROR"
            assert "handed back too often, this time because the worker stopped" in await run.explain()

    asyncio.run(scenario())


@pytest.mark.parametrize(("has_begun", "retries"), [(True, 0), (True, 1), (False, 0)])
def test_an_earlier_hand_back_is_no_retry(*, has_begun: bool, retries: int) -> None:
    """04/E-1844: it has raised `total_attempts`, too. A function that was not called may always begin elsewhere."""
    attempt = RunningAttempt(ScheduledTask(attempt_number=1))
    attempt.has_begun = has_begun
    attempt.cancel(Cancellation.LOST)
    report = report_of_cancelled(attempt)
    assert report is not None

    async def read() -> TaskRun:
        return TaskRun(total_attempts=2 + retries, attempts=[{"error": {"type": LHErrorType.INTERNAL_ERROR}}, {}])

    is_handed_back = asyncio.run(limit_hand_backs(attempt, report, read)) is report
    assert is_handed_back == (retries > 0 or not has_begun)


@pytest.mark.parametrize(("earlier", "kind"), [(9, LHErrorType.INTERNAL_ERROR), (10, LHErrorType.TASK_ERROR)])
def test_all_attempts_count_for_a_worker_that_may_not_read_runs(earlier: int, kind: LHErrorType) -> None:
    """04/TW-55c: the limit holds with the least rights, too."""
    attempt = RunningAttempt(ScheduledTask(attempt_number=earlier))
    attempt.cancel(Cancellation.LOST)
    report = report_of_cancelled(attempt)
    assert report is not None

    async def read() -> TaskRun:
        raise grpc.aio.AioRpcError(grpc.StatusCode.PERMISSION_DENIED, grpc.aio.Metadata(), grpc.aio.Metadata())

    assert asyncio.run(limit_hand_backs(attempt, report, read)).error.type == kind


def test_a_repeated_refusal_leaves_the_attempt_to_its_next_worker() -> None:
    """04/E-1845: the first worker has got no response. The second one may have begun by then."""

    async def scenario() -> None:
        with LHConfig() as config:
            stub = config.stub()
            stub.PutTaskDef(PutTaskDefRequest(name="job", input_vars=[{"name": "value", "type": "STR"}]))

            def claim(worker: str) -> ScheduledTask:
                poll = PollTaskRequest(task_def_id={"name": "job"}, client_id=worker)
                has_task = threading.Event()
                polls = itertools.chain([poll], iter(has_task.wait, True))
                try:
                    return next(stub.PollTask(polls, timeout=SECONDS)).result
                finally:
                    has_task.set()

            async with AsyncClient() as client:
                run = await start(client)
            report = await IncompatibleTasks("", lambda: None).decline(claim("old"), CannotExecute("too old"), "old")
            stub.ReportTask(report)
            assert claim("new").attempt_number == 0
            stub.ReportTask(report)
            assert [(it.status, it.task_worker_id) for it in attempts(run)] == [(TaskStatus.TASK_RUNNING, "new")]

    asyncio.run(scenario())
