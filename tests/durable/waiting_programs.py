"""Workflows that wait, branch and are cancelled. Their tasks wait for each other, so the order of `NOTES` is fixed."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any

from littlehorse.durable import WorkflowDefinition, each, task, until, workflow
from littlehorse.testing import async_until

NOTES: list[str] = []
RUNNING: list[int] = []
PROGRAMS: list[WorkflowDefinition[[], Any]] = []
"""The workflows whose runs are compared with CPython."""


def compared(definition: WorkflowDefinition[[], Any]) -> WorkflowDefinition[[], Any]:
    PROGRAMS.append(definition)
    return definition


class Declined(Exception):
    pass


@dataclass
class Page:
    number: int
    text: str

    async def area(self) -> int:
        return await square(self.number)


async def is_noted(text: str) -> bool:
    return text in NOTES


@task
async def note(text: str, after: str = "") -> str:
    if after:
        await async_until(partial(is_noted, after), f"the note {after}", 60)
    NOTES.append(text)
    return text


@task
async def fail(text: str, after: str = "") -> str:
    await note(text, after)
    raise Declined(text)


@task
async def square(number: int) -> int:
    if number < 0:
        raise ValueError(f"{number} is negative")
    return number * number


@task
async def page(number: int) -> Page:
    return Page(number, "x" * number)


@task
async def count_running(number: int) -> int:
    RUNNING.append(number)
    await asyncio.sleep(0.01)
    count = len(RUNNING)
    RUNNING.remove(number)
    return count


# ---- gather


@compared
@workflow
async def gather_keeps_the_order_of_its_arguments() -> str:
    first, second, third = await asyncio.gather(note("a", after="b"), note("b"), page(2))
    return f"{first} {second} {third.text}"


@compared
@workflow
async def gather_over_comprehensions() -> list[list[int]]:
    offset, numbers = 2, [3, 1, 2]
    plain = await asyncio.gather(*[square(n) for n in numbers])
    filtered = await asyncio.gather(*(square(n + offset) for n in range(5) if n % 2 == 0))
    nested = await asyncio.gather(*[square(a * b) for a in numbers for b in numbers])
    empty = await asyncio.gather(*[square(n) for n in range(0)])
    pages = await asyncio.gather(*[page(n) for n in numbers])
    return [plain, filtered, nested, empty, [len(it.text) for it in pages]]


@compared
@workflow
async def gather_over_a_named_list() -> list[int]:
    calls = [square(n) for n in range(3)]
    return await asyncio.gather(*calls)


@compared
@workflow
async def gather_evaluates_all_arguments_first() -> list[str]:
    return await asyncio.gather(*[note(str(6 // n)) for n in [2, 1, 0]])


@compared
@workflow
async def gather_raises_the_first_exception() -> str:
    await asyncio.gather(until(lambda: False), fail("b"))
    return "unreachable"


@compared
@workflow
async def gather_lets_siblings_continue() -> str:
    try:
        await asyncio.gather(note("a", after="caught"), fail("b"), fail("c", after="a"))
    except Declined as error:
        await note("caught")
        return await note(f"declined: {error}", after="c")
    return "unreachable"


@compared
@workflow
async def a_waiting_sibling_does_not_delay_the_result() -> str:
    try:
        await asyncio.gather(asyncio.sleep(3600), fail("b"))
    except Declined:
        return "declined"
    return "unreachable"


@compared
@workflow
async def gather_returns_exceptions() -> list[str]:
    found: list[str] = []
    for outcome in await asyncio.gather(*[square(n) for n in [2, -1, 3]], return_exceptions=True):
        if isinstance(outcome, BaseException):
            found.append(f"failed: {outcome}")
        else:
            found.append(f"{outcome + 1}")
    return found


async def row(number: int) -> int:
    left, right = await asyncio.gather(square(number), square(1))
    return left + right


@compared
@workflow
async def nested_gathers_do_not_stall() -> int:
    return sum(await asyncio.gather(*[row(n) for n in range(70)]))


@compared
@workflow
async def branches_lose_no_update() -> str:
    total, seen = 0.0, [0]

    async def add(number: int) -> None:
        nonlocal total
        value = await square(number)
        total = round(total + value / 4, 2)
        seen.append(value)

    await asyncio.gather(*[add(n) for n in range(8)])
    return f"{total} {sorted(seen)}"


@compared
@workflow
async def gather_is_retried_in_a_loop() -> str:
    for attempt in range(3):
        try:
            first, second = await asyncio.gather(square(attempt - 2), page(attempt))
        except ValueError:
            continue
        return f"{first} {second.text}"
    return "unreachable"


@compared
@workflow
async def gather_takes_methods_and_timeouts() -> list[list[int]]:
    pages = [Page(2, "a"), Page(-3, "b"), Page(4, "c")]
    outcomes = await asyncio.gather(*[asyncio.wait_for(it.area(), 3600) for it in pages], return_exceptions=True)
    mixed = await asyncio.gather(square(2), asyncio.sleep(0.001, 7))
    failed = [at for at, it in enumerate(outcomes) if isinstance(it, ValueError)]
    return [[it for it in outcomes if not isinstance(it, BaseException)], failed, list(mixed)]


async def collect_into(found: list[int], number: int) -> None:
    found.append(await square(number))


@compared
@workflow
async def branches_share_a_list_that_is_passed_to_them() -> list[int]:
    found: list[int] = []
    await asyncio.gather(*[collect_into(found, n) for n in range(4)])
    return sorted(found)


@compared
@workflow
async def branches_signal_to_each_other() -> None:
    is_ready = asyncio.Event()
    stage = 0

    async def follow() -> None:
        await is_ready.wait()
        await note("woken")
        await until(lambda: stage == 2 and not is_ready.is_set())
        await note("followed")

    async def lead() -> None:
        nonlocal stage
        await note("leads")
        is_ready.set()
        is_ready.clear()
        await note("continues", after="woken")
        stage = 2

    await asyncio.gather(follow(), lead())


# ---- each and semaphores


@compared
@workflow
async def each_skips_its_calls_before_the_next_round() -> None:
    for names in (["b", "skipped", "skipped", "skipped"], ["c"]):
        try:
            await each((fail(name) for name in names), at_once=1)
        except Declined:
            continue


@compared
@workflow
async def a_timeout_cancels_each() -> None:
    async with asyncio.timeout(0.05):
        await each((sleeper(name, "") for name in ["a", "unreachable", "unreachable"]), at_once=1)


@compared
@workflow
async def each_bounds_the_calls() -> bool:
    return max(await each((count_running(n) for n in range(9)), at_once=2)) <= 2


@compared
@workflow
async def each_begins_nothing_after_a_failure() -> str:
    async def step(name: str) -> str:
        return await fail(name) if name == "b" else await note(name, after="b")

    try:
        await each([step(name) for name in ["a", "b"]], at_once=2)
    except Declined:
        await note("caught")
    await each([step(name) for name in ["c", "b", "d"]], at_once=1)
    return "unreachable"


async def guarded(semaphore: asyncio.Semaphore, number: int) -> int:
    try:
        async with semaphore:
            await square(3 - number)
            return await count_running(number)
    except ValueError:
        return 0


@compared
@workflow
async def a_semaphore_bounds_the_branches() -> bool:
    semaphore = asyncio.Semaphore(2)
    return max(await asyncio.gather(*[guarded(semaphore, n) for n in [4, 5, 0, 1, 2, 3]])) <= 2


@compared
@workflow
async def a_lock_is_fair() -> None:
    lock = asyncio.Lock()

    async def twice(name: str) -> None:
        for _ in range(2):
            async with lock:
                await note(name)

    await asyncio.gather(twice("a"), twice("b"), twice("c"))


@compared
@workflow
async def a_cancelled_waiter_leaves_the_queue_of_a_lock() -> str:
    lock = asyncio.Lock()
    async with lock:
        try:
            async with asyncio.timeout(0.05), lock:
                await note("unreachable")
        except TimeoutError:
            await note("timed out")
    async with lock:
        return "free"


# ---- timeouts


@compared
@workflow
async def a_timeout_runs_finally_and_raises() -> str:
    async with asyncio.timeout(0.05):
        try:
            await asyncio.sleep(3600)
        except Exception:
            await note("unreachable")
        finally:
            await note("first")
            await note("second")
    return "unreachable"


@compared
@workflow
async def a_timeout_that_does_not_expire_has_no_effect() -> str:
    async with asyncio.timeout(3600), asyncio.timeout(None):
        await asyncio.sleep(0.01)
        await asyncio.sleep(-1)
    return await asyncio.wait_for(note("a"), timeout=3600) + await asyncio.sleep(0, "b")


@compared
@workflow
async def an_outer_timeout_passes_the_inner_handler() -> str:
    try:
        async with asyncio.timeout(0.05):
            try:
                await asyncio.wait_for(until(lambda: False), 3600)
            except TimeoutError:
                return "inner"
    except TimeoutError:
        return "outer"
    return "unreachable"


@compared
@workflow
async def a_swallowed_cancellation_is_no_timeout() -> str:
    async with asyncio.timeout(0.05):
        try:
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            await note("swallowed")
    return await note("continued")


@compared
@workflow
async def timeouts_in_a_long_loop() -> int:
    count = 0
    for _ in range(70):
        try:
            await asyncio.wait_for(until(lambda: False), 0.001)
        except TimeoutError:
            count += 1
    return count


@compared
@workflow
async def wait_for_takes_a_fan_out() -> list[int]:
    return await asyncio.wait_for(asyncio.gather(*[square(n) for n in range(3)]), timedelta(hours=1).total_seconds())


@compared
@workflow
async def wait_for_without_time_begins_nothing() -> str:
    return await asyncio.wait_for(note("unreachable"), 0)


async def sleeper(name: str, after: str) -> None:
    try:
        await asyncio.sleep(3600)
    finally:
        await note(name, after)


@compared
@workflow
async def a_timeout_cancels_the_branches_of_a_gather() -> str:
    try:
        await asyncio.wait_for(asyncio.gather(sleeper("a", "b"), sleeper("b", ""), return_exceptions=True), 0.05)
    except TimeoutError:
        return await note("timed out")
    return "unreachable"


@compared
@workflow
async def a_cancelled_gather_ends_with_its_first_branch() -> str:
    try:
        async with asyncio.timeout(0.05):
            await asyncio.gather(sleeper("a", "timed out"), sleeper("b", ""))
    except TimeoutError:
        await note("timed out")
    return await note("end", after="a")


# ---- task groups


@compared
@workflow
async def a_task_group_has_results() -> list[int]:
    async with asyncio.TaskGroup() as group:
        first = group.create_task(page(7))
        others = [group.create_task(square(n)) for n in range(3)]
        await note("body")
    return [first.result().number] + [other.result() for other in others]


@compared
@workflow
async def a_failure_cancels_the_group_and_its_body() -> str:
    async with asyncio.TaskGroup() as group:
        group.create_task(sleeper("a", ""))
        group.create_task(fail("b"))
        await sleeper("body", "a")
    return "unreachable"


@compared
@workflow
async def an_exception_of_the_body_cancels_the_group() -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(sleeper("a", ""))
            await fail("body")
    except ExceptionGroup as errors:
        return str(errors)
    return "unreachable"


@compared
@workflow
async def a_timeout_cancels_a_task_group() -> str:
    async with asyncio.timeout(0.05), asyncio.TaskGroup() as group:
        group.create_task(sleeper("a", "b"))
        group.create_task(sleeper("b", ""))
    return "unreachable"


@compared
@workflow
async def a_return_waits_for_the_group() -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(note("a"))
            return "early"
    finally:
        await note("finally")


@compared
@workflow
async def a_group_binds_arguments_early_and_closures_late() -> list[int]:
    async def current() -> int:
        return number

    async with asyncio.TaskGroup() as group:
        early, late = {}, []
        for number in range(3):
            early[f"n{number}"] = group.create_task(square(number))
            late.append(group.create_task(current()))
    return [early["n1"].result(), *[it.result() for it in late]]


# ---- child workflows


@workflow
async def book(number: int, title: str = "untitled") -> list[Page]:
    if number == 0:
        await fail(title)
    return [await page(n) for n in range(number)]


@compared
@workflow
async def children_return_and_raise() -> str:
    one, two = await asyncio.gather(book(1), book(number=2))
    try:
        await book(0)
    except Declined as error:
        return f"{len(one)} {two[1].text} {error}"
    return "unreachable"


@workflow
async def factorial(number: int) -> int:
    return 1 if number < 2 else number * await factorial(number - 1)


@compared
@workflow
async def a_workflow_can_be_its_own_child() -> int:
    return await factorial(4)


@workflow
async def sleeping_child() -> None:
    await sleeper("child", "")


@compared
@workflow
async def a_timeout_cancels_a_child() -> str:
    try:
        await asyncio.wait_for(sleeping_child(), 0.05)
    except TimeoutError:
        return await note("timed out")
    return "unreachable"
