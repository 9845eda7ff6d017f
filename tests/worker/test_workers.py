"""Workers inside an application."""

import asyncio
import logging
import os
import signal
from typing import Any

import grpc
import pytest

import littlehorse.worker
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import PutTaskDefRequest, TaskDef, TaskStatus
from littlehorse.worker import LHTaskWorkerHealth, TaskWorkerHealthReason, WorkerContext, Workers
from tests.worker import slow_functions
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, config_for, scheduled, serving
from tests.worker.working import NUMBER, TEXT, greet, task_def, text

pytestmark = pytest.mark.usefixtures("transport")

HEALTHY = LHTaskWorkerHealth(True, TaskWorkerHealthReason.HEALTHY)
UNHEALTHY = LHTaskWorkerHealth(False, TaskWorkerHealthReason.UNHEALTHY)


class Registry(FakeServer):
    """Has no TaskDef until one is registered."""

    def __init__(self) -> None:
        super().__init__(task_def(TEXT))
        self.missing_task_defs = 1
        self.registered: list[PutTaskDefRequest] = []

    async def PutTaskDef(self, request: PutTaskDefRequest, context: Any) -> TaskDef:
        self.registered.append(request)
        return self.task_def


async def deliver(server: FakeServer, number: int, value: str) -> None:
    """Delivers a task."""
    await server.until(lambda: bool(server.waiting))
    server.deliver(scheduled(number, text(value)))


def test_works_and_leaves_signals_alone() -> None:
    """09/PY-40: the application keeps its handlers; the TaskDef is registered if it is missing."""

    async def scenario() -> None:
        loop, signalled = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(signal.SIGTERM, signalled.set)
        async with serving(Registry()) as server:
            config = config_for(server)
            async with Workers({"greet": greet}, config) as workers:
                await workers.ready()
                assert (workers.health(), workers.problems()) == (HEALTHY, {})
                await deliver(server, 1, "ann")
                await server.until(lambda: bool(server.reports))
                os.kill(os.getpid(), signal.SIGTERM)
                await signalled.wait()
                await deliver(server, 2, "bob")
                await server.until(lambda: len(server.reports) == 2)
            assert [report.output.str for report in server.reports] == ["hello ann", "hello bob"]
            assert [request.name for request in server.registered] == ["greet"]
            await server.until(lambda: not server.streams)
            await config.aclose()
        loop.remove_signal_handler(signal.SIGTERM)

    asyncio.run(scenario())


def test_waits_for_a_server_that_is_not_up_yet(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/PY-29: the application continues meanwhile, and its health names the reason."""
    monkeypatch.setattr(littlehorse.worker, "RECONNECT_MAX_SECONDS", 0.1)

    async def scenario() -> None:
        is_logged = asyncio.Event()

        class Listener(logging.Filter):
            def filter(self, record: logging.LogRecord) -> bool:
                if "waiting for its server" in record.getMessage():
                    is_logged.set()
                return True

        async with serving(FakeServer(task_def(TEXT))) as before:
            config = config_for(before)
        async with Workers({"greet": greet}, config) as workers:
            with caplog.filtering(Listener()):
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    await is_logged.wait()
            assert workers.health() == UNHEALTHY
            assert "UNAVAILABLE" in workers.problems()["greet"]
            async with serving(FakeServer(task_def(TEXT)), before.port) as server, asyncio.timeout(TIMEOUT_SECONDS):
                await workers.ready()
                assert workers.health() == HEALTHY
                await deliver(server, 1, "ann")
                await server.until(lambda: bool(server.reports))
        await config.aclose()

    asyncio.run(scenario())
    waiting = [line for line in caplog.messages if "waiting for its server" in line]
    assert 1 <= len(waiting) <= 3  # once for each reason
    assert waiting[0].startswith("Worker of greet: ")


def test_a_worker_that_cannot_start_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    """09/PY-29: by log, health and `ready`; the other workers continue."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def(NUMBER))) as server:
            config = config_for(server)
            async with Workers({"greet": greet}, config) as workers:
                with pytest.raises(TaskSchemaMismatchException):
                    await workers.ready()
                assert workers.health() == UNHEALTHY
                assert "Parameter types do not match for 'name'" in workers.problems()["greet"]
            await config.aclose()

    asyncio.run(scenario())
    errors = [record.name for record in caplog.records if record.levelno == logging.ERROR]
    # gRPC's own thread may log an error about the event loop of an earlier test.
    assert [name for name in errors if name.startswith("littlehorse")] == ["littlehorse.worker"]


def test_unfinished_tasks_are_returned(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-55: as a failure, after the drain timeout."""
    monkeypatch.setattr(littlehorse.worker, "HAND_BACK_SECONDS", TIMEOUT_SECONDS)

    async def scenario() -> None:
        has_started = asyncio.Event()

        async def endless(name: str) -> None:
            has_started.set()
            await asyncio.Event().wait()

        async with serving(FakeServer(task_def(TEXT))) as server:
            config = config_for(server)
            async with Workers({"greet": endless}, config, drain_seconds=0.01):
                await deliver(server, 1, "x")
                await has_started.wait()
            assert [report.status for report in server.reports] == [TaskStatus.TASK_FAILED]
            await config.aclose()

    asyncio.run(scenario())


def test_functions_in_processes() -> None:
    """09/PY-38: results and exceptions are returned, a crash fails one task, no process outlives the application."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def(TEXT))) as server:
            config = config_for(server, LHW_NUM_WORKER_THREADS=1)
            functions = {"greet": slow_functions.work}
            async with Workers(functions, config, in_processes=["greet"], drain_seconds=0.01):
                for number, what in enumerate(["tell", "refuse", "be odd", "crash", "tell"], 1):
                    await deliver(server, number, what)
                    await server.until(lambda number=number: len(server.reports) == number)  # type: ignore[misc]
                await deliver(server, 6, "hang")
                await server.until(lambda: not server.waiting)
            first, refused, odd, crashed, last, hanging = server.reports
            assert os.getpid() not in (first.output.int, last.output.int)
            assert (refused.exception.name, refused.exception.content.int) == ("no-stock", 5)
            assert crashed.status == hanging.status == TaskStatus.TASK_FAILED
            assert odd.error.message.endswith("Odd: odd\n")
            assert "RuntimeError" not in odd.error.message
            assert "BrokenProcessPool" in crashed.error.message
            with pytest.raises(ProcessLookupError):
                while True:
                    os.kill(last.output.int, 0)
                    await asyncio.sleep(0)
            await config.aclose()

    asyncio.run(scenario())


def test_mistakes_are_reported_at_once() -> None:
    """09/PY-28: before any worker starts."""

    def with_context(name: str, context: WorkerContext) -> None: ...

    def local(name: str) -> None: ...

    async def without_type(name) -> None: ...  # type: ignore[no-untyped-def]

    mistakes: list[tuple[Any, list[str], str]] = [
        (without_type, [], "not supported"),
        (greet, ["greet"], "coroutine function"),
        (with_context, ["greet"], "WorkerContext"),
        (local, ["greet"], "another process cannot import it"),
        (greet, ["other"], "no function"),
    ]
    for function, in_processes, message in mistakes:
        with pytest.raises(ValueError, match=message):
            Workers({"greet": function}, in_processes=in_processes)


def test_other_refusals_are_waited_for() -> None:
    """09/PY-29: a TaskDef that this program does not register may appear later."""

    async def scenario() -> None:
        fake = FakeServer(task_def(TEXT))
        fake.missing_task_defs = 3
        async with serving(fake) as server:
            config = config_for(server)
            async with Workers({"greet": greet}, config, registers=False) as workers:
                await workers.ready()
            assert grpc.StatusCode.NOT_FOUND.name not in str(workers.problems())
            await config.aclose()

    asyncio.run(scenario())
