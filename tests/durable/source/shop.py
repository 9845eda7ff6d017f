"""A workflow with everything for which the compiler generates names: helpers, loops, branches, handlers, a child."""

import asyncio

from littlehorse.durable import receive, task, workflow

BANK = {"is_down": True}


@task
async def reserve(item: str) -> str:
    """Returns a reservation."""
    return f"{item} reserved"


@task
async def charge(amount: int) -> str:
    """Fails for large amounts while the bank is down."""
    if amount > 100 and BANK["is_down"]:
        raise ConnectionError("the bank does not answer")
    return f"receipt {amount}"


@task
async def release(reservations: list[str]) -> None:
    """Ends reservations."""


@workflow
async def payment(amount: int) -> str:
    """A child workflow."""
    return await charge(amount)


async def pay(price: int, count: int) -> str:
    """A helper."""
    total = price * count
    async with asyncio.timeout(3600):
        await receive("approved")
    return await payment(total)


@workflow(masked=["card"], searchable=["price"])
async def checkout(items: list[str], price: int, card: str = "", parts: int = 1) -> str:
    """Its source has <b>markup</b>."""
    reservations: list[str] = []
    for item in sorted(items):
        reservations.append(await reserve(item.upper()))
    share = price // parts
    try:
        if price < 0:
            raise ValueError(f"{price} is no price")
        receipt, gift = await asyncio.gather(pay(share, len(items)), reserve("gift"))
    finally:
        await release(reservations)
    return f"{receipt}, {gift}"
