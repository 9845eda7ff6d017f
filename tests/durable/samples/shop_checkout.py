"""Opens an order, sets its article aside and waits for the payment; puts the article back if none arrives."""

import asyncio
from contextlib import suppress

from littlehorse.durable import emit, receive, task, workflow
from tests.durable.samples.effects import EFFECTS


@task
async def open_order() -> int:
    return 41


@task
async def change_stock(article: str, by: int) -> bool:
    EFFECTS.append(f"{article} {by:+}")
    return article != "sold out"


@task
async def close_order(order: int, is_paid: bool) -> None:
    EFFECTS.append(f"order {order} {'paid' if is_paid else 'void'}")


@workflow
async def buy(article: str) -> int | None:
    order = await open_order()
    if not await change_stock(article, -1):
        await close_order(order, is_paid=False)
        return None
    await emit("payment-due", order)
    is_paid = False
    with suppress(TimeoutError):
        is_paid = await asyncio.wait_for(receive("payment-result", str), 60) == "settled"
    if not is_paid:
        await change_stock(article, 1)
    await close_order(order, is_paid)
    return order
