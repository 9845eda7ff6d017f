"""A worker that polls in advance for very short tasks (04/TW-34m), with a real server."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable

import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.model import ListTaskRunsRequest, TaskStatus
from littlehorse.testing import Server
from littlehorse.worker import LHConnection, Workers
from littlehorse.worker.concurrency.slots import PollStream
from tests.worker.runs import SECONDS

EXTRA = 12
CONCURRENCY = 8


class Gate:
    """A function that is quick, except for the value `slow`. It counts its concurrent calls."""

    def __init__(self) -> None:
        self.running = self.most = self.slow_calls = 0
        self.is_open = asyncio.Event()

    async def __call__(self, value: str) -> str:
        self.running += 1
        self.most = max(self.most, self.running)
        if value == "slow":
            self.slow_calls += 1
            await self.is_open.wait()
        self.running -= 1
        return value


@pytest.fixture(autouse=True)
def any_speed_is_enough(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Prefetching lasts until the test ends it, whatever the speed of the machine."""
    monkeypatch.setattr(littlehorse.worker, "PREFETCH_TASKS", EXTRA)
    monkeypatch.setattr(littlehorse.worker, "PREFETCH_RATE_MIN", 0)
    monkeypatch.setattr(littlehorse.worker, "PREFETCH_TASK_SECONDS", SECONDS)
    monkeypatch.setattr(littlehorse.worker, "PREFETCH_WAIT_SECONDS", 100 * SECONDS)


async def until(condition: Callable[[], object]) -> None:
    """Waits for a condition."""
    async with asyncio.timeout(SECONDS):
        while not condition():  # noqa: ASYNC110  # the worker has no event for it
            await asyncio.sleep(0.01)


async def warm_up(client: AsyncClient, workers: Workers) -> LHConnection:
    """Gives the worker enough quick tasks to decide; returns its connection."""
    await workers.ready()
    for job in await client.start_many(client.task("gate", retries=1).prepare("quick") for _ in range(EXTRA)):
        await job.result(timeout=SECONDS)
    (connection,) = workers._workers["gate"]._connections.values()
    return connection


def running(connection: LHConnection) -> int:
    """Returns the number of the attempts that run, or wait for their turns."""
    assert connection._dispatcher is not None
    return len(connection._dispatcher.running)


def stream_of(connection: LHConnection) -> PollStream:
    assert connection._transport is not None
    assert connection._transport.stream is not None
    return connection._transport.stream


async def start_slow(client: AsyncClient, retries: int = 1) -> list[AsyncRun]:
    """Starts more slow jobs than the worker can hold."""
    return await client.start_many(
        client.task("gate", retries=retries).prepare("slow") for _ in range(CONCURRENCY + EXTRA + 3)
    )


async def statuses(client: AsyncClient, jobs: list[AsyncRun]) -> list[list[int]]:
    """Returns the statuses of the attempts of each job, when all have completed."""
    assert [await job.result(timeout=SECONDS) for job in jobs] == ["slow"] * len(jobs)
    connection = client._connection
    requests = [ListTaskRunsRequest(wf_run_id=job.wf_run_id) for job in jobs]
    found = await connection.call_many("ListTaskRuns", requests)
    return sorted([attempt.status for attempt in each.results[0].attempts] for each in found)


def test_prefetched_tasks_wait_for_their_turn() -> None:
    """The concurrency holds, and each task runs once."""

    async def work() -> None:
        async with Workers({"gate": (gate := Gate())}) as workers, AsyncClient() as client:
            connection = await warm_up(client, workers)
            jobs = await start_slow(client)
            await until(lambda: running(connection) == CONCURRENCY + EXTRA and gate.running == CONCURRENCY)
            gate.is_open.set()
            assert await statuses(client, jobs) == [[TaskStatus.TASK_SUCCESS]] * len(jobs)
            assert (gate.most, gate.slow_calls) == (CONCURRENCY, len(jobs))

    asyncio.run(work())


def test_tasks_after_slow_ones_are_handed_back_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The worker does not take them again before it has a free slot."""

    async def work() -> None:
        async with Workers({"gate": (gate := Gate())}) as workers, AsyncClient() as client:
            connection = await warm_up(client, workers)
            prefetch, stream = connection._slots.prefetch, stream_of(connection)
            assert prefetch is not None
            await until(lambda: len(stream.pending) == CONCURRENCY + EXTRA)
            # The function becomes slow while the polls are still at the server.
            monkeypatch.setattr(littlehorse.worker, "PREFETCH_WAIT_SECONDS", 0.2)
            monkeypatch.setattr(littlehorse.worker, "PREFETCH_TASK_SECONDS", 0)
            monkeypatch.setattr(stream, "withdraw", lambda: None)
            prefetch.review()
            jobs = await start_slow(client)
            await until(lambda: not stream.pending and running(connection) == gate.running == CONCURRENCY)
            monkeypatch.delattr(stream, "withdraw")
            gate.is_open.set()
            attempts = Counter(status for job in await statuses(client, jobs) for status in job)
            assert attempts == {TaskStatus.TASK_SUCCESS: len(jobs), TaskStatus.TASK_FAILED: EXTRA}
            assert (gate.most, gate.slow_calls) == (CONCURRENCY, len(jobs))

    asyncio.run(work())


def test_a_call_without_retries_ends_prefetching() -> None:
    """04/E-4610: the polls that were already sent bring further tasks, which return to the server and still succeed."""

    async def work() -> None:
        async with Workers({"gate": (gate := Gate())}) as workers, AsyncClient() as client:
            connection = await warm_up(client, workers)
            slots = connection._slots
            await until(lambda: slots.open_polls() == CONCURRENCY + EXTRA)
            jobs = await start_slow(client, retries=0)
            await until(lambda: not slots.open_polls() and running(connection) == gate.running == CONCURRENCY)
            gate.is_open.set()
            await statuses(client, jobs)
            assert (gate.slow_calls, slots.is_prefetching()) == (len(jobs), False)

    asyncio.run(work())


@pytest.mark.parametrize("reason", ["idle", "explicit concurrency"])
def test_other_workers_take_only_what_they_can_run(reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker that has become idle withdraws its additional polls, and goes on working."""
    monkeypatch.setattr(littlehorse.worker, "PREFETCH_WAIT_SECONDS", 0.2)

    async def work() -> None:
        concurrency = None if reason == "idle" else CONCURRENCY
        async with Workers({"gate": (gate := Gate())}, concurrency=concurrency) as workers, AsyncClient() as client:
            connection = await warm_up(client, workers)
            prefetch = connection._slots.prefetch
            assert (prefetch is None) == (concurrency is not None)
            await until(
                lambda: len(stream_of(connection).pending) == CONCURRENCY and not (prefetch and prefetch.extra_polls)
            )
            jobs = await start_slow(client)
            await until(lambda: gate.running == CONCURRENCY)
            assert (running(connection), len(stream_of(connection).pending)) == (CONCURRENCY, 0)
            monkeypatch.setattr(littlehorse.worker, "PREFETCH_TASK_SECONDS", 0)
            gate.is_open.set()
            assert await statuses(client, jobs) == [[TaskStatus.TASK_SUCCESS]] * len(jobs)

    asyncio.run(work())


def test_tasks_with_a_short_timeout_do_not_wait_in_the_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    """Their timeout would run out meanwhile."""
    # On a busy machine, the worker would discard its only measurement of that timeout as imprecise.
    monkeypatch.setattr("littlehorse.worker.attempt_watch._MEASUREMENT_ERROR_MAX_SECONDS", 8)

    async def work() -> None:
        async with Workers({"gate": (gate := Gate())}) as workers, AsyncClient() as client:
            prefetch = (await warm_up(client, workers))._slots.prefetch
            assert prefetch is not None
            assert prefetch.extra_polls == EXTRA
            job = await client.task("gate", retries=1, timeout=20)("slow")
            await until(lambda: prefetch.timeouts[0]() <= 20 + 8 / 2)
            await (await client.task("gate", retries=1)("quick")).result(timeout=SECONDS)
            prefetch.review()
            assert prefetch.extra_polls == 0
            gate.is_open.set()
            await job.result(timeout=SECONDS)

    asyncio.run(work())
