"""Defines the workflows that the cases of compiled workflows measure."""

import asyncio

from littlehorse.durable import task, workflow
from littlehorse.workflow import WorkflowThread

COMPILED, BUILT = "bench-compiled", "bench-built"
"""Names of the two chains. The load driver needs a TaskDef with the name of the WfSpec."""


@task(name=COMPILED)
async def echo(input: str) -> str:
    """Returns its input."""
    return input


@workflow(name=COMPILED)
async def chain(input: str) -> str:
    """Passes a text through ten tasks."""
    text = await echo(input)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    text = await echo(text)
    return await echo(text)


def built_chain(thread: WorkflowThread) -> None:
    """Does the same as `chain`, with the builder."""
    text = thread.execute(BUILT, thread.declare_str("input").required())
    for _ in range(9):
        text = thread.execute(BUILT, text)
    thread.complete(text)


@task
async def first_numbers(count: int) -> list[int]:
    """Returns the items of a fan-out."""
    return list(range(count))


@task
async def one(number: int) -> int:
    """Does the work for one item."""
    return 1


@workflow
async def fan_out(count: int) -> int:
    """Executes a task for each item, concurrently. Like the other workflows here, it returns the number of items."""
    return sum(await asyncio.gather(*(one(number) for number in await first_numbers(count))))


@workflow
async def loop(count: int) -> int:
    """Executes a task in each round."""
    total = 0
    for number in range(count):
        total += await one(number)
    return total


@workflow
async def collecting_loop(count: int) -> int:
    """Executes a task for each item of a list, and appends its result to another list."""
    results = []
    for number in await first_numbers(count):
        results.append(await one(number))
    return len(results)


@workflow
async def computation(count: int) -> int:
    """Loops without a step."""
    total = 0
    for number in range(count):
        if number % 7 < 7:
            total += 1
    return total


_SECTION = """\
    try:
        if total % 3 == 0 and name != "N":
            name = await echo(f"{name}-{total}")
        for number in await first_numbers(N):
            total += number * await one(len(name))
    except ValueError as error:
        name = str(error).upper()
        seen.append(total // N)
    finally:
        await echo(name)
"""


def long_source(lines: int) -> str:
    """Returns a module whose workflow `long` has at least this number of lines, with branches, loops and handlers."""
    sections = [_SECTION.replace("N", str(number + 1)) for number in range(-(-lines // _SECTION.count("\n")))]
    return (
        f"from {__name__} import echo, first_numbers, one, workflow\n"
        "@workflow\nasync def long(name: str, total: int, seen: list[int]) -> int:\n"
        f"{''.join(sections)}    return total + len(seen)\n"
    )
