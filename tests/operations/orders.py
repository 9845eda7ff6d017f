"""Orders whose notification fails until it is repaired: on their own, one child run below, and two below."""

from collections import defaultdict

from littlehorse.durable import receive, task, workflow

CALLS: defaultdict[str, list[str]] = defaultdict(list)
"""The tasks that have succeeded, by order."""

REPAIRED: set[str] = set()
"""The orders whose notification works."""


@task(retries=0)
async def notify(name: str) -> None:
    if name not in REPAIRED:
        raise ConnectionError("the mail server is down")
    CALLS[name].append("notify")


@task
async def ship(name: str) -> None:
    CALLS[name].append("ship")


@task
async def insure(name: str) -> None:
    CALLS[name].append("insure")


@task
async def bill(name: str) -> None:
    CALLS[name].append("bill")


@workflow(searchable=["name"])
async def fulfil(name: str) -> None:
    await notify(name)
    await ship(name)


@workflow(searchable=["name"])
async def order(name: str) -> None:
    await fulfil(name)
    await bill(name)


@workflow(searchable=["name"])
async def export(name: str) -> None:
    await fulfil(name)
    await insure(name)


@workflow(searchable=["name"])
async def foreign_order(name: str) -> None:
    await export(name)
    await bill(name)


@workflow(searchable=["name"])
async def quote(name: str, euros: int) -> int:
    await receive("accepted", bool)
    return euros


@workflow(searchable=["name"])
async def lenient_order(name: str, euros: int) -> int:
    """Stays open after its child has failed."""
    try:
        await fulfil(name)
    except Exception:
        await receive("accepted", bool)
    return euros


@workflow(searchable=["name"])
async def priced_order(name: str, euros: int) -> int:
    await fulfil(name)
    return euros


@workflow(name="delivery", searchable=["name"])
async def first_delivery(name: str) -> None:
    """Version 0.0 of `delivery`. It waits first, and may then fail in its child."""
    await receive("accepted", bool)
    await fulfil(name)


@workflow(searchable=["name"])
async def delivery(name: str) -> None:
    await receive("accepted", bool)
    await fulfil(name)
    await insure(name)


WORKFLOWS = fulfil, order, export, foreign_order, quote, lenient_order, priced_order, delivery
