"""Fan-outs with more branches than early activations serve. `square` blocks for HELD numbers, and fails for DOWN."""

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any

from littlehorse.durable import each, on, receive, task, until, workflow

LANES = 12

BEGUN: list[int] = []
DONE: list[int] = []
HELD: set[int] = set()
DOWN: set[int] = set()


@task(reveals=True)
async def square(number: int) -> int:
    BEGUN.append(number)
    while number in HELD:  # noqa: ASYNC110  # tests change it from another thread
        await asyncio.sleep(0.01)
    if number in DOWN:
        raise ConnectionError(f"cannot square {number}")
    DONE.append(number)
    return number * number


@task
async def total(numbers: list[int]) -> int:
    return sum(numbers)


@workflow
async def gathered(count: int) -> list[int]:
    return await asyncio.gather(*(square(number) for number in range(count)))


@workflow
async def grouped(count: int) -> list[int]:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(square(number)) for number in range(count)]
    return [started.result() for started in tasks]


@workflow
async def waited(count: int) -> list[int]:
    done, _ = await asyncio.wait([asyncio.create_task(square(number)) for number in range(count)])
    return sorted(started.result() for started in done)


@workflow
async def pooled(count: int) -> list[int]:
    return await each((square(number) for number in range(count)), at_once=LANES)


@workflow
async def child(number: int) -> int:
    return await square(number)


@workflow
async def parent(count: int) -> list[int]:
    return await asyncio.gather(*map(child, range(count)))  # with a comprehension, shortcuts would do all of it


@workflow
async def watched(how: str) -> None:
    """Squares 100 after the first of a dozen tasks, which something besides their `gather` waits for."""
    tasks = [asyncio.create_task(square(number)) for number in range(LANES)]
    if how == "race":
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    gathering = asyncio.gather(*tasks)
    if how == "await":
        await tasks[0]
    elif how == "until":
        await until(tasks[0].done)
    await square(100)
    await gathering


@workflow
async def changed_meanwhile(count: int, gate: int) -> list[int]:
    """An event changes the argument of calls that may have been announced. All lanes stop at `gate` until then."""
    shared = [1]

    @on("add")
    async def add(number: int) -> None:
        shared.append(number)
        await total([])

    calls = [square(number) if number < gate + LANES else total(shared) for number in range(count)]
    return (await each(calls, at_once=LANES))[gate + LANES :]


async def _tolerant(number: int) -> int:
    with contextlib.suppress(ConnectionError):
        return await square(number)
    return -1


async def _immediate(number: int) -> int:
    return number


def _call(kind: str, number: int) -> Coroutine[Any, Any, int]:
    if kind == "h":
        return _tolerant(number)
    if kind == "c":
        return child(number)
    return _immediate(number) if kind == "i" else square(number)


@workflow
async def mixed(groups: list[str], limits: list[int]) -> list[list[int]]:
    """Executes fan-outs beside each other. A letter is the kind of a call, and the limit 0 means a `gather`."""
    fan_outs = []
    for place, (kinds, limit) in enumerate(zip(groups, limits, strict=True)):
        calls = [_call(kind, 1000 * place + index) for index, kind in enumerate(kinds)]
        fan_outs.append(each(calls, at_once=limit) if limit else asyncio.gather(*calls))
    return await asyncio.gather(*fan_outs)


@workflow
async def with_wrong_call(count: int, is_repeated: bool) -> str:
    calls = [square(number) for number in range(count)]
    calls.append(calls[-1] if is_repeated else square(*[1, 2]))
    try:
        await each([*calls, square(count)], at_once=LANES)
    except (TypeError, RuntimeError) as error:
        return type(error).__name__
    return ""


@workflow(masked="first")
async def secretive(first: int, count: int) -> int:
    return len(await each((square(first + number) for number in range(count)), at_once=LANES))


def edited(name: str) -> tuple[Any, Any]:
    """Returns two versions of a workflow."""

    async def before(count: int) -> int:
        waking = asyncio.create_task(receive("wake"))
        found = await each((square(number) for number in range(count)), at_once=LANES)
        waking.cancel()
        return sum(found)

    async def after(count: int) -> int:
        waking = asyncio.create_task(receive("wake"))
        found = await each((square(number) for number in range(count)), at_once=LANES)
        waking.cancel()
        return -sum(found)

    return workflow(name=name)(before), workflow(name=name)(after)


@workflow
async def cleaned_up(count: int) -> None:
    """A cancellation reaches the `gather`, but not the task that the cleanup awaits."""
    spared = asyncio.create_task(square(-1))
    try:
        await asyncio.gather(*(square(number) for number in range(count)))
    finally:
        await spared
        await square(-2)


async def square_when_cancelled(number: int) -> None:
    try:
        await asyncio.sleep(3600)
    finally:
        await square(number)
        await square(number + LANES)


@workflow
async def compensated() -> None:
    await asyncio.gather(square(-1), *map(square_when_cancelled, range(LANES)))


@workflow
async def mapped(count: int) -> list[int]:
    return await asyncio.gather(*map(square, range(count)))


@workflow(masked="first")
async def secretly_mapped(first: int, count: int) -> int:
    return len(await asyncio.gather(*map(square, range(first, first + count))))


@workflow
async def side_by_side(middle: int, count: int) -> list[int]:
    early = asyncio.gather(*map(square, range(middle)))
    late = asyncio.gather(*map(square, range(middle, count)))
    first = await early
    late.cancel()
    return first


def edited_gather(name: str) -> tuple[Any, Any]:
    """Returns two versions of a workflow."""

    async def before(count: int) -> int:
        waking = asyncio.create_task(receive("wake"))
        found = await asyncio.gather(*map(square, range(count)))
        waking.cancel()
        return sum(found)

    async def after(count: int) -> int:
        waking = asyncio.create_task(receive("wake"))
        found = await asyncio.gather(*map(square, range(count)))
        waking.cancel()
        return -sum(found)

    return workflow(name=name)(before), workflow(name=name)(after)
