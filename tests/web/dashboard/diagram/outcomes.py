"""Workflows with several failures or rounds. Each step that is named `last` fails its run."""

import asyncio
from contextlib import suppress

from littlehorse.durable import each, external_task, task, workflow
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.web.dashboard.diagram.workflows import notify, pack, release, reserve


@task
async def early() -> None:
    """Fails, and is handled."""
    raise RuntimeError("early")


@task
async def last() -> None:
    """Fails the run."""
    raise RuntimeError("last")


@workflow
async def failing_child() -> None:
    """Fails in a branch."""
    await asyncio.gather(early(), pack())


@workflow
async def after_a_child() -> None:
    """Handles the failure of a child run."""
    with suppress(RuntimeError):
        await failing_child()
    await last()


@workflow
async def after_branches(size: int = 5) -> None:
    """Handles the failures of branches in each possible way."""
    await asyncio.gather(*[early() for _ in range(size)], return_exceptions=True)
    with suppress(RuntimeError):
        await each([early() for _ in range(size)], at_once=2)
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(early())
    except* RuntimeError:
        await notify()
    await asyncio.gather(last(), pack())


async def cleaning_up() -> None:
    """Has a handled failure after the one that ends it."""
    try:
        await last()
    finally:
        with suppress(RuntimeError):
            await early()


async def grouping() -> None:
    """Has a handled failure before its group fails, and another group afterwards."""
    with suppress(RuntimeError):
        await early()
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(cleaning_up())
    finally:
        async with asyncio.TaskGroup() as other:
            other.create_task(release())


@workflow
async def in_groups() -> None:
    """Fails through two groups."""
    async with asyncio.TaskGroup() as group:
        group.create_task(grouping())


@external_task(name="last")
async def far_last() -> None:
    """The same task, in the form with which a workflow needs no worker."""


@workflow
async def without_a_worker(items: list[int]) -> None:
    """Fails in a thread that a shortcut has started."""
    await asyncio.gather(*[far_last() for _ in items])


@workflow
async def after_a_rescue() -> None:
    """Fails again if its first step is skipped."""
    await early()
    await last()


def built(thread: WorkflowThread) -> None:
    """Handles the failures of a thread, and of a child run that it waits for later."""
    child = thread.run_wf("failing-child", {})
    side = thread.spawn_thread(lambda it: it.execute("early") and None, "side")
    thread.handle_any_failure(thread.wait_for_threads(SpawnedThreads.from_list(side)), lambda it: None)
    thread.handle_any_failure(thread.wait_for_child_wf(child), lambda it: None)
    thread.execute("last")


@workflow
async def shrinking(first: str) -> None:
    """Has rounds with four, three and two items."""
    for size in range(4, 1, -1):
        await asyncio.gather(*[reserve(first if size == 4 else "cup") for _ in range(size)], return_exceptions=True)


@workflow
async def alternating(rounds: int) -> None:
    """Takes another way in each round, and leaves the loop in the fourth."""
    await reserve("cup")
    for number in range(rounds):
        if number == 3:
            await release()
            break
        if number % 2:
            await pack()
        else:
            await notify()


def built_loop(thread: WorkflowThread) -> None:
    """Has a step that only the first of two rounds executes."""
    number = thread.declare_int("number", 0)

    def body(inner: WorkflowThread) -> None:
        inner.execute("pack")
        inner.do_if(number.is_equal_to(0), lambda it: it.execute("notify") and None)
        number.assign(number.add(1))

    thread.do_while(number.is_less_than(2), body)
    thread.execute("release")
