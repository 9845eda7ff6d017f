"""Each attempt has its own decimal context."""

import asyncio
import decimal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from littlehorse.model import ScheduledTask, TaskDef
from littlehorse.worker import LHTask
from littlehorse.worker.calling.pool_process import _run


def estimate() -> int:
    before, decimal.getcontext().prec = decimal.getcontext().prec, 2
    return before


async def estimate_in_loop() -> int:
    return estimate()


@pytest.mark.parametrize("function", [estimate, estimate_in_loop])
def test_a_changed_precision_reaches_no_other_attempt(function: Callable[[], Any]) -> None:
    async def twice(task: LHTask) -> list[int]:
        with ThreadPoolExecutor(1) as threads:
            return [await asyncio.create_task(task.call([], lambda: threads)) for _ in range(2)]

    with decimal.localcontext(prec=9) as context:
        assert (asyncio.run(twice(LHTask(function, TaskDef()))), context.prec) == ([9, 9], 9)


def test_nor_the_next_task_of_a_process() -> None:
    async def twice() -> list[int]:  # in an asyncio task, which keeps its context variables to itself
        return [_run(estimate, ScheduledTask(), {}, None, None) for _ in range(2)]

    with decimal.localcontext(prec=9):
        assert asyncio.run(twice()) == [9, 9]
