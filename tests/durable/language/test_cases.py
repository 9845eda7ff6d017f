"""Written programs do what they do in CPython, however a worker comes by their state."""

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.durable import CompileError, task, workflow
from littlehorse.durable.definitions import WorkflowDefinition
from tests.durable.language import changes, values
from tests.durable.language.changes import echo
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode

CASES = [it for module in (changes, values) for it in vars(module).values() if isinstance(it, WorkflowDefinition)]
RELEASED: list[str] = []


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_a_program_does_what_cpython_does(case: Any) -> None:
    assert {mode: simulate(case, mode=mode) for mode in Mode} == dict.fromkeys(Mode, in_cpython(case))


@workflow
async def holds_a_hash(is_read: bool) -> str:
    digest = hashlib.sha256()
    if is_read:
        await echo(1)
        return digest.hexdigest()
    return str(await echo(1))


@workflow
async def holds_a_local_record() -> str:
    @dataclass
    class Line:
        cents: int

    return str(Line(await echo(1)))


def test_a_value_without_an_encoding_fails_only_if_it_is_read_later() -> None:
    assert simulate(holds_a_hash, False, mode=Mode.RELOADED) == "1"
    with pytest.raises(Failed, match=r"The variable digest holds a _hashlib\.HASH"):
        simulate(holds_a_hash, True)
    with pytest.raises(Failed, match="the local class Line"):
        simulate(holds_a_local_record)


@workflow
async def forgets_an_await() -> None:
    echo(1)  # type: ignore[unused-coroutine]


def test_a_call_that_is_never_awaited_is_refused() -> None:
    with pytest.raises(CompileError, match="unless it is awaited"):
        forgets_an_await.compile()


@task
async def release(name: str) -> None:
    RELEASED.append(name)


async def leased(name: str) -> AsyncIterator[int]:
    try:
        yield 1
        yield 2
    finally:
        await release(name)


async def stubborn() -> AsyncIterator[int]:
    while True:
        with contextlib.suppress(GeneratorExit):
            yield 1


@workflow
async def leaves_things_behind() -> int:
    async for _ in leased("abandoned"):
        break
    async for _ in leased("exhausted"):
        await echo(1)
    await asyncio.wait([read := asyncio.create_task(echo(-2))])
    return await echo(len(str(read.exception())))


@workflow
async def leaves_a_stubborn_generator() -> None:
    await anext(stubborn())


@pytest.mark.parametrize("mode", Mode)
def test_the_end_of_a_run_closes_generators_and_fails_if_one_of_them_does(mode: Mode) -> None:
    """03/E-7501"""
    RELEASED.clear()
    assert simulate(leaves_things_behind, mode=mode) == len("negative -2")
    assert RELEASED == ["exhausted", "abandoned"]
    with pytest.raises(Failed, match="async generator ignored GeneratorExit"):
        simulate(leaves_a_stubborn_generator, mode=mode)
