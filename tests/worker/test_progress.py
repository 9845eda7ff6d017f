"""Progress of tasks on its way to the server."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

import grpc
import grpc.aio
import pytest

from littlehorse.config import LHConfig
from littlehorse.model import ScheduledTask
from littlehorse.worker import WorkerContext
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.progress import ProgressSender
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, scheduled
from tests.worker.working import task_def, working


def unavailable() -> grpc.aio.AioRpcError:
    """Returns the error of a server that restarts."""
    metadata = grpc.aio.Metadata()
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, metadata, metadata, None, None)


def test_progress_is_repeated_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    """While no server is available, messages wait. Several that come together are sent by one call."""
    received: list[list[int]] = []

    async def report(sender: ProgressSender, server: str, request: Any) -> None:
        received.append([message.number for message in request.progress])
        if len(received) <= 2:
            raise unavailable()

    async def scenario() -> None:
        sender = ProgressSender("127.0.0.1:1", LHConfig())
        attempt = RunningAttempt(ScheduledTask(), sender)
        context = WorkerContext(attempt.task, None, attempt)  # type: ignore[arg-type]
        for number in range(3):
            context.stream(number)
        await asyncio.sleep(0)
        context.stream("later")
        await attempt.sent_progress.flush()

    monkeypatch.setattr(ProgressSender, "_report", report)
    monkeypatch.setattr("littlehorse.worker.PROGRESS_FLUSH_SECONDS", TIMEOUT_SECONDS)
    asyncio.run(scenario())
    assert received == [[1, 2, 3], [1, 2, 3, 4], [1, 2, 3, 4]]


@pytest.mark.parametrize("arguments", [{}, {"value": None}, {"fraction": 1.5}, {"value": "x" * 70_000}])
def test_mistakes_are_reported(arguments: dict[str, Any]) -> None:
    """The task fails, instead of showing nothing."""

    async def scenario() -> None:
        attempt = RunningAttempt(ScheduledTask(), ProgressSender("127.0.0.1:1", LHConfig()))
        with pytest.raises(ValueError, match=r"give a|the value has"):
            WorkerContext(attempt.task, None, attempt).stream(**arguments)  # type: ignore[arg-type]

    asyncio.run(scenario())


def test_an_older_server_gets_no_progress(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    """`stream` has no effect there. One warning says so."""
    for name in ("PROGRESS_FLUSH_SECONDS", "BLOCKED_LOOP_SECONDS"):
        monkeypatch.setattr(f"littlehorse.worker.{name}", TIMEOUT_SECONDS)

    async def chatty(context: WorkerContext) -> None:
        context.stream("hello")

    async def scenario() -> None:
        async with working(chatty, task_def(), FakeServer(task_def())) as (server, _):
            for attempt in range(2):
                await server.until(lambda: bool(server.waiting))
                server.deliver(scheduled(attempt))
                await server.until(lambda attempt=attempt: len(server.reports) > attempt)  # type: ignore[misc]

    with caplog.at_level(logging.WARNING):
        asyncio.run(scenario())
    # gRPC's own thread may log an error about the event loop of an earlier test.
    (warning,) = [record for record in caplog.records if record.name.startswith("littlehorse")]
    assert "no effect" in warning.getMessage()
