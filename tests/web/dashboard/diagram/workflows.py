"""Workflows with everything that a diagram draws, from the builder and from Python."""

import asyncio

from littlehorse.durable import each, receive, task, workflow
from littlehorse.model import VariableType
from littlehorse.workflow import SpawnedThreads, WorkflowThread

CARD = "4111-secret"


class SoldOut(Exception):
    """An item is not in stock."""


@task
async def reserve(item: str) -> str:
    """Fails for tea."""
    if item == "tea":
        raise SoldOut("no tea is left")
    return item


@task
async def charge(card: str) -> None:
    """Fails without a card."""
    if not card:
        raise ConnectionError("the bank does not answer")


@task
async def pack() -> None:
    """Packs."""


@task
async def notify() -> None:
    """Sends a mail."""


@task
async def release() -> None:
    """Ends the reservations."""


@workflow(masked=["card"])
async def payment(card: str) -> None:
    """A child workflow."""
    await charge(card)
    await notify()


async def ship(parcels: int) -> None:
    """A branch with a loop."""
    for _ in range(parcels):
        await pack()


@workflow(masked=["card"])
async def purchase(items: list[str], card: str, parcels: int = 2) -> int:
    """Has a fan-out, branches, a timeout, a decision and all clauses of `try`."""
    try:
        await each([reserve(item) for item in items], at_once=50)
        await asyncio.gather(payment(card), ship(parcels))
        if len(items) > 2:
            async with asyncio.timeout(3600):
                await receive("approved")
    except SoldOut:
        await notify()
        raise
    finally:
        await release()
    return len(items) // parcels


@workflow
async def stocktaking(items: list[str]) -> int:
    """Collects the exceptions of its branches."""
    return len(await asyncio.gather(*[reserve(item) for item in items], return_exceptions=True))


def fulfil(thread: WorkflowThread) -> None:
    """Has threads, a fan-out, a handler, an interrupt, a loop, a decision and a child run."""
    items = thread.add_variable("items", VariableType.JSON_ARR)
    card = thread.declare_str("card", "").masked()
    parcels = thread.declare_int("parcels", 0)

    def reserve_one(branch: WorkflowThread) -> None:
        branch.execute("reserve", branch.declare_str("INPUT"))

    def bill(branch: WorkflowThread) -> None:
        branch.handle_error(branch.execute("charge", card, retries=100), lambda it: it.execute("notify") and None)

    def pack_one(body: WorkflowThread) -> None:
        body.execute("pack")
        parcels.assign(parcels.add(1))

    thread.add_interrupt_handler("recalled", lambda it: it.execute("release") and None)
    thread.wait_for_threads(thread.spawn_thread_for_each(items, reserve_one, "reservation"))
    billing = thread.spawn_thread(bill, "billing")
    thread.do_while(parcels.is_less_than(3), pack_one)
    thread.wait_for_threads(SpawnedThreads.from_list(billing))
    thread.do_if(
        card.is_equal_to(""),
        lambda then: then.wait_for_event("approved") and None,
        lambda otherwise: otherwise.wait_for_child_wf(otherwise.run_wf("payment", {"card": card})) and None,
    )
