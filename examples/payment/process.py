"""An order requests a payment and waits for the provider's callback, which names a reference and no run."""

import asyncio

from littlehorse.durable import receive, shielded, task, workflow

CALLBACK = "payment-settled"
DAY_SECONDS = 24 * 60 * 60


@task(retries=5)
async def request_payment(order: str, amount: int) -> str:
    """Requests the money from the provider; returns the provider's reference, which its callback will contain."""
    return f"payment-of-{order}-{amount}"


@task(retries=10)
async def ship(order: str, receipt: str) -> str:
    """Ships a paid order."""
    return f"shipped {order}, paid with {receipt}"


@workflow(searchable=["number"])
async def order(number: str, amount: int) -> str:
    """The server finds the run by the reference, on any shard. The event may arrive before the run waits for it."""
    reference = await request_payment(number, amount)
    async with asyncio.timeout(DAY_SECONDS):
        receipt = await receive(CALLBACK, str, key=reference)
    with shielded():  # the order is paid, so it is too late to cancel it
        return await ship(number, receipt)
