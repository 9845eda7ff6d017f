"""A postponed cancellation reaches the statement that could handle it, and `shielded` postpones any cancellation."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from littlehorse.durable import shielded, workflow
from tests.durable.language.changes import echo
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode

PAID, HANDLED, BEHIND, OUTER = 1, 2, 3, 4


class Transaction:
    def __init__(self, log: list[int]) -> None:
        self.log = log

    def __enter__(self) -> None: ...

    def __exit__(self, cls: object, *error: object) -> None:
        if cls:
            self.log.append(HANDLED)


@contextlib.asynccontextmanager
async def catching(cls: type[BaseException], log: list[int]) -> AsyncIterator[None]:
    try:
        yield
    except cls:
        log.append(await echo(HANDLED))
        raise


async def pay(shape: str, cls: type[BaseException], log: list[int]) -> None:
    if shape == "except":
        try:
            log.append(await echo(PAID))
            return
        except KeyError:
            pass
        except (OSError, cls):
            log.append(await echo(HANDLED))
            raise
    elif shape == "except*":
        try:
            log.append(await echo(PAID))
        except* cls:
            log.append(await echo(HANDLED))
            raise
    elif shape == "bare":
        try:
            async with asyncio.timeout(60), asyncio.Lock():
                paid = await echo(PAID)
            log.append(paid)
        except:
            log.append(await echo(HANDLED))
            raise
    elif shape == "generator":
        async with catching(cls, log):
            log.append(await echo(PAID))
    elif shape == "stack":
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(int)
            await stack.enter_async_context(catching(cls, log))
            log.append(await echo(PAID))
    else:
        with Transaction(log) if cls is not Exception else contextlib.suppress(cls):
            log.append(await echo(PAID))


@workflow
async def order(shape: str, catches: bool) -> list[int]:
    log: list[int] = []
    try:
        await pay(shape, asyncio.CancelledError if catches else Exception, log)
        log.append(BEHIND)
    except BaseException:
        log.append(OUTER)
    return log


@pytest.mark.parametrize("shape", ["except", "except*", "bare", "generator", "stack", "class"])
def test_it_is_raised_in_the_innermost_statement_that_could_handle_it(shape: str) -> None:
    """03/E-2901. The cancellation comes just before the result of the task."""
    for mode in (Mode.CACHED, Mode.RELOADED):
        assert simulate(order, shape, True, cancelled_at=1, mode=mode) == [PAID, HANDLED, OUTER]
    if shape != "bare":
        assert simulate(order, shape, False, cancelled_at=1) == [PAID, BEHIND, OUTER]


async def sleep_and_note(seconds: int, log: list[str]) -> None:
    await asyncio.sleep(seconds)
    log.append(f"slept {seconds}")


async def clean_up(shape: str, log: list[str]) -> None:
    with shielded():
        await sleep_and_note(2, log)
        if shape == "gather":
            await asyncio.gather(sleep_and_note(3, log))
        elif shape == "timeout":
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(sleep_and_note(9, log), 1)
            await sleep_and_note(3, log)
        elif shape == "group":
            with contextlib.suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(echo(-1))
                    await sleep_and_note(9, log)
            await sleep_and_note(3, log)
        else:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    with shielded():
                        await sleep_and_note(3, log)
                    await sleep_and_note(9, log)
        await sleep_and_note(4, log)
    await sleep_and_note(9, log)


@workflow
async def interrupts(shape: str, by: str) -> list[str]:
    log: list[str] = []
    try:
        if by == "timeout":
            async with asyncio.timeout(1):
                await clean_up(shape, log)
        elif by == "group":
            async with asyncio.TaskGroup() as group:
                group.create_task(echo(-1))
                await clean_up(shape, log)
        else:
            cleaning = asyncio.create_task(clean_up(shape, log))
            await asyncio.sleep(1)
            if by == "return":
                return log
            cleaning.cancel()
            await cleaning
    except BaseException as error:
        log.append(type(error).__name__)
    return log


@pytest.mark.parametrize("shape", ["gather", "timeout", "group", "nested"])
def test_a_shielded_block_ends_before_a_cancellation_from_outside(shape: str) -> None:
    """03/E-2903: on the machine, and with the real asyncio of a direct call."""
    block = ["slept 2", "slept 3", "slept 4"]
    for by, error in {"timeout": "TimeoutError", "group": "ExceptionGroup", "cancel": "CancelledError"}.items():
        assert in_cpython(interrupts, shape, by) == [*block, error]
        for mode in (Mode.RELOADED, Mode.TRACKED):
            assert simulate(interrupts, shape, by, mode=mode) == [*block, error]
    assert simulate(interrupts, shape, "return") == block
