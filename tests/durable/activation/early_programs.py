"""Workflows whose code between awaits records that it has run. That also keeps shortcuts from executing it."""

import asyncio
import contextvars
import logging
import threading
import time
from dataclasses import dataclass
from typing import Any

from littlehorse.durable import Backoff, receive, task, workflow

SECONDS = 60
seen: list[Any] = []
has_begun, may_end = threading.Event(), threading.Event()
pair = threading.Barrier(2)
trio = threading.Barrier(3)
tenant = contextvars.ContextVar("tenant", default="none")


def see(what: Any) -> None:
    seen.append(what)


def see_tenant() -> None:
    seen.append(tenant.get())


def see_slowly(what: Any) -> None:
    seen.append(what)
    has_begun.set()
    may_end.wait(SECONDS)


@dataclass
class Parcel:
    number: int
    weights: list[float]


@task
async def pack(number: int) -> Parcel:
    return Parcel(number, [number / 3, 1e22])


@task
def double(number: int) -> int:
    return 2 * number


@task
def meet(number: int) -> int:
    """Ends when the worker has both tasks of a pair."""
    pair.wait(SECONDS)
    return number


@task
def repeat(letter: str, count: int) -> str:
    """Ends when the worker has all three tasks of a `gather`."""
    trio.wait(SECONDS)
    return letter * count


@task
def held(number: int) -> int:
    has_begun.set()
    may_end.wait(SECONDS)
    return number


@task
async def nested() -> dict[str, Any]:
    value: dict[str, Any] = {}
    for _ in range(70):
        value = {"in": value}
    return value


@task
async def clock() -> float:
    tenant.set("of the task")
    return time.time()


@task(retries=1, backoff=Backoff(initial=0.001))
def second_try(number: int) -> int:
    if not has_begun.is_set():
        has_begun.set()
        raise ConnectionError
    return number


@workflow
async def retried(number: int) -> None:
    see(await second_try(number))


@workflow
async def rounds(count: int) -> int:
    total = 0
    for number in range(count):
        parcel = await pack(number)
        see(parcel)
        total += parcel.number
    return total


@workflow
async def pairs(count: int) -> int:
    total = 0
    for number in range(count):
        first, second = await asyncio.gather(meet(number), meet(2 * number))
        see(second)
        total += first + second
    return total


@workflow
async def order(number: int) -> str:
    """Has what a real order has: code before its first task, a `try`, a log line, a `gather` and a result."""
    see(number)
    try:
        parcel = await pack(number)
    except ValueError:
        await held(number)
        raise
    logging.getLogger("shop").info("packed %s", parcel)
    first, second = await asyncio.gather(meet(number), meet(parcel.number))
    return f"{await double(first + second):03}"


@workflow
async def gathered(a: int, b: int, c: int) -> str:
    texts = await asyncio.gather(repeat("a", a), repeat("b", b), repeat("c", c))
    see(len(texts))
    return "".join(texts)


@workflow
async def interrupted(factor: int) -> int:
    number = await held(7)
    return await double(number * factor)


@workflow
async def raced() -> str:
    work, event = asyncio.create_task(held(1)), asyncio.create_task(receive("abort"))
    await asyncio.wait([work, event], return_when=asyncio.FIRST_COMPLETED)
    see(winner := "event" if event.done() else "task")
    return winner


@workflow
async def too_deep() -> None:
    see(await nested())


@workflow
async def slow() -> int:
    see_slowly(number := await double(1))
    return number


@workflow
async def timed() -> bool:
    before = await clock()
    see_tenant()
    return time.time() > before - 0.002
