"""Workflows that change stored objects in ways that the tracking of changes could overlook."""

import asyncio
import functools
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from typing import Any

from pydantic import BaseModel, model_validator

from littlehorse.durable import task, workflow


@task
async def echo(n: int) -> int:
    if n < 0:
        raise ValueError(f"negative {n}")
    return n


def grow_all(lists: Any) -> None:
    for each in lists:
        each.append(1)


async def grow_later(*lists: list[int]) -> None:
    grow_all(lists)


def logged(function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    async def wrapper(*args: Any) -> Any:
        return function(*args)

    return wrapper


class Basket:
    def __init__(self) -> None:
        self.items: list[int] = []

    def add(self, item: int) -> None:
        self.items.append(item)

    @logged
    def add_logged(self, item: int) -> None:
        self.items.append(item)


class Collecting(asyncio.Future[int]):
    def __init__(self) -> None:
        super().__init__()
        self.seen: list[int] = []

    def add(self, item: int) -> None:
        self.seen.append(item)


@workflow
async def variable_arguments() -> str:
    one, other, third, basket = [0], [0], [0], Basket()
    await echo(1)
    await grow_later(one, other)
    await asyncio.to_thread(list.append, third, 2)
    await basket.add_logged(3)
    await echo(2)
    return f"{one} {other} {third} {basket.items}"


@workflow
async def method_of_a_superclass() -> str:
    class Twice(Basket):
        def add(self, item: int) -> None:
            super().add(2 * item)

    basket = Twice()
    for n in range(3):
        basket.add(await echo(n))
    return str(basket.items)


@workflow
async def subclass_of_a_future() -> str:
    future = Collecting()
    for n in range(3):
        future.add(await echo(n))
    return str(future.seen)


@workflow
async def single_items() -> str:
    numbers, table, seen, line = list(range(20)), dict.fromkeys(range(20), 0), set(range(20)), deque(range(20))
    groups, counts = defaultdict(list, {n: [] for n in range(20)}), Counter(range(20))
    for n in range(16, 26):
        numbers[-1] = await echo(n)
        numbers.append(n)
        numbers[-1] += 1
        numbers[n % 5] = -n
        table[n] = table.get(n - 1, 0) + 1
        table[n] += 1
        table[n % 3] = n
        seen.add(n)
        line.append(line.popleft())
        groups[n].append(n)
        groups[n + 1] = groups[n]
        counts[n] += 2
        if n % 4 == 0:
            del table[n - 9]
            seen.discard(n - 9)
    await echo(0)
    return f"{numbers} {table} {sorted(seen)} {line} {groups} {counts}"


@workflow
async def iterators_of_changing_containers() -> str:
    numbers, table, seen = [1], dict.fromkeys("abcdefg", 0), []
    await echo(1)
    del table["a"], table["b"]
    await echo(2)
    await echo(2)
    keys = iter(table)
    next(keys)
    for _ in range(2):
        numbers += [2, 3, 4]
        rest = iter(numbers)
        seen += [next(rest) for _ in numbers[1:]]
        for n in range(2):
            await echo(n)
            table["g"] += 1
        await echo(3)
        seen += [*rest, next(keys)]
    return str(seen)


class Tally(BaseModel):
    total: int = 0
    seen: list[int] = []


class CheckedTally(Tally, validate_assignment=True):
    @model_validator(mode="after")
    def record(self) -> "CheckedTally":
        self.seen.append(self.total)
        return self


@workflow
async def fields_of_models() -> str:
    plain, checked = Tally(), CheckedTally()
    for n in range(2):
        await echo(n)
        plain.total += 1
        checked.total = n
        await echo(n)
        plain.seen.append(n)
    await echo(0)
    return f"{plain.model_dump(exclude_unset=True)} {plain.seen} {checked.seen}"
