"""Workflows of which the server executes all or a part by shortcuts."""

import asyncio
import os
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Literal

import pydantic

from littlehorse.durable import UserTaskCancelled, ask, each, emit, external_task, receive, task, workflow

REGIONS = ("north", "south")
SECRET = os.environ.get("SHORTCUTS_SECRET", "open-") + "sesame"
BROKEN: set[int] = set()
"""The numbers for which `flaky` fails."""


@dataclass
class Line:
    name: str
    price: float


@dataclass
class Order:
    number: int
    lines: list[Line]
    note: str | None = None
    extra: dict[str, Any] = field(default_factory=dict)


class Customer(pydantic.BaseModel):
    name: str
    age: int = 0


@task(reveals=True)
async def echo(number: int, plus: int = 0) -> int:
    return number + plus


@task
async def say(text: str) -> str:
    return text


@task
async def halve(value: float) -> float:
    return value / 2


@task
async def keep(amount: Decimal) -> Decimal:
    return amount


@task
async def maybe(number: int) -> int | None:
    return number or None


@task
async def fetch(number: int) -> Order:
    return Order(number, [Line(f"line {it}", it + 0.5) for it in range(number)])


@task
async def weigh(line: Line) -> float:
    return line.price


@task
async def flaky(number: int) -> int:
    if number in BROKEN or number < 0:
        raise ValueError(f"no {number}")
    return number


@task(name="far-flaky")
async def far_flaky_body(number: int) -> int:
    return await flaky.function(number)


@task(name="far-fetch")
async def far_fetch_body(number: int) -> Order:
    return await fetch.function(number)


@external_task
async def far_flaky(number: int) -> int:
    return await flaky.function(number)


@external_task
async def far_fetch(number: int) -> Order:
    return await fetch.function(number)


@task(name="far-say")
async def far_say_body(text: str) -> str:
    return text


@external_task
async def far_say(text: str) -> str:
    return text


@workflow
async def chain(number: int) -> int:
    number = await echo(await echo(await echo(number), plus=1))
    return await echo(number, await echo(plus=2, number=number)) + await echo(1)


@workflow
async def summing(start: int, stop: int) -> int:
    total = 0
    for number in range(start, stop, 2):
        total += await echo(number)
    for _ in range(2):
        total = total * 2 + await echo(1)
    return total


@workflow
async def dividing(number: int, by: int) -> str:
    try:
        number = await echo(number)
        part = number * number // by
        text = await say(f"{part} {number / by} {number % by}")
    except ZeroDivisionError:
        text = await say("none")
        text = await say(text + "!")
    return await say(text)


@workflow
async def counting_down(number: int) -> str:
    text = ""
    while True:
        found = await maybe(number)
        if found is None or (found > 5 and not found % 7):
            break
        if 1 < found <= 3 and found not in (3, 4):
            text += "two"
        number -= 1
    for region in REGIONS:
        text = await say(f"{text} {region} {found}")
    return text


@workflow
async def pricing(number: int, factor: float) -> str:
    order = await fetch(number)
    total = 0
    for line in order.lines:
        total += await weigh(line) * line.price
    return f"{total} {factor} {await halve(len(order.lines))} {order.note or 'plain'}"


@workflow
async def changing_items(number: int) -> Order:
    order = await fetch(number)
    for line in order.lines:
        if await weigh(line) > 2 and line.price < 3:
            line.name = "changed"
            order.lines.append(Line("added", 9))
    return order


@workflow
async def aliasing(number: int) -> str:
    order = await fetch(number)
    same, lines = order, order.lines
    await echo(1)
    order = await fetch(1)
    await echo(len(same.lines))
    lines.pop()
    return await say(f"{len(same.lines)} {len(order.lines)}")


@workflow
async def reverting(number: int) -> int:
    number = int(str(number))
    await echo(0)
    number += 1
    await echo(0)
    number = int(str(number - 1))
    await echo(0)
    return number


@workflow
async def logging_first(count: int) -> int:
    print("begun")
    total = 0
    order = await fetch(2)
    for number in range(count):
        total += await echo(number, order.number)
        if number == 3:
            print("half")
    return total


@task
async def texts(count: int) -> list[str]:
    return [str(number) * 200_000 for number in range(count)]


@workflow
async def large(count: int) -> str:
    found = await texts(count)
    for text in found:
        if await echo(len(text)):
            found[-1] = text[:3]
    return text


@workflow
async def unbound(flag: bool) -> str:
    if flag:
        number = await echo(1)
    await echo(2)
    return await say(f"{number}")


@workflow
async def reading(order: Order, mode: Literal["a", "b"]) -> str:
    await echo(order.number)
    return await say(f"{order.note} {order.lines[0].price} {order.extra['key']} {mode}")


@workflow
async def greeting(customer: Customer, amount: Decimal) -> str:
    await keep(await keep(amount))
    return f"{customer.name} {customer.age + 1}"


@workflow
async def child(order: Order, numbers: list[int]) -> list[int]:
    await echo(order.number)
    return numbers


@workflow
async def parent(number: int) -> int:
    await asyncio.sleep(0.001)
    numbers = await child(await fetch(number), [number, 2])
    return numbers[0] + len(numbers)


@workflow
async def falling_back(number: int) -> list[int]:
    await asyncio.sleep(0.001)
    order = await fetch(int(str(-number)))
    numbers = await child(order, [1])
    return [await echo(it) for it in (*numbers, number)]


@workflow
async def void(number: int) -> None:
    if await flaky(number) > 1:
        return
    await echo(1)


@workflow
async def waiting(number: int) -> int:
    try:
        await echo(number)
        number += await receive("more", int)
        return await flaky(number + 1)
    except asyncio.CancelledError:
        await echo(number + 100)
        raise


@dataclass
class Verdict:
    amount: float
    reason: str = "none"


@workflow
async def asking(user: str) -> str:
    try:
        verdict = await ask(Verdict, user=user, group="office", notes=f"for {user}", reassign_after=3600)
    except UserTaskCancelled as error:
        return str(error)
    await emit("decided", verdict.amount)
    return f"{verdict.amount} {verdict.reason}"


@workflow
async def repaired(number: int, other: int) -> int:
    await echo(other)
    first = await flaky(number)
    return await flaky(int(str(other))) + first


@workflow
async def knowing() -> str:
    return await say(SECRET)


@workflow(masked=["secret", "copy"])
async def hiding(secret: str, number: int) -> int:
    copy = 1
    further = copy + number
    await say(f"<{secret}>")
    return await echo(further)


@workflow
async def far_gather(numbers: list[int]) -> list[int]:
    first, order = await asyncio.gather(far_flaky(1), far_fetch(2))
    await asyncio.gather(far_flaky(first), far_flaky(order.number))
    found = await asyncio.gather(*(far_flaky(number) for number in numbers))
    found = await each([far_flaky(number) for number in found], at_once=2)
    return await each((far_flaky(number) for number in found), at_once=1)


@workflow
async def far_in_order(numbers: list[int]) -> list[int]:
    return [await far_flaky(number) for number in numbers]


@workflow
async def far_limited(numbers: list[int]) -> list[int]:
    return await each((far_flaky(number) for number in numbers), at_once=1)


@workflow
async def far_mixed(values: list[Any]) -> list[str]:
    text = ""
    for value in values:
        text = await far_say(f"{text} {value}")
    return await asyncio.gather(*[far_say(f"{text} {it}") for it in values])


@workflow
async def rounding(value: float) -> str:
    cents = await halve(value)
    cents = round(cents)
    count: float = await echo(1)
    await echo(1)
    return await say(f"{cents} {count}")


class Priced(pydantic.BaseModel):
    price: float = 0
    line: Line | None = None


@workflow
async def nesting(priced: Priced) -> str:
    return await say(f"{priced.line.price}")  # type: ignore[union-attr]


@workflow
async def defaulting(number: int) -> str:
    priced: Priced = Priced()
    flag: float = bool(number)
    await echo(1)
    return await say(f"{priced.price} {flag}")


@workflow
async def far_collecting(numbers: list[int]) -> list[Order]:
    orders = []
    for number in numbers:
        if 6 // number > 1:
            orders.append(await far_fetch(number))
    return orders


@workflow
async def far_overflowing(numbers: list[int]) -> str:
    found = await asyncio.gather(*[far_flaky(number) for number in numbers])
    return f"{found[0] * found[1]}"
