"""Compiled workflows with the operations on runs, at their limits, and with generated numbers."""

import math
import random
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import AsyncClient, ClientError, MaskedValue, RunFailed
from littlehorse.durable import deploy
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.durable.compiler.shop import CALLS
from tests.durable.compiler.sources import main_with, module_of

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

SECONDS = 120


@asynccontextmanager
async def serving(workflow: Any) -> AsyncIterator[AsyncClient]:
    deploy(workflow)
    async with Workers([workflow]), AsyncClient() as client:
        yield client


async def result_of(workflow: Any, *arguments: Any) -> Any:
    async with serving(workflow) as client:
        return await (await client.start(workflow, *arguments)).result(timeout=SECONDS)


async def test_arithmetic_and_the_text_of_numbers_are_those_of_cpython(tmp_path: Path) -> None:
    """01/FUN-1"""
    draw = random.Random(7)
    floats = [struct.unpack("d", draw.randbytes(8))[0] for _ in range(60)]
    numbers = [0.0, -0.0, 0.1, 2**-25, 1e15, 1e16, 1e-4, 1e-5, 5e-324, 2.0**63, 2.0**53, 2**53 + 1, True, -1, 1 - 2**62]
    numbers += [each for each in floats if math.isfinite(each)] + [round(draw.uniform(-9, 9), 1) for _ in range(30)]
    numbers += [draw.choice((1, -1)) * draw.getrandbits(draw.randint(1, 62)) for _ in range(90)]
    pairs = [(draw.choice(numbers), draw.choice(numbers)) for _ in range(600)]
    pairs += [(a, b) for a in numbers[:15] for b in numbers[:15]]
    body = """
        return [
            f"{p.a} {p.a + p.b} {p.a - p.b} {p.a * 1.5} {p.a / p.b} {p.a // p.b} {p.a % p.b} {-p.a} {abs(p.a)} "
            f"{p.a == p.b} {p.a < p.b} {p.a >= p.b} {min(p.a, p.b)} {float(p.a)}"
            for p in pairs
        ]
    """
    pair = "class Pair(NamedTuple):\n    a: bool | float\n    b: bool | float\n"
    module = module_of(pair + main_with(body, "pairs: list[Pair]"), tmp_path)
    given = [module.Pair(a, b) for a, b in pairs if b]
    assert await result_of(module.main, given) == await module.main(given)


@pytest.mark.parametrize("expression", ["n + 1", "n**2", "-(-n - 1)"])
async def test_an_integer_that_leaves_64_bits_is_computed_by_a_worker(expression: str, tmp_path: Path) -> None:
    """01/FUN-4"""
    body = f"try:\n    return {expression}\nexcept Exception:\n    return 0"
    workflow = module_of(main_with(body, "n: int", "int"), tmp_path).main
    assert await result_of(workflow, 2**63 - 1) == eval(expression, {"n": 2**63 - 1})


@pytest.mark.slow
async def test_a_long_loop_ends(tmp_path: Path) -> None:
    body = "total = 0\nfor i in range(n):\n    if i % 3:\n        total += i\nreturn total"
    workflow = module_of(main_with(body, "n: int", "int"), tmp_path).main
    assert await result_of(workflow, 100_000) == await workflow(100_000)


async def test_the_time_and_random_values_are_recorded(tmp_path: Path, lh_server: Server) -> None:
    body = "key = uuid.uuid4()\nreturn datetime.now(UTC), key == key, key == uuid.uuid4(), random.randint(3, 3)"
    before = lh_server.now()
    moment, *others = await result_of(module_of(main_with(body, "", "tuple[datetime, bool, bool, int]"), tmp_path).main)
    assert before <= moment <= lh_server.now()
    assert others == [True, False, 3]


async def test_a_step_masks_what_it_computes_from_a_masked_value(tmp_path: Path) -> None:
    source = main_with("return card.upper()", "card: str", "str").replace("@workflow", "@workflow(masked='card')")
    with pytest.raises(MaskedValue):
        await result_of(module_of(source, tmp_path).main, "secret")


async def test_a_rescue_is_refused_after_finally_has_run_a_task(tmp_path: Path) -> None:
    """03/E-1112"""
    body = "try:\n    return await check(4)\nfinally:\n    await log('rescue', 'cleanup')"
    workflow = module_of(main_with(body, "", "int"), tmp_path).main
    async with serving(workflow) as client:
        run = await client.start(workflow)
        with pytest.raises(RunFailed, match="four"):
            await run.result(timeout=SECONDS)
        with pytest.raises(ClientError, match="rerun"):
            await run.rescue()
    assert CALLS.pop("rescue") == ["cleanup"]


async def test_a_cancelled_run_executes_finally_and_no_except_exception(tmp_path: Path) -> None:
    body = """
        try:
            await check(1)
        except Exception:
            await log("cancel", "except")
        finally:
            await log("cancel", "finally")
    """
    workflow = module_of(main_with(body, "", "None"), tmp_path).main
    deploy(workflow)
    async with AsyncClient() as client:
        run = await client.start(workflow)
        await run.cancel()
        async with Workers([workflow]):
            with pytest.raises(RunFailed, match="cancelled"):
                await run.result(timeout=SECONDS)
    assert CALLS.pop("cancel") == ["finally"]
