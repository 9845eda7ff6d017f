"""Lowered coroutines and generators have the names and the errors of CPython's."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from littlehorse.durable import task, workflow
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode


@task
async def price() -> int:
    return 7


class Basket:
    async def total(self) -> int:
        return await price()

    def lines(self) -> Iterator[int]:
        yield 1

    async def prices(self) -> AsyncIterator[int]:
        yield await price()


@workflow
async def describing() -> str:
    calls: list[Any] = [Basket().total(), Basket().lines(), Basket().prices()]
    await price()
    texts = []
    for call in calls:
        texts += [call.__name__, call.__qualname__, type(call).__name__]
        try:
            texts.append(call.amount)
        except AttributeError as error:
            texts.append(str(error))
    await calls[0]
    return "\n".join(texts)


@pytest.mark.parametrize("mode", Mode)
def test_a_call_describes_itself_as_in_cpython(mode: Mode) -> None:
    assert simulate(describing, mode=mode) == asyncio.run(describing())
