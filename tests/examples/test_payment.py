"""The example of a correlated callback runs to its end."""

import asyncio

from examples.payment.process import CALLBACK, order
from littlehorse.client import Client
from tests.examples.conftest import ids_when_ended, tasks_of, working


async def play() -> list[str]:
    """Plays two orders, and the provider's webhook. The callback of the second order arrives before that order."""
    async with working(order) as client:
        await client.send_event(CALLBACK, "payment-of-order-2-70", "receipt-B")
        first = await client.start(order, "order-1", 50, key="order-1")
        second = await client.start(order, "order-2", 70, key="order-2")
        await client.send_event(CALLBACK, "payment-of-order-1-50", "receipt-A")
        return await ids_when_ended(first, second)


def test_each_callback_finds_its_order(client: Client) -> None:
    """05/E-47, E-48: by the reference alone, whether it arrives before or after the run waits."""
    first, second = map(client.run_by_id, asyncio.run(play()))
    for run, receipt in ((first, "receipt-A"), (second, "receipt-B")):
        assert run.status() == "COMPLETED"
        assert run.variable("receipt") == receipt
        assert tasks_of(run) == ["request-payment", "ship"]
