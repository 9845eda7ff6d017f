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


WORKFLOWS = fulfil, order, export, foreign_order, quote
