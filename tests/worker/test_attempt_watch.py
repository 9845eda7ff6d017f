"""How a worker decides that an attempt must stop or must not begin, from the responses of servers and its own clock."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

import grpc
import grpc.aio
import pytest

import littlehorse.worker
from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptRequest, WatchTaskAttemptResponse
from littlehorse.config import LHConfig
from littlehorse.model import ScheduledTask
from littlehorse.worker import attempt, attempt_watch
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.attempt_watch import AttemptWatch, Work
from tests.worker.fake_server import TIMEOUT_SECONDS

NEEDED, STOPPED = WatchTaskAttemptResponse.NEEDED, WatchTaskAttemptResponse.STOPPED


class Bench:
    """A watch with a clock that only the test moves, and a server that responds with `answer`."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.calls = 0
        self.answer: Callable[[], WatchTaskAttemptResponse] = lambda: lease(60)
        self.running: dict[Work, RunningAttempt] = {}
        self.watch = AttemptWatch("server:1", LHConfig(), "watch", self.running)

    def monotonic(self) -> float:
        return self.now

    def time(self) -> float:
        return self.now

    async def call(self, request: WatchTaskAttemptRequest, channel: str) -> WatchTaskAttemptResponse:
        await asyncio.sleep(0.001)
        self.calls += 1
        return self.answer()

    @contextlib.asynccontextmanager
    async def attempt(self, poll_age: float = 0, task_age: float = 0) -> AsyncIterator[RunningAttempt]:
        """Delivers an attempt, which runs during the block."""
        task = ScheduledTask()
        task.created_at.FromMilliseconds(int((self.now - task_age) * 1000))
        work: Work = asyncio.create_task(asyncio.sleep(TIMEOUT_SECONDS))
        running = self.running[work] = RunningAttempt(task, watch=self.watch)
        self.watch.on_received(running, self.now - poll_age)
        yield running
        del self.running[work]
        work.cancel()

    async def learn(self, timeout: float) -> None:
        """Lets an attempt with this timeout run."""
        self.answer = lambda: lease(timeout)
        async with self.attempt() as running:
            await running.confirm()

    async def until(self, condition: Callable[[], Any]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            assert time.monotonic() < deadline
            await asyncio.sleep(0.001)

    async def after_calls(self, count: int) -> None:
        goal = self.calls + count
        await self.until(lambda: self.calls >= goal)


def lease(seconds: float, state: WatchTaskAttemptResponse.State = NEEDED) -> WatchTaskAttemptResponse:
    """Returns the response of a server."""
    return WatchTaskAttemptResponse(state=state, remaining_ms=int(seconds * 1000))


def failing(code: grpc.StatusCode) -> Callable[[], WatchTaskAttemptResponse]:
    """Returns the answer of a server whose calls fail."""

    def answer() -> WatchTaskAttemptResponse:
        raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), None, None)

    return answer


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Bench:
    """The watch, with short intervals."""
    made = Bench()
    for name in ("WATCH_INTERVAL", "WATCH_MAX", "WATCH_RETRY_MAX", "RECONNECT_MIN", "FIRST_LEASE"):
        monkeypatch.setattr(littlehorse.worker, f"{name}_SECONDS", 0.005)
    monkeypatch.setattr(attempt, "time", made)
    monkeypatch.setattr(attempt_watch, "time", made)
    monkeypatch.setattr(made.watch, "_call", made.call)
    return made


@pytest.mark.parametrize(("has_lease", "reason"), [(True, Cancellation.ENDED), (False, Cancellation.LOST)])
def test_a_lease_ends_by_the_clock_of_the_worker(bench: Bench, has_lease: bool, reason: Cancellation) -> None:
    """04/TW-54a: also while servers are unavailable. If none has responded, the shortest earlier timeout counts."""

    async def scenario() -> None:
        for timeout in (60, 3, 60):
            await bench.learn(timeout)
        bench.answer = lambda: lease(3)
        async with bench.attempt() as running:
            if has_lease:
                await running.confirm()
            bench.answer = failing(grpc.StatusCode.UNAVAILABLE)
            bench.now += 2.7
            await bench.after_calls(10)
            assert (running.cancellation, running.must_stop()) == (None, False)
            bench.now += 0.2
            assert running.must_stop(), "a thread needs no event loop to notice it"
            await bench.until(lambda: running.cancellation)
            assert running.cancellation is reason

    asyncio.run(scenario())


@pytest.mark.parametrize("stall", [1, 2.5, 2.7, 2.79, 2.9, 3, 10])
def test_a_stalled_attempt_does_not_shorten_later_ones(bench: Bench, stall: float) -> None:
    """04/TW-54a: whatever was left of its lease, the next attempt has its whole timeout."""

    async def scenario() -> None:
        await bench.learn(3)
        async with bench.attempt() as stalled:
            bench.now += stall
            bench.answer = lambda: lease(3 - stall)
            await stalled.confirm()
        bench.answer = failing(grpc.StatusCode.UNAVAILABLE)
        async with bench.attempt() as healthy:
            bench.now += 2.7
            await bench.after_calls(10)
            assert (healthy.cancellation, healthy.must_stop()) == (None, False)

    asyncio.run(scenario())


def test_a_response_from_before_a_pause_confirms_nothing(bench: Bench) -> None:
    """04/TW-54b: the attempt has timed out while the response waited."""

    def answer() -> WatchTaskAttemptResponse:
        bench.now += 5
        bench.answer = lambda: lease(0, WatchTaskAttemptResponse.ENDED)
        return lease(3)

    async def scenario() -> None:
        bench.answer = answer
        async with bench.attempt() as running:
            await running.confirm()
            assert running.must_stop()

    asyncio.run(scenario())


@pytest.mark.parametrize("earlier", [[], [60]])
def test_an_attempt_does_not_begin_with_an_outdated_estimate(bench: Bench, earlier: list[int]) -> None:
    """04/TW-54b: between its arrival and its turn, another attempt reveals a shorter timeout."""

    async def scenario() -> None:
        for timeout in earlier:
            await bench.learn(timeout)
        waiting = RunningAttempt(ScheduledTask(), watch=bench.watch)
        bench.watch.on_received(waiting, bench.now)
        await bench.learn(3)
        assert bench.watch.needs_confirmation(waiting)
        async with bench.attempt() as later:
            assert not bench.watch.needs_confirmation(later)

    asyncio.run(scenario())


def test_an_overtaken_attempt_is_late(bench: Bench) -> None:
    """04/TW-54b: after a pause of the server, a new task can arrive before the one that an old poll has claimed."""

    async def scenario() -> None:
        await bench.learn(60)
        async with bench.attempt(poll_age=5, task_age=0) as new, bench.attempt(poll_age=0, task_age=5) as old:
            assert [bench.watch.needs_confirmation(each) for each in (new, old)] == [False, True]
        bench.now += 1
        async with bench.attempt(poll_age=0, task_age=5) as queued:
            assert not bench.watch.needs_confirmation(queued)

    asyncio.run(scenario())


def test_a_server_overrules_an_estimate(bench: Bench) -> None:
    """04/TW-54a: an attempt with a long timeout may block the event loop for longer than the shortest one."""

    async def scenario() -> None:
        await bench.learn(1)
        async with bench.attempt() as running:
            bench.now += 5
            bench.answer = lambda: lease(55)
            await bench.after_calls(10)
            assert (running.cancellation, running.must_stop()) == (None, False)

    asyncio.run(scenario())


def test_a_stop_is_reported_by_the_server(bench: Bench) -> None:
    """04/TW-55b: after any number of renewals. The lease of a function that continues still ends."""

    async def scenario() -> None:
        async with bench.attempt() as running:
            await bench.after_calls(3)
            bench.answer = lambda: lease(60, STOPPED)
            await bench.until(lambda: running.cancellation is Cancellation.STOPPED)
            bench.answer = failing(grpc.StatusCode.UNAVAILABLE)
            bench.now += 60
            await bench.until(lambda: running.cancellation is Cancellation.ENDED)

    asyncio.run(scenario())


@pytest.mark.parametrize("code", [grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNIMPLEMENTED])
@pytest.mark.parametrize("earlier", [[], [1]])
def test_nothing_is_cancelled_without_information(bench: Bench, code: grpc.StatusCode, earlier: list[int]) -> None:
    """A server that refuses the call says nothing about the attempt, nor does an older one. No task waits for it."""

    async def scenario() -> None:
        for timeout in earlier:
            await bench.learn(timeout)
        bench.answer = failing(code)
        async with bench.attempt() as running:
            await running.confirm()
            bench.now += 1000
            assert not running.must_stop()
        async with bench.attempt() as running:
            assert not bench.watch.needs_confirmation(running)

    asyncio.run(scenario())


@pytest.mark.parametrize("answer", [failing(grpc.StatusCode.UNAVAILABLE), lambda: 1 / 0])
def test_tasks_begin_if_leases_never_arrive(bench: Bench, answer: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54b: a proxy, or the channel of a program's own configuration, may pass the contract alone."""
    monkeypatch.setattr(littlehorse.worker, "WATCH_RESPONSE_SECONDS", 0.02)

    async def scenario() -> None:
        bench.answer = answer
        for _ in range(2):
            async with bench.attempt(poll_age=5, task_age=5) as running, asyncio.timeout(TIMEOUT_SECONDS):
                await running.confirm()
                running.begin()
            monkeypatch.setattr(littlehorse.worker, "WATCH_RESPONSE_SECONDS", 2 * TIMEOUT_SECONDS)

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("poll_age", "task_age", "is_late"),
    [(0, 0, False), (600, 0.1, False), (0.1, 600, False), (5, 5, True), (5, -5, True)],
)
def test_only_late_attempts_wait_for_a_server(bench: Bench, poll_age: float, task_age: float, is_late: bool) -> None:
    """04/TW-54b: an idle worker has old polls, and a long queue has old tasks. Neither costs a call."""

    async def scenario() -> None:
        async with bench.attempt() as first:
            assert bench.watch.needs_confirmation(first)
        await bench.learn(60)
        async with bench.attempt(poll_age, task_age) as running:
            assert bench.watch.needs_confirmation(running) is is_late
            bench.now += 1
            assert bench.watch.needs_confirmation(running), "the event loop was blocked before it began"

    asyncio.run(scenario())
