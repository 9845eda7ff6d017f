"""Cancelling task functions whose attempts have timed out or whose runs were stopped."""

from __future__ import annotations

import asyncio
import signal
import threading
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any

import pytest

import littlehorse.worker
from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.config import LHConfig
from littlehorse.model import DeleteWfRunRequest
from littlehorse.testing import Server, async_until
from littlehorse.worker import LEASE_MARGIN_SECONDS, WorkerContext, Workers, attempt_watch
from littlehorse.worker.calling.task_threads import TaskThreads
from littlehorse.worker.failover import first_response
from littlehorse.workflow import Workflow, WorkflowThread
from tests.client.loop import with_client
from tests.support.driver import ServerProcess

pytestmark = pytest.mark.usefixtures("lh_server")
SECONDS = 30
HOUR_SECONDS = 3600


class Endless:
    """A task whose first attempt runs until it is cancelled."""

    def __init__(self) -> None:
        self.started = threading.Event()
        self.cancelled = threading.Event()
        self.attempts = 0

    async def think(self) -> str:
        """Waits in the event loop."""
        self.attempts += 1
        self.started.set()
        if self.attempts == 1:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                self.cancelled.set()
                raise
        return f"attempt {self.attempts}"

    def count(self, context: WorkerContext) -> str:
        """Works in a thread, and checks whether to stop."""
        self.attempts += 1
        self.started.set()
        pause = threading.Event()
        while self.attempts == 1 and not pause.wait(0.01):
            if context.cancelled:
                self.cancelled.set()
                raise InterruptedError
        return f"attempt {self.attempts}"


async def when(event: threading.Event) -> None:
    """Waits for an event of a task."""

    async def is_set() -> bool:
        return event.is_set()

    await async_until(is_set, seconds=SECONDS)


async def is_halted(run: AsyncRun) -> bool:
    """Returns whether a run has stopped."""
    return await run.status() == "HALTED"


@pytest.mark.parametrize("name", ["think", "count"])
def test_a_cancelled_run_cancels_its_task(name: str) -> None:
    """04/TW-55b."""

    @with_client
    async def scenario(client: AsyncClient) -> None:
        task = Endless()
        async with Workers({name: getattr(task, name)}):
            run = await client.run_task(getattr(task, name))
            await when(task.started)
            await run.cancel()
            await when(task.cancelled)
            assert (await run.wait(SECONDS), task.attempts) == ("EXCEPTION", 1)

    scenario()


def test_a_stopped_run_lets_its_task_finish() -> None:
    """04/E-7020: the run waits for the result, and does not repeat the task when it resumes."""
    started, calls = threading.Event(), list[bool]()

    async def think(context: WorkerContext) -> str:
        async def knows_of_stop() -> bool:
            return context._attempt.is_halted

        started.set()
        await async_until(knows_of_stop, seconds=SECONDS)
        calls.append(context.cancelled)
        return "done"

    @with_client
    async def scenario(client: AsyncClient) -> None:
        async with Workers({"think": think}):
            run = await client.run_task(think)
            await when(started)
            await run.stop()
            await async_until(lambda: is_halted(run), seconds=SECONDS)
            await run.resume()
            assert (await run.result(str, timeout=SECONDS), calls) == ("done", [False])

    scenario()


@with_client
async def test_a_deleted_run_cancels_its_task(client: AsyncClient) -> None:
    """The worker is free for other tasks then."""
    task = Endless()
    async with Workers({"think": task.think}, concurrency=1):
        run = await client.run_task(task.think)
        await when(task.started)
        await run.stop()
        with LHConfig() as config:
            await asyncio.to_thread(config.stub().DeleteWfRun, DeleteWfRunRequest(id=run.wf_run_id))
        await when(task.cancelled)
        assert await (await client.run_task(task.think)).result(str, timeout=SECONDS) == "attempt 2"


def register(timeout: int) -> None:
    """Registers a workflow with a task that times out, and has one retry."""

    def brief(thread: WorkflowThread) -> None:
        thread.complete(thread.execute("think", timeout_seconds=timeout, retries=1))

    with LHConfig() as config:
        create_workflow_spec(Workflow("brief", brief), config)


def end_leases(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets leases end at their next renewal, although attempts time out only when the test moves the clock."""
    monkeypatch.setattr(littlehorse.worker, "LEASE_MARGIN_SECONDS", HOUR_SECONDS)


def restore_leases(monkeypatch: pytest.MonkeyPatch) -> None:
    """Undoes `end_leases`: an attempt does not begin without a lease."""
    monkeypatch.setattr(littlehorse.worker, "LEASE_MARGIN_SECONDS", LEASE_MARGIN_SECONDS)


def test_an_attempt_stops_before_its_timeout(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54a: the next attempt never runs at the same time."""
    task = Endless()

    async def think() -> str:
        end_leases(monkeypatch)
        return await task.think()

    @with_client
    async def scenario(client: AsyncClient) -> None:
        async with Workers({"think": think}) as workers:
            await workers.ready()
            await asyncio.to_thread(register, HOUR_SECONDS)
            run = await client.start("brief")
            await when(task.cancelled)
            assert (task.attempts, await attempt_statuses(run)) == (1, ["TASK_RUNNING"])
            restore_leases(monkeypatch)
            await lh_server.async_skip(seconds=HOUR_SECONDS, patience=1)
            assert await run.result(str, timeout=SECONDS) == "attempt 2"
            assert await attempt_statuses(run) == ["TASK_TIMEOUT", "TASK_SUCCESS"]

    scenario()


async def attempt_statuses(run: AsyncRun) -> list[str]:
    """Returns the status of each attempt of the run's first task."""
    detail: Any = (await run.story()).threads[0].steps[1].detail
    return [attempt.status for attempt in detail.attempts]


def test_a_timeout_by_the_clock_of_the_server_cancels(lh_server: Server) -> None:
    """The clock of the worker may differ, or the server's is moved by a test."""

    @with_client
    async def scenario(client: AsyncClient) -> None:
        task = Endless()
        async with Workers({"think": task.think}) as workers:
            await workers.ready()
            await asyncio.to_thread(register, HOUR_SECONDS)
            run = await client.start("brief")
            await when(task.started)
            await lh_server.async_skip(hours=1, patience=1)
            await when(task.cancelled)
            assert await run.result(str, timeout=SECONDS) == "attempt 2"

    scenario()


@pytest.mark.parametrize(("is_left_behind", "calls"), [(False, [0]), (True, [0, 1])])
def test_a_timeout_waits_for_a_thread_that_continues(
    lh_server: Server, monkeypatch: pytest.MonkeyPatch, *, is_left_behind: bool, calls: list[int]
) -> None:
    """04/E-7030: no retry runs beside it. The retry takes the late result of the function itself."""
    release, contexts = threading.Event(), list[WorkerContext]()

    def block(context: WorkerContext) -> str:
        contexts.append(context)
        if context.attempt_number == 0:
            end_leases(monkeypatch)
            release.wait(2 * SECONDS)
        return "done"

    async def leave_behind(context: WorkerContext) -> str:
        return await asyncio.to_thread(block, context)

    async def is_cancelled() -> bool:
        return bool(contexts) and contexts[0]._attempt.cancellation is not None

    @with_client
    async def scenario(client: AsyncClient) -> None:
        asyncio.get_running_loop().set_default_executor(TaskThreads(None))  # as `lh work` does
        async with Workers({"think": leave_behind if is_left_behind else block}) as workers:
            await workers.ready()
            await asyncio.to_thread(register, HOUR_SECONDS)
            run = await client.start("brief")
            await async_until(is_cancelled, seconds=SECONDS)
            restore_leases(monkeypatch)
            await lh_server.async_skip(seconds=HOUR_SECONDS + 60, patience=0.1)
            assert await attempt_statuses(run) == ["TASK_RUNNING"]
            release.set()
            assert await run.result(str, timeout=SECONDS) == "done"
            assert await attempt_statuses(run) == ["TASK_TIMEOUT", "TASK_SUCCESS"]

    scenario()
    assert [context.attempt_number for context in contexts] == calls


def test_a_function_that_never_returns_fails_its_run(lh_server: Server) -> None:
    """04/E-7030, 04/E-7032: no retry runs beside it."""
    started, release = threading.Event(), threading.Event()

    def think(context: WorkerContext) -> str:
        if context.attempt_number == 0:
            started.set()
            release.wait(2 * SECONDS)
        return f"attempt {context.attempt_number}"

    @with_client
    async def scenario(client: AsyncClient) -> None:
        async with Workers({"think": think}) as workers:
            await workers.ready()
            await asyncio.to_thread(register, HOUR_SECONDS)
            run = await client.start("brief")
            await when(started)
            await lh_server.async_skip(seconds=HOUR_SECONDS + 610, patience=0.01)
            try:
                assert await run.wait(SECONDS) == "ERROR"
                assert await attempt_statuses(run) == ["TASK_TIMEOUT"]
                assert "still running" in await run.explain()
            finally:
                release.set()

    scenario()


def test_a_worker_without_its_server_stops_by_its_own_clock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54a: after the timeout, the server may start the next attempt at another worker."""
    has_lease = threading.Event()

    async def observed(calls: Iterable[Callable[[], Awaitable[Any]]], seconds: float) -> Any:
        response = await first_response(calls, seconds)
        has_lease.set()
        return response

    monkeypatch.setattr(attempt_watch, "first_response", observed)
    server = ServerProcess(tmp_path / "data")
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    monkeypatch.setenv("LHC_API_PORT", server.start().rpartition(":")[2])

    @with_client
    async def scenario(client: AsyncClient) -> None:
        task = Endless()
        async with Workers({"think": task.think}, drain_seconds=0.1) as workers:
            await workers.ready()
            await asyncio.to_thread(register, 2)
            run = await client.start("brief")
            await when(has_lease)
            await when(task.started)
            server.process.send_signal(signal.SIGSTOP)
            try:
                await when(task.cancelled)
            finally:
                server.process.send_signal(signal.SIGCONT)
            assert await run.result(str, timeout=SECONDS) == "attempt 2"

    try:
        scenario()
    finally:
        server.kill()
