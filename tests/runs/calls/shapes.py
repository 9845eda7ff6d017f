"""Workflows whose trees, inputs and logs the tests examine."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

from pydantic import BaseModel, SecretStr

from littlehorse.durable import ask, each, receive, task, workflow

log = logging.getLogger(__name__)
log.setLevel(logging.INFO)


@task
async def work(number: int) -> int:
    if number < 0:
        raise ValueError(f"{number} is negative")
    return number


@task
async def fetch(page: int) -> list[int]:
    return [10 * page + index for index in range(3)] if page < 2 else []


@workflow
async def paged() -> None:
    page = 0
    while items := await fetch(page):
        await each((work(item) for item in items), at_once=2)
        page += 1


@workflow
async def fan(count: int, failing: int = -1) -> None:
    await asyncio.gather(*(work(-1 if number == failing else number) for number in range(count)))


async def count_to(end: int) -> None:
    for number in range(end):
        await work(number)


async def start_all(numbers: list[int]) -> None:
    await asyncio.gather(*(work(number) for number in numbers))


async def pages() -> AsyncIterator[int]:
    for page in range(2):
        yield len(await fetch(page))


@workflow
async def nested() -> None:
    """Has calls that only the trace tells apart: from one line, and from equal helpers without steps."""

    async def local() -> None:
        await work(9)

    for end in (2, 1):
        await count_to(end)
    await asyncio.gather(start_all([1]), start_all([2, 3, 4]))
    async for size in pages():
        await work(size)
    await local()


@workflow
async def rounds() -> None:
    for number in range(2):
        log.debug("round %s", number)
        await asyncio.gather(work(number), fetch(number))


async def tolerate(number: int) -> None:
    with suppress(ValueError):
        await work(number)


@workflow
async def mapped() -> None:
    await each(map(tolerate, [-1, 0, 1]), at_once=1)


async def refuse(number: int) -> None:
    await work(number)
    raise LookupError("no such customer")


@workflow
async def careless() -> None:
    with suppress(ValueError):
        await work(-1)
    await asyncio.gather(refuse(1), return_exceptions=True)
    await work(await receive("go", int) - 1)


@workflow
async def export(hours: int, limit: int | None = 100, price: Decimal = Decimal("1.50")) -> str:
    hours += 1
    limit = await work(hours) + (limit or 0)
    return f"{hours} {limit} {price}"


class Booking(BaseModel):
    note: str = ""
    extras: dict[str, Any] = {}


class Login(BaseModel):
    password: SecretStr


@workflow
async def book(booking: Booking, moment: datetime, login: Login | None = None) -> str:
    given = f"{booking.model_dump(exclude_unset=True)} {moment.tzinfo} {login and login.password.get_secret_value()}"
    booking, moment = Booking(note="done"), datetime.min
    await work(0)
    return given


@workflow
async def countdown(left: int) -> None:
    left -= 1
    await work(left)
    if left:
        countdown.continue_as_new(left)


@task(reveals=True)
async def score(card: str) -> int:
    log.warning("\x1b[31mscoring\x1b[0m")
    return 97


@workflow(masked="card")
async def review(card: str, lines: int = 0, fails: bool = False) -> None:
    log.info("reviewing %s", card)
    card = card.upper()
    log.debug("below the level")
    risk = await score(card)
    log.warning("risk of %d lines", lines)
    for number in range(lines):
        log.info("line %s %s", number, "." * 100)
    if fails:
        raise ValueError("too risky")
    await receive("go", int)
    log.info(
        "done with %s at %d %%",
        card[-4:],
        risk,
    )
    log.info(f"digits {card[-4:]}")


@dataclass
class Customer:
    name: str
    email: str


@dataclass
class Order:
    number: str
    customer: Customer
    items: list[str]


@workflow
async def checkout(order: Order) -> None:
    await work(1)


@workflow(searchable=["order.customer.email", "order.items"])
async def deliver(order: Order) -> None:
    await receive("go", int)
    order.customer.email = "moved@example.com"
    await work(1)


@workflow(searchable="order.customer.email", masked="order")
async def discreet(order: Order) -> None:
    await work(1)


@dataclass
class Upgrade:
    """Offer the upgrade only to customers who have paid."""

    is_offered: bool


@workflow
async def offer(customer: str) -> bool:
    return (await ask(Upgrade, group="sales")).is_offered


@workflow(masked="token")
async def sign_in(token, at: datetime) -> None:  # type: ignore[no-untyped-def]  # any value fits, also None
    await work(1)


async def import_row(price: str) -> int:
    cents = await work(int(price))
    return 100 // cents


@workflow
async def import_rows(prices: list[str], at_once: int = 1) -> None:
    await each(map(import_row, prices), at_once=at_once)


@workflow(masked="prices")
async def import_secrets(prices: list[str]) -> None:
    await each((import_row(price) for price in prices), at_once=1)


@workflow
async def import_some(prices: list[str]) -> None:
    await asyncio.gather(*map(import_row, prices), return_exceptions=True)


@workflow
async def reserve(number: int) -> None:
    await work(number)
    with suppress(TimeoutError):
        async with asyncio.timeout(0.1):
            await receive("never", int)
    try:
        await receive("go", int)
    finally:
        await ask(Upgrade, group="returns")


WORKFLOWS = (
    import_rows,
    import_secrets,
    import_some,
    reserve,
    sign_in,
    paged,
    book,
    fan,
    nested,
    rounds,
    mapped,
    careless,
    export,
    countdown,
    review,
    checkout,
    deliver,
    discreet,
    offer,
)
