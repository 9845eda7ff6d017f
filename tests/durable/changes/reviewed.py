"""A program whose stored code an operator reviews. Its functions have no annotations, which a version leaves out."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal

from littlehorse.durable import each, receive, task, workflow

log = logging.getLogger(__name__)
RATES = {"DE": Decimal("0.19"), "CH": (8, 1)}


@dataclass
class Order:
    cents: int


@task
async def charge(cents: int, currency: str = "EUR") -> int:
    return cents


@workflow
async def checkout(order: Order) -> int:
    log.info("charging %s", order)
    async with asyncio.timeout(60):
        country = await receive("country", str)
    return sum(await each((charge(part) for part in (order.cents, RATES[country])), at_once=2))


async def conditions(cents):
    if cents > 5 and await charge(1) and not await charge(2):
        return await charge(3) + await charge(4)
    elif cents:
        cents += await charge(5)
    else:
        cents = await charge(6) if cents < 0 else None
    match cents:
        case 1 | 2 if cents:
            await charge(7)
        case _:
            pass
    return cents or await charge(8)


async def loops(items):
    found = [await charge(item) for item in items if item]
    for index, item in enumerate(items):
        if index:
            continue
        found.append(await charge(item))
        while await charge(1):
            if await charge(2):
                break
    else:
        await charge(3)
    async for page in pages():
        found += page


async def pages():
    try:
        yield [await charge(1)]
    except* KeyError as group:
        await charge(len(group.exceptions))
    except* OSError:
        pass


async def handlers(lock):
    async def inner():
        nonlocal lock
        lock = await charge(0)

    try:
        with suppress(KeyError):
            await inner()
    except ValueError as error:
        await charge(len(error.args))
        raise
    except (OSError, TypeError):
        return 1
    else:
        async with lock as held:
            await charge(held)
    finally:
        await charge(2)


@workflow
async def everything() -> None:
    await asyncio.gather(conditions(1), loops([1]), handlers(asyncio.Lock()))
