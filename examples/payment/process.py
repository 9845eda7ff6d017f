"""An order requests a payment and waits for the provider's callback, which names a reference and no run."""

import asyncio

from examples.stage import report, working
from littlehorse.durable import receive, task, workflow

CALLBACK = "payment-settled"


@task(retries=5)
async def request_payment(order: str, amount: int) -> str:
    """Requests the money from the provider; returns the provider's reference, which its callback will contain."""
    return f"payment-of-{order}-{amount}"


@task
async def ship(order: str, receipt: str) -> str:
    """Ships a paid order."""
    return f"{order} left, {receipt}"


@workflow(searchable=["number"])
async def order(number: str, amount: int) -> str:
    """The server finds the run by the reference, on any shard. The event may arrive before the run waits for it."""
    reference = await request_payment(number, amount)
    async with asyncio.timeout(30):
        receipt = await receive(CALLBACK, str, key=reference)
    return await ship(number, receipt)


async def play() -> list[str]:
    """Plays two orders, and the provider's webhook. The callback of the second order arrives before that order."""
    async with working(order) as client:
        await client.send_event(CALLBACK, "payment-of-order-2-70", "receipt-B")
        first = await client.start(order, "order-1", 50, key="order-1")
        second = await client.start(order, "order-2", 70, key="order-2")
        await client.send_event(CALLBACK, "payment-of-order-1-50", "receipt-A")
        return await report(first, second)
