"""A failure that `each` keeps from the workflow reaches it later, however the outcomes are batched."""

import asyncio
import itertools
import random

import pytest

from littlehorse.durable import each, task, workflow
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode

CALLS: list[tuple[int, int]] = []


@task
async def work(item: int, step: int, fails: bool) -> None:
    CALLS.append((item, step))
    if fails:
        raise ConnectionError(f"item {item}")


@workflow
async def pool(items: list[list[bool]], at_once: int, is_caught: bool, has_timer: bool) -> str:
    async def process(item: int) -> None:
        for step, fails in enumerate(items[item]):
            await work(item, step, fails)

    try:
        async with asyncio.timeout(10**6 if has_timer else None):
            await each((process(item) for item in range(len(items))), at_once=at_once)
    except ConnectionError as error:
        if not is_caught:
            raise
        return str(error)
    return "no failure"


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED])
def test_the_calls_that_have_begun_end_and_then_one_failure_is_raised(mode: Mode) -> None:
    """03/E-1151"""
    for seed in range(60):
        draw = random.Random(seed)
        items = [[False] * draw.randint(0, 2) + [draw.random() < 0.4] for _ in range(draw.randint(2, 6))]
        items[draw.randrange(len(items))][-1] = True
        CALLS.clear()
        try:
            text = simulate(pool, items, draw.randint(2, 4), seed % 2 == 0, seed % 3 == 0, seed=seed, mode=mode)
        except Failed as failed:
            text = failed.failure["text"]
        begun = range(1 + max(item for item, _ in CALLS))
        assert text in [f"item {item}" for item in begun if items[item][-1]], seed
        assert sorted(CALLS) == [*itertools.chain(*([(it, n) for n in range(len(items[it]))] for it in begun))], seed
