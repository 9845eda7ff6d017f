"""A run does not complete while a branch has work left, and a rescue lets the branch finish."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from littlehorse.testing import Server
from tests.conformance.shop import fails_with, serving
from tests.conformance.test_failed_cleanups import LH

pytestmark = pytest.mark.anyio

POOL = """
async def work(queue) -> None:
    while True:
        effect = await queue.get()
        await do(effect)
        await receive("cleared", bool, key=effect)
        await do(f"ship {effect}")
        queue.task_done()

@workflow
async def pool(effects: list[str]) -> str:
    queue = asyncio.Queue()
    for effect in effects:
        queue.put_nowait(effect)
    workers = [asyncio.create_task(work(queue)) for _ in range(2)]
    return "done"

@workflow
async def parent(effects: list[str]) -> str:
    return await pool(effects)
"""


@pytest.mark.parametrize("main", ["pool", "parent"])
async def test_a_rescue_finishes_the_items_that_a_return_would_lose(
    lh_server: Server, main: str, tmp_path: Path
) -> None:
    """03/E-7508"""
    async with serving(lh_server, f"{POOL}\nmain = {main}", tmp_path) as shop:
        run = await shop.start(["a", "b", "c"])
        await fails_with(run, r"queue\.join")
        assert sorted(shop.ledger) == ["a", "b"]
        for effect in "abc":
            await shop.client.send_event("cleared", effect, True)
        assert await shop.rescue(run) == "done"
        assert sorted(shop.ledger) == ["a", "b", "c", "ship a", "ship b", "ship c"]


async def test_a_cancellation_gives_these_items_up(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7508, 03/E-7510"""
    async with serving(lh_server, f"{POOL}\nmain = pool", tmp_path) as shop:
        run = await shop.start(["a", "b", "c"])
        await fails_with(run, r"queue\.join")
        await run.cancel()
        assert await run.wait(60) == "EXCEPTION"
        assert sorted(shop.ledger) == ["a", "b"]


async def test_the_failure_of_a_worker_comes_before_the_work_that_it_has_left(
    lh_server: Server, tmp_path: Path
) -> None:
    """03/E-7508, 03/E-7502"""
    race = '[workers[0], asyncio.create_task(receive("close", bool))], return_when=asyncio.FIRST_COMPLETED'
    source = POOL.replace('return "done"', f"await asyncio.wait({race})\n    return str(len(workers))")
    async with serving(lh_server, f"{source}\nmain = pool", tmp_path) as shop:
        run = await shop.start(["bank", "a"])
        await fails_with(run, "the bank is down")
        for effect in ("bank", "a"):
            await shop.client.send_event("cleared", effect, True)
        await run.send_event("close", True)
        assert await shop.rescue(run, force=True) == "2"
        assert sorted(shop.ledger) == ["a", "bank", "ship a", "ship bank"]


FOLLOW_UP = """
async def ship(wait) -> None:
    if await wait:
        await do("ship")

@workflow
async def order() -> str:
    branch = asyncio.create_task(ship(WAIT))
    await asyncio.sleep(0)
    return "done"

@workflow
async def parent() -> str:
    try:
        return await order()
    except Exception:
        return "caught"
"""


async def described(run_id: str) -> str:
    return await asyncio.to_thread(subprocess.check_output, [LH, "runs", "describe", run_id], text=True)


@pytest.mark.parametrize("main", ["order", "parent"])
async def test_an_operator_learns_that_a_plain_rescue_lets_a_branch_finish(
    lh_server: Server, main: str, tmp_path: Path
) -> None:
    """03/E-7508"""
    source = FOLLOW_UP.replace("WAIT", 'receive("paid", bool, key="a")')
    async with serving(lh_server, f"{source}\nmain = {main}", tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the branch ship .* waits before a step")
        shown = await described(run.id)
        assert f"To let the branch finish: lh runs rescue {run.id}\n" in shown
        assert "--migrate" not in shown
        assert "VAR_SUB_ERROR" not in shown
        await shop.client.send_event("paid", "a", True)
        assert await shop.rescue(run) == "done"
        assert shop.ledger == ["ship"]


async def test_an_operator_learns_that_a_branch_which_nothing_wakes_needs_new_code(
    lh_server: Server, tmp_path: Path
) -> None:
    """03/E-7508"""
    async with serving(lh_server, f"{FOLLOW_UP.replace('WAIT', 'asyncio.Future()')}\nmain = order", tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "waits before a step")
        assert f"After you have fixed the cause: lh runs rescue {run.id} --migrate" in await described(run.id)
