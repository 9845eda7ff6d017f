"""A child whose parent gives it up either cleans up, or the parent gets its result."""

import asyncio
import contextlib
import itertools

import pytest

from littlehorse.client import Client
from littlehorse.durable import on, receive, task, workflow
from littlehorse.testing import Server, World, explore, until

HOUR = 3600
SECONDS = 90

PARENTS = ("timeout", "wait_for", "gather", "wait")
CHILDREN = ("sleep", "shortcut", "branch", "timeout", "event")

PAID: set[str] = set()


@task(retries=5)
async def charge(order: str) -> None:
    PAID.add(order)


@task(retries=5)
async def refund(order: str) -> None:
    PAID.discard(order)


@workflow
async def settlement(order: str, shape: str) -> None:
    is_settled = False
    try:
        await charge(order)
        if shape == "sleep":
            await asyncio.sleep(HOUR)
        elif shape == "branch":
            await asyncio.gather(asyncio.sleep(HOUR), asyncio.sleep(HOUR / 2))
        elif shape == "timeout":
            await asyncio.wait([asyncio.create_task(receive("veto"))], timeout=HOUR)
        else:
            await receive("confirm")
        is_settled = True
    finally:
        if not is_settled:
            await refund(order)


@workflow
async def slow_settlement(order: str) -> None:
    await charge(order)
    try:
        await asyncio.sleep(2.5 * HOUR)
    except asyncio.CancelledError:
        await refund(order)
        raise


@workflow
async def checkout(parent: str, child: str) -> bool:
    order = f"{parent}/{child}"
    call = slow_settlement(order) if child == "shortcut" else settlement(order, child)
    if parent == "wait":
        branch = asyncio.create_task(call)
        await asyncio.wait([branch], timeout=2 * HOUR)
        return not branch.cancel()
    try:
        if parent == "wait_for":
            await asyncio.wait_for(asyncio.create_task(call), 2 * HOUR)
        else:
            async with asyncio.timeout(2 * HOUR):
                await (asyncio.gather(call) if parent == "gather" else call)
    except TimeoutError:
        return False
    return True


@pytest.mark.parametrize("is_child_first", [True, False])
def test_a_child_refunds_whichever_worker_returns_first(lh_server: Server, is_child_first: bool) -> None:
    """03/E-4460, E-4461"""
    PAID.clear()
    with Client() as client:
        with lh_server.workers(checkout):
            runs = {shape: client.start(checkout, *shape) for shape in itertools.product(PARENTS, CHILDREN)}
            lh_server.skip(patience=SECONDS)
        assert len(PAID) == len(runs)
        lh_server.skip(hours=3)
        for parent in PARENTS:
            [child] = [client.run_by_id(it.subject) for it in runs[parent, "event"].waits_for() if it.kind == "run"]
            child.send_event("confirm")
        if is_child_first:
            with lh_server.workers(settlement, slow_settlement):
                lh_server.skip(patience=SECONDS)
                until(lambda: "waits for the worker of a parent" in child.explain(), seconds=SECONDS)
        with lh_server.workers(checkout):
            assert {run.result(timeout=SECONDS) for run in runs.values()} == {False}
    assert not PAID


@pytest.mark.parametrize("parent", PARENTS)
@explore(faults=1, cancel=False)
def test_no_fault_leaves_an_expired_order_paid(world: World, parent: str) -> None:
    """03/E-4461"""
    PAID.clear()
    world.allow(charge, refund)
    world.rely_on(charge, refund)
    assert world.run(checkout, parent, "sleep").result() == bool(PAID)


@task(timeout=10 * HOUR)
async def stubborn_charge(order: str) -> str:
    PAID.add(order)
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    return "paid"


@workflow
async def payment() -> str:
    return await stubborn_charge("child")


@workflow
async def hasty(has_child: bool) -> str:
    async with asyncio.timeout(None) as timeout:

        @on("expire")
        def expire() -> None:
            timeout.reschedule(0)

        receipt = await (payment() if has_child else stubborn_charge("task"))
    return await asyncio.sleep(0, receipt)


def test_a_timeout_keeps_the_result_of_work_that_finishes_anyway(lh_server: Server) -> None:
    """03/E-4462"""
    PAID.clear()
    with lh_server.workers(hasty), Client() as client:
        runs = [client.start(hasty, has_child) for has_child in (False, True)]
        until(lambda: len(PAID) == 2, seconds=SECONDS)
        for run in runs:
            run.send_event("expire")
        assert [run.result(timeout=SECONDS) for run in runs] == ["paid", "paid"]


@task
async def refused_refund() -> None:
    raise ConnectionError("the bank is down")


@workflow
async def booking() -> None:
    try:
        await asyncio.sleep(10 * HOUR)
    finally:
        await refused_refund()


@workflow
async def trip(seconds: float) -> str:
    try:
        async with asyncio.timeout(seconds):
            await booking()
    except OSError as error:
        return type(error).__name__
    return "booked"


def test_the_parent_gets_the_error_of_a_cleanup(lh_server: Server) -> None:
    """03/E-4463"""
    assert asyncio.run(trip(0.01)) == "ConnectionError"
    with World() as world:
        world.allow(refused_refund)
        assert world.run(trip, HOUR).result() == "ConnectionError"
    with lh_server.workers(trip), Client() as client:
        run = client.start(trip, HOUR)
        lh_server.skip(hours=2, patience=SECONDS)
        assert run.result(timeout=SECONDS) == "ConnectionError"
