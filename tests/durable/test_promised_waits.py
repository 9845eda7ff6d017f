"""Clocks, deadlines and cleanups of a run mean what they mean in Python, and runs share no hidden state."""

import asyncio
import decimal
import random
import threading
from datetime import UTC, datetime

import pytest

from littlehorse.client import AsyncClient, RunFailed
from littlehorse.durable import receive, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import Server

SECONDS = 60
done: list[str] = []
has_begun, may_end = threading.Event(), threading.Event()


@task
async def note(what: str) -> None:
    done.append(what)


@workflow
async def overdue() -> int:
    await note("welcome")
    began = datetime.now(UTC)
    await asyncio.sleep(25 * 3600)
    return (datetime.now(UTC) - began).days


def test_skip_waits_for_new_workers_and_now_follows_it(lh_server: Server) -> None:
    async def scenario() -> None:
        async with lh_server.workers(overdue), AsyncClient() as client:
            run = await client.start(overdue)
            await lh_server.async_skip(days=2)
            assert await run.status() == "COMPLETED"
            assert await run.result() == 1

    for _ in range(2):
        asyncio.run(scenario())


@task
def slow_price() -> str:
    has_begun.set()
    may_end.wait(SECONDS)
    return "late answer"


@workflow
async def price() -> str:
    try:
        return await asyncio.wait_for(slow_price(), 30)
    except TimeoutError:
        return "fallback"


@workflow
async def campaign() -> None:
    async with asyncio.timeout(1.5 * 3600):
        await asyncio.gather(*[asyncio.sleep(3600) for _ in range(100)])


async def hold_seat(is_held: asyncio.Event) -> None:
    try:
        is_held.set()
        await receive("never")
    finally:
        await note("free")


async def pay(is_held: asyncio.Event) -> None:
    await is_held.wait()
    await note("pay")
    raise LHTaskException("declined", "no money")


@workflow
async def book() -> None:
    is_held = asyncio.Event()
    await asyncio.gather(hold_seat(is_held), pay(is_held))


@task
def estimate() -> None:
    decimal.getcontext().prec = 2


@workflow
async def sample(amount: decimal.Decimal) -> list[str]:
    random.seed(7)
    first = random.random()
    await estimate()
    return [str(amount * 3), str(first), str(random.random())]


def test_deadlines_cleanups_and_hidden_state(lh_server: Server) -> None:
    drawn = random.Random(7)
    expected = ["3703.68", str(drawn.random()), str(drawn.random())]

    async def scenario() -> None:
        async with lh_server.workers(price, campaign, book, sample), AsyncClient() as client:
            runs = [await client.start(sample, decimal.Decimal("1234.56")) for _ in range(4)]
            assert [await run.result(timeout=SECONDS) for run in runs] == [expected] * 4
            with pytest.raises(RunFailed, match="no money"):
                await (await client.start(book)).result(timeout=SECONDS)
            assert done[-2:] == ["pay", "free"]
            many = await client.start(campaign)
            await lh_server.async_skip(hours=2)
            assert await many.status() == "COMPLETED"
            run = await client.start(price)
            try:
                await asyncio.to_thread(has_begun.wait, SECONDS)
                await lh_server.async_skip(seconds=31, patience=0.1)
                assert await run.status() == "RUNNING", "the timeout waits for the thread (03/E-7031)"
            finally:
                may_end.set()
            assert await run.result(timeout=SECONDS) == "late answer"

    asyncio.run(scenario())
