"""Executing one task without a workflow."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import timedelta

import pytest

from littlehorse import create_task_def
from littlehorse.client import AsyncClient, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from tests.client.loop import with_client

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass(frozen=True)
class Order:
    """Input of a task."""

    item: str
    count: int


async def charge(amount: float, note: str = "none") -> str:
    """Returns its inputs."""
    return f"{amount!r} {note}"


async def ship(order: Order, tags: list[str]) -> Order:
    """Returns its first input."""
    return Order(order.item, order.count + len(tags))


async def notify() -> None:
    """Has neither inputs nor a result."""


attempts: list[str] = []


async def flaky(text: str) -> str:
    """Fails at the first attempt."""
    attempts.append(text)
    if len(attempts) == 1:
        raise ConnectionError("the bank does not answer")
    return text


@with_client
async def test_a_task_runs_without_a_workflow(client: AsyncClient) -> None:
    """With the defaults and types of the function, before any worker has started. A key starts it once."""
    first = await client.run_task(charge, 9, key="invoice-7")
    again = await client.run_task(charge, 9, key="invoice-7")
    assert (first.is_new, again.is_new, again.id) == (True, False, first.id)
    async with Workers({"charge": charge, "ship": ship, "notify": notify}):
        assert await first.result(str, timeout=30) == "9.0 none"
        named = await client.run_task("charge", amount=2.5, note="gift")
        assert await named.result(timeout=30) == "2.5 gift"
        shipped = await client.run_task(ship, Order("tea", 1), tags=["a", "b"])
        assert await shipped.result(Order, timeout=30) == Order("tea", 3)
        assert await (await client.run_task(notify)).result(timeout=30) is None
    assert [run.id async for run in client.runs("task-charge", variables={"amount": 9})] == [first.id]


@with_client
async def test_calls_that_the_function_does_not_take(client: AsyncClient) -> None:
    """The error names the input, as for a call in Python."""
    with pytest.raises(TypeError, match="charge needs its input amount"):
        await client.run_task(charge)
    with pytest.raises(TypeError, match="charge has no input colour; it has amount, note"):
        await client.run_task(charge, 1.5, colour="green")
    with pytest.raises(TypeError, match="charge got several values for its input amount"):
        await client.run_task(charge, 1.5, amount=2.5)
    with pytest.raises(TypeError, match="charge takes 2 inputs, not 3"):
        await client.run_task(charge, 1.5, "a", "b")
    with pytest.raises(NotFound):
        await client.run_task("unknown")
    with pytest.raises(ValueError, match="not negative"):
        await client.run_task(charge, 1.5, delay=-1)


def test_retries_and_delay(lh_server: Server) -> None:
    """Both happen on the server's clock. Without retries, the run fails, and can be rescued like any run."""

    async def run() -> None:
        async with AsyncClient() as client, Workers({"flaky": flaky, "charge": charge}) as workers:
            await workers.ready()
            attempts.clear()
            failed = await client.run_task(flaky, "a")
            with pytest.raises(RunFailed, match="the bank does not answer"):
                await failed.result(timeout=30)
            await failed.rescue()
            assert await failed.result(timeout=30) == "a"
            attempts.clear()
            retried = await client.run_task(flaky, "b", retries=3)
            later = await client.run_task(charge, 1.5, delay=timedelta(days=2))

            async def has_failed() -> bool:
                return "b" in attempts

            await async_until(has_failed, "the first attempt has failed")
            await lh_server.async_skip(seconds=2)
            assert await retried.result(timeout=30) == "b"
            await lh_server.async_skip(days=1)
            assert await later.status() == "RUNNING"
            await lh_server.async_skip(days=1)
            assert await later.result(timeout=30) == "1.5 none"

    asyncio.run(run())


def test_a_deleted_workflow_is_registered_again(lh_server: Server) -> None:
    """A program may outlive the definitions of its server, as in tests."""

    async def run() -> None:
        async with AsyncClient() as client:
            await client.run_task(charge, 1.5)
            await asyncio.to_thread(lh_server.forget_everything)
            with LHConfig() as config:
                create_task_def(charge, "charge", config)
            assert (await client.run_task(charge, 1.5)).is_new

    asyncio.run(run())


@with_client
async def test_each_task_has_its_own_concurrency(client: AsyncClient) -> None:
    """One task at a time for a device or an API with a limit, without slowing down the others."""
    running: list[int] = []
    most = 0

    async def resize(number: int) -> None:
        nonlocal most
        running.append(number)
        most = max(most, len(running))
        await (await client.run_task("notify")).result(timeout=30)  # the other tasks could start meanwhile
        running.remove(number)

    async with Workers({"resize": resize, "notify": notify}, concurrency={"resize": 1}) as workers:
        await workers.ready()
        runs = [await client.run_task(resize, number) for number in range(5)]
        for run in runs:
            assert await run.wait(timeout=30) == "COMPLETED"
    assert most == 1
    with pytest.raises(ValueError, match="there is no function"):
        Workers({"notify": notify}, concurrency={"resize": 1})
    with pytest.raises(ValueError, match="1 or more"):
        Workers({"notify": notify}, concurrency=0)
