"""The process behind the shop: the office approves an order, the customer pays, and the goods leave a day later."""

import asyncio
from dataclasses import dataclass, field

from pydantic import BaseModel

from littlehorse.durable import CONTEXT, Backoff, ask, receive, shielded, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import WorkerContext

DAY_SECONDS = 24 * 60 * 60


class Order(BaseModel):
    """An order of a customer."""

    number: str
    item: str
    amount: float
    customer: str = "guest"


@dataclass
class Approval:
    """The form of the office."""

    approved: bool = field(metadata={"label": "May it be sold?"})


async def ask_provider(order: Order) -> str:
    """Simulates a payment provider. Returns a reference; the callback follows when the money has arrived."""
    await asyncio.sleep(0)
    return f"payment-of-{order.number}"


@task(retries=3, backoff=Backoff(initial=60, multiplier=10, maximum=3600))
async def request_payment(order: Order) -> str:
    """Requests the payment; the server retries the task if the provider is down."""
    return await ask_provider(order)


@task(retries=10)
async def ship(order: Order, context: WorkerContext = CONTEXT) -> str:
    """Ships the goods. The page of the order shows the progress."""
    for done, step in enumerate(("packed", "labelled", "handed over"), start=1):
        context.stream(step, fraction=done / 3)
    return f"{order.item} is on its way"


@task(retries=10)
async def refund(order: Order) -> str:
    """Pays the money back."""
    return f"refund-of-{order.number}"


@workflow(searchable=["order.number", "order.customer", "order.amount"])
async def sell(order: Order) -> str:
    """After a day without an answer, any member of the office can decide."""
    answer = await ask(Approval, user="ada", group="office", reassign_after=DAY_SECONDS)
    if not answer.approved:
        raise LHTaskException("refused", "The office does not want to sell this")
    await receive("paid", float, key=await request_payment(order))
    try:
        await asyncio.sleep(DAY_SECONDS)  # the customer may still cancel
    except asyncio.CancelledError:
        await refund(order)
        raise
    with shielded():
        return await ship(order)
