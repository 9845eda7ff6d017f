"""A rescued run does what a fresh run of the fixed code does. `LH_BUG_SEEDS=0:400` tries further programs."""

import asyncio
import os
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from littlehorse._operations.rescue.execution import preview_rescue
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.client import AsyncRun, Conflict
from tests.durable.changes.company import Company, result_of
from tests.durable.planted.programs import INPUTS, LEDGER, SECRET, PlantedBug, check_effects, generate
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

SEEDS = range(*map(int, os.environ.get("LH_BUG_SEEDS", "0:4").split(":")))


async def start(company: Company, program: PlantedBug, name: str, seed: int, bonus: int = 0) -> AsyncRun[Any]:
    run = await company.start(run=name, seed=seed, bonus=bonus, secret=SECRET)
    for number in range(seed, seed + 3) if program.has_handler else ():
        await company.post(run, "number", number)
    return run


async def needs_rescue(company: Company, run: AsyncRun[Any]) -> bool:
    """Waits until a run has ended, or all its remaining handlers have failed."""
    async with asyncio.timeout(DEADLINE_SECONDS):
        while (status := await run.status()) == "RUNNING":
            history = await company.read(fetch_history, run.wf_run_id)
            if history.failed_handlers and len(history.failed_handlers) == len(history.unfinished_events):
                return True
            await asyncio.sleep(0.1)
    return status != "COMPLETED"


async def check_rescue(company: Company, program: PlantedBug, run: AsyncRun[Any], seed: int) -> str:
    """Rescues a run, compares it with a fresh one, and says whether that has taken force."""
    bonus = 4 if program.takes_correction and seed % 2 else 0
    if bonus:
        await run.set_variable("bonus", bonus)
    if seed == 2:
        assert SECRET not in str(await company.read(partial(preview_rescue, force=True), run.wf_run_id))
    refusal = ""
    try:
        await run.rescue(migrate=True)
    except Conflict as conflict:
        refusal = str(conflict)
        assert SECRET not in refusal
        await run.rescue(migrate=True, force=True)
    fresh = await start(company, program, f"fresh{seed}", seed, 0 if program.ignores_correction else bonus)
    assert await result_of(run) == await result_of(fresh), refusal
    return check_effects(program, seed, refusal)


@pytest.mark.parametrize("seed", SEEDS)
async def test_a_rescued_run_does_what_a_fresh_run_does(
    company: Company, seed: int, record_property: Callable[[str, object], None]
) -> None:
    """03/E-3003, E-3004, E-3005"""
    LEDGER.clear()
    program = generate(seed)
    company.program = program.source(is_fixed=False)
    async with await company.release():
        runs = {number: await start(company, program, f"rescued{number}", number) for number in INPUTS}
        failed = {number: run for number, run in runs.items() if await needs_rescue(company, run)}
    assert failed
    company.program = program.source(is_fixed=True)
    async with await company.release():
        for verdict in await asyncio.gather(*(check_rescue(company, program, failed[it], it) for it in failed)):
            record_property("verdict", verdict)
