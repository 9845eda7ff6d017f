"""Workflows in which a thread computes on a worker while others could go on. In CPython, that is no `await`."""

import asyncio
from contextlib import suppress
from decimal import Decimal

from littlehorse.durable import each, task, workflow
from littlehorse.testing import until
from tests.durable.waiting_programs import NOTES, Declined, fail, note, square


def slowly(number: int) -> int:
    """Is a step with a name."""
    return number


async def compute() -> str:
    """Takes more built-in steps than another thread needs for a task."""
    total = Decimal(1)
    for _ in range(6):
        total = total * 2
    return str(total)


async def refuse(text: str) -> None:
    """Raises before any `await`."""
    raise Declined(text)


async def refuse_later(text: str) -> None:
    raise Declined(f"{text} {await compute()}")


@workflow
async def a_group_creates_its_tasks_before_one_fails() -> str:
    outcome = "booked"
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail("no room"))
            group.create_task(asyncio.sleep(3600, await compute()))
    except* Declined:
        outcome = "compensated"
    return outcome


@workflow
async def a_loop_creates_its_tasks_before_one_fails() -> str:
    async with asyncio.TaskGroup() as group:
        group.create_task(refuse("no room"))
        for price in [Decimal(1), Decimal(2)]:
            group.create_task(asyncio.sleep(3600, str(price * 2)))
        group.create_task(asyncio.sleep(3600, slowly(1)))
    return "unreachable"


@workflow
async def no_task_begins_if_the_block_raises_without_an_await() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(note("unreachable"))
        await refuse_later("block")


async def clean_up(name: str) -> None:
    try:
        await asyncio.sleep(3600)
    finally:
        await note(name)


@workflow
async def each_task_begins_before_the_failure_of_another_cancels_it() -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(refuse_later("a"))
            group.create_task(refuse("b"))
            group.create_task(clean_up("c"))
    except ExceptionGroup as errors:
        return ", ".join([str(error) for error in errors.exceptions])
    return "unreachable"


@workflow
async def a_failure_cancels_the_block_at_its_await() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(fail("no room"))
        await asyncio.sleep(3600)
        group.create_task(note("unreachable"))


@task
def outlast(text: str, last: str) -> None:
    """Runs in a thread, so it succeeds although it is cancelled."""
    NOTES.append(text)
    until(lambda: last in NOTES, f"the note {last}", 60)


@workflow
async def a_task_that_succeeds_after_its_cancellation_adds_no_exception() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(clean_up("cancelled"))
        group.create_task(fail("no room", after="begun"))
        await outlast("begun", "cancelled")
        group.create_task(asyncio.sleep(3600))


@workflow
async def a_cancelled_block_cannot_create_a_task() -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail("no room"))
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(3600)
            group.create_task(note("unreachable"))
    except ExceptionGroup as errors:
        return str(errors)
    return "unreachable"


@workflow
async def gather_raises_the_exception_of_its_first_call() -> None:
    await asyncio.gather(refuse_later("a"), refuse("b"))


@workflow
async def each_raises_the_exception_of_its_first_call() -> None:
    async def step(name: str) -> None:
        if name == "a":
            await refuse_later(name)
        await refuse(name)

    await each((step(name) for name in ["a", "b"]), at_once=2)


@workflow
async def branches_get_a_lock_in_their_order() -> None:
    lock = asyncio.Lock()

    async def enter(name: str) -> None:
        text = await compute() if name == "a" else ""
        async with lock:
            await note(name + text)

    await asyncio.gather(enter("a"), enter("b"))


@workflow
async def a_branch_keeps_its_turn_after_it_releases_a_lock() -> None:
    lock = asyncio.Lock()

    async def first() -> None:
        async with lock:
            await square(2)
        await refuse_later("a")

    async def second() -> None:
        async with lock:
            await refuse("b")

    await asyncio.gather(first(), second())


@workflow
async def a_timeout_does_not_end_a_computation() -> str:
    async with asyncio.timeout(0.001):
        return await compute()


@workflow
async def waiting_for_no_branch_lets_no_other_run() -> list[str]:
    nothing: list[int] = []
    order: list[str] = []

    async def first() -> None:
        squares = await asyncio.gather(*[square(it) for it in nothing])
        outcomes = await asyncio.gather(*[square(it) for it in nothing], return_exceptions=True)
        limited = await each((square(it) for it in nothing), at_once=2)
        await asyncio.gather()
        async with asyncio.TaskGroup() as group:
            for it in nothing:
                group.create_task(square(it))
        order.append(f"first {len(squares) + len(outcomes) + len(limited)}")

    async def second() -> None:
        order.append("second")

    await asyncio.gather(first(), second())
    return order


@workflow
async def an_empty_gather_has_no_results_of_an_earlier_round() -> list[list[int]]:
    rounds: list[list[int]] = []
    for size in [0, 2, 0, 1]:
        rounds.append(await asyncio.gather(*[square(it + 2) for it in range(size)]))
    return rounds
