"""Starting and stopping workers (spec 09 section 7.4)."""

import asyncio
import contextlib
import threading
from typing import Any

import grpc
import pytest

import littlehorse
import littlehorse.worker
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import LHErrorType, PollTaskResponse, TaskStatus
from littlehorse.worker import LHTaskWorker, WorkerContext
from tests.support.driver import eventually
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, config_for, scheduled, serving
from tests.worker.working import TEXT, greet, task_def, text, working

pytestmark = pytest.mark.usefixtures("transport")


@pytest.mark.parametrize("answers_half_close", [True, False])
def test_stop_drains(answers_half_close: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-37, 04/TW-34f: stopping half-closes the stream, then finishes and reports the current tasks.

    If a server leaves the stream open, it is closed after a delay that lets the server see the half-close.
    """
    grace = TIMEOUT_SECONDS if answers_half_close else 1
    monkeypatch.setattr(littlehorse.worker, "HALF_CLOSE_GRACE_SECONDS", grace)

    async def scenario() -> None:
        has_started, release = asyncio.Event(), asyncio.Event()

        async def slow(name: str) -> str:
            has_started.set()
            await release.wait()
            return name

        fake = FakeServer(task_def(TEXT))
        fake.answers_half_close = answers_half_close
        async with working(slow, task_def(TEXT), fake) as (server, worker):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, text("x")))
            await has_started.wait()
            assert worker.is_running
            worker.stop()
            assert not worker.is_running
            await server.until(lambda: server.half_closed == 1 and not server.streams)
            assert server.reports == []
            release.set()
            await server.until(lambda: bool(server.reports))

    asyncio.run(scenario())


@pytest.mark.parametrize("kind", ["coroutine", "thread"])
def test_stop_returns_unfinished_tasks(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-37, 04/TW-55a: after the drain timeout the function is cancelled, and then its task is handed back."""
    monkeypatch.setattr(littlehorse.worker, "DRAIN_TIMEOUT_SECONDS", 0.01)
    monkeypatch.setattr(littlehorse.worker, "HAND_BACK_SECONDS", TIMEOUT_SECONDS)
    has_started = threading.Event()

    async def endless(name: str) -> None:
        has_started.set()
        await asyncio.Event().wait()

    def checking(name: str, context: WorkerContext) -> None:
        has_started.set()
        eventually(lambda: context.cancelled, "the function is cancelled")
        raise InterruptedError

    async def scenario() -> None:
        async with working(checking if kind == "thread" else endless, task_def(TEXT)) as (server, _):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, text("x"), attempt_number=2))
            await asyncio.to_thread(has_started.wait, TIMEOUT_SECONDS)
        (report,) = server.reports
        assert (report.status, report.attempt_number) == (TaskStatus.TASK_FAILED, 2)
        assert report.error.type == LHErrorType.INTERNAL_ERROR, "the server does not count such an attempt"
        assert "stopped before this task ended" in report.error.message

    asyncio.run(scenario())


@pytest.mark.parametrize("kind", ["stubborn coroutine", "thread", "failing thread"])
def test_a_function_that_continues_is_not_handed_back(
    kind: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """04/TW-55a: another worker would run it a second time. Its worker waits, and reports how it has ended."""
    monkeypatch.setattr(littlehorse.worker, "DRAIN_TIMEOUT_SECONDS", 0.01)
    has_started = threading.Event()

    def blocking(name: str) -> str:
        has_started.set()
        eventually(lambda: "it did not stop" in caplog.text, "the worker waits")
        if kind == "failing thread":
            raise ConnectionError
        return name

    async def stubborn(name: str) -> str:
        thread = asyncio.create_task(asyncio.to_thread(blocking, name))
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.shield(thread)
        return await thread

    async def scenario() -> None:
        async with working(blocking if "thread" in kind else stubborn, task_def(TEXT)) as (server, _):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, text("x")))
            await asyncio.to_thread(has_started.wait, TIMEOUT_SECONDS)
        (report,) = server.reports
        if kind == "failing thread":
            assert report.error.type == LHErrorType.TASK_ERROR
        else:
            assert report.output.str == "x"

    asyncio.run(scenario())


def test_stop_returns_tasks_that_are_on_their_way(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-55a: the server may deliver a task before it learns that the worker polls no more."""
    monkeypatch.setattr(littlehorse.worker, "DRAIN_TIMEOUT_SECONDS", 0)
    monkeypatch.setattr(littlehorse.worker, "HALF_CLOSE_GRACE_SECONDS", TIMEOUT_SECONDS)
    monkeypatch.setattr(littlehorse.worker, "HAND_BACK_SECONDS", TIMEOUT_SECONDS)

    async def endless(name: str) -> str:
        await asyncio.Event().wait()
        return name

    async def scenario() -> None:
        fake = FakeServer(task_def(TEXT))
        fake.answers_half_close = False
        async with working(endless, task_def(TEXT), fake) as (server, worker):
            await server.until(lambda: bool(server.waiting))
            stream = server.waiting[0]
            worker.stop()
            await server.until(lambda: server.half_closed == 1)
            stream.outgoing.put_nowait(PollTaskResponse(result=scheduled(1, text("x"))))
            stream.outgoing.put_nowait(grpc.StatusCode.OK)
            await server.until(lambda: bool(server.reports))
        assert server.reports[0].error.type == LHErrorType.INTERNAL_ERROR

    asyncio.run(scenario())


def test_cancelling_ends_tasks_at_hand() -> None:
    """09/PY-37: cancelling `start`, even together with `stop`, does not wait for draining."""

    async def scenario() -> None:
        has_started = asyncio.Event()
        ended: list[str] = []

        async def endless(name: str) -> str:
            has_started.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.append(name)
            return name

        async with serving(FakeServer(task_def(TEXT))) as server:
            config = config_for(server)
            worker = LHTaskWorker(endless, "greet", config)
            running = asyncio.create_task(worker.start())
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, text("x")))
            await has_started.wait()
            # This happens when another thread requests the stop and then the cancellation.
            loop = asyncio.get_running_loop()
            loop.call_soon(worker.stop)
            loop.call_soon(lambda: loop.call_soon(running.cancel))
            with pytest.raises(asyncio.CancelledError):
                await running
            await server.until(lambda: not server.streams)
            assert (ended, server.reports) == (["x"], [])
            await config.aclose()

    asyncio.run(scenario())


def test_stop_before_start() -> None:
    """09/PY-37: a worker can be stopped before it has run; starting it then does nothing."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def(TEXT))) as server:
            config = config_for(server)
            worker = LHTaskWorker(greet, "greet", config)
            worker.stop()
            await worker.start()
            assert server.registrations == []
            await config.aclose()

    asyncio.run(scenario())


def test_stop_from_another_thread() -> None:
    """09/PY-37: `stop` is thread-safe."""

    async def scenario() -> None:
        async with working(greet, task_def(TEXT)) as (server, worker):
            await server.until(lambda: bool(server.waiting))
            await asyncio.to_thread(worker.stop)
            await server.until(lambda: not server.streams)

    asyncio.run(scenario())


def test_start_runs_all_and_raises_the_first_error() -> None:
    """09/PY-40: one worker that cannot start ends all of them."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def(TEXT))) as server:
            config = config_for(server)

            async def wrong(number: int) -> None:
                pass

            good, bad = LHTaskWorker(greet, "greet", config), LHTaskWorker(wrong, "greet", config)
            with pytest.raises(TaskSchemaMismatchException):
                await littlehorse.start(good, bad)
            assert not good.is_running
            await server.until(lambda: not server.streams)
            await config.aclose()

    asyncio.run(scenario())


def test_arguments_are_needed() -> None:
    """09 section 7.1: None for any argument is an error."""
    config = littlehorse.config.LHConfig()
    arguments: list[tuple[Any, Any, Any]] = [(None, "x", config), (greet, None, config), (greet, "x", None)]
    for function, name, settings in arguments:
        with pytest.raises(ValueError, match="cannot be None"):
            LHTaskWorker(function, name, settings)
