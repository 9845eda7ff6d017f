"""The slots of a function are shared by all of its servers (04/E-2000), and its threads by the whole process."""

import asyncio
import threading

import pytest

from littlehorse.client import AsyncClient
from littlehorse.worker import Workers
from littlehorse.worker.concurrency.slots import PollStream, Slots
from tests.worker.runs import SECONDS

pytestmark = pytest.mark.anyio


class Stream(PollStream):
    """A stream to a server that only notes what it gets."""

    def __init__(self, is_in_session: bool = True) -> None:
        super().__init__()
        self.is_in_session = is_in_session
        self.is_aborted = False

    def send_polls(self, count: int) -> None:
        assert not self.is_withdrawn

    def withdraw(self) -> None:
        self.is_withdrawn = True

    def abort(self) -> None:
        self.is_aborted = True


def connect(slots: Slots, count: int) -> list[Stream]:
    """Adds streams. As a connection does, it replaces each stream that is withdrawn."""
    streams: list[Stream] = []
    for _ in range(count):
        streams.append(Stream())
        slots.add(streams[-1])
        reopen(slots, streams)
    return streams


def reopen(slots: Slots, streams: list[Stream]) -> None:
    for position, stream in enumerate(streams):
        if stream.is_withdrawn:
            streams[position] = Stream()
            slots.add(streams[position], stream)


def polls(streams: list[Stream]) -> list[int]:
    return sorted(len(stream.pending) for stream in streams)


async def test_servers_get_equal_shares_of_the_concurrency() -> None:
    slots = Slots(9)
    streams = connect(slots, 3)
    assert polls(streams) == [3, 3, 3]
    streams[0].pending.clear()  # its server has delivered three tasks
    slots.release(2)
    assert polls(streams) == [2, 3, 3]
    slots.remove(streams.pop())
    assert polls(streams) == [4, 4]


@pytest.mark.parametrize("concurrency", [1, 8])
async def test_a_slot_returns_to_the_server_that_has_used_it(concurrency: int) -> None:
    """04/E-4011"""
    slots = Slots(concurrency)
    streams = connect(slots, 12)
    polled = [stream for stream in streams if stream.pending]
    for stream in polled * 2:
        stream.pending.popleft()
        slots.release()
        assert [stream for stream in streams if stream.pending] == polled


async def test_a_server_without_sessions_has_slots_of_its_own() -> None:
    """It cannot hand out the tasks of other servers."""
    slots = Slots(1)
    streams = [Stream(is_in_session=False) for _ in range(3)]
    for stream in streams:
        slots.add(stream)
    assert polls(streams) == [1, 1, 1]


async def test_idle_polls_stay_if_many_servers_have_some(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.worker.settings.FAILOVER_SECONDS", 0.01)
    of_many_slots = connect(Slots(8), 12)
    of_one_slot = connect(Slots(1), 12)
    async with asyncio.timeout(SECONDS):
        while not any(stream.is_aborted for stream in of_one_slot):  # noqa: ASYNC110  # there is no event for it
            await asyncio.sleep(0.01)
    assert not any(stream.is_withdrawn for stream in of_many_slots)


async def test_a_single_slot_leaves_a_frozen_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.worker.FAILOVER_SECONDS", 0.001)
    slots = Slots(1)
    frozen, healthy = connect(slots, 2)
    assert len(frozen.pending) == 1
    async with asyncio.timeout(SECONDS):
        while not frozen.is_aborted:  # noqa: ASYNC110  # the stream has no event for it
            await asyncio.sleep(0.001)
    slots.remove(frozen)
    assert len(healthy.pending) == 1


@pytest.mark.usefixtures("lh_server")
async def test_functions_share_their_threads() -> None:
    """A library with a database connection per thread would otherwise open one for each function."""

    def thread_of_call() -> int:
        return threading.get_ident()

    names = [f"function-{number}" for number in range(12)]
    async with Workers(dict.fromkeys(names, thread_of_call)) as workers, AsyncClient() as client:
        await workers.ready()
        threads = {await (await client.run_task(name)).result(timeout=SECONDS) for name in names}
    assert len(threads) <= 3  # the workers of other tests may take the last thread in between
