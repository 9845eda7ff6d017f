"""Every way to end a run cleans up."""

from pathlib import Path

import pytest

from littlehorse.testing import Server, async_until
from tests.conformance.shop import HOUR, SECONDS, exists, fails_with, serving

pytestmark = pytest.mark.anyio

HOLDERS = """
async def hold(name: str, fails: bool) -> None:
    is_held = asyncio.Event()

    async def wait():
        is_held.set()
        await receive("never", bool)

    async def check():
        await is_held.wait()
        if fails:
            await do("bank")

    await asyncio.gather(held(name, wait()), check())

@workflow
async def holder(name: str, fails: bool) -> None:
    await hold(name, fails)

@workflow
async def main(name: str, fails: bool, in_child: bool) -> None:
    if in_child:
        await holder(name, fails)
    else:
        await hold(name, fails)
"""


@pytest.mark.parametrize("in_child", [False, True], ids=["workflow", "child"])
@pytest.mark.parametrize("fails", [False, True], ids=["open", "failed"])
@pytest.mark.parametrize("end", ["cancel", "replace", "delete", "forced cancel", "forced delete"])
async def test_every_end_cleans_up(lh_server: Server, end: str, fails: bool, in_child: bool, tmp_path: Path) -> None:
    """03/E-7510, 03/E-7511, 03/E-7512"""
    async with serving(lh_server, HOLDERS, tmp_path) as shop:
        run = await shop.start("1A", fails, in_child, key="ada")
        await shop.has_reserved("1A")
        if fails:
            await fails_with(run, "the bank is down")
        is_forced = end.startswith("forced")
        expected = ["reserve 1A"] if is_forced else ["reserve 1A", "free 1A"]
        if end == "replace":
            await shop.start("2B", False, in_child, key="ada", if_open="replace", if_ended="start")
            await shop.has_reserved("2B")
            expected.append("reserve 2B")
        elif end.endswith("delete"):
            await run.delete(force=is_forced)
            assert not await exists(run)
        else:
            await run.cancel(force=is_forced)
            assert await run.wait(SECONDS) == "EXCEPTION"
        await lh_server.async_skip(HOUR)
        assert shop.ledger == expected
        children = [await child.status() async for child in shop.client.runs("holder")]
        assert children.count("EXCEPTION") == in_child


NESTED = """
may_free = threading.Event()

@task
def free() -> None:
    book("freeing")
    may_free.wait(60)
    book("free")

async def hold() -> None:
    try:
        await receive("never", bool)
    finally:
        await free()

@workflow
async def level(depth: int) -> None:
    if depth:
        return await level(depth - 1)
    await asyncio.gather(hold(), do("bank"))

@workflow
async def main(depth: int) -> None:
    await (level(depth) if depth >= 0 else do("successor"))
"""


@pytest.mark.parametrize("free_fails", [False, True])
@pytest.mark.parametrize("depth", [0, 2])
async def test_a_successor_waits_for_the_cleanup_of_all_descendants(
    lh_server: Server, depth: int, free_fails: bool, tmp_path: Path
) -> None:
    """03/E-7511, 03/E-8004: the failed runs above have no cleanup of their own, so they end at once."""
    async with serving(lh_server, NESTED, tmp_path) as shop:
        shop.module.DOWN.update(["free"] * free_fails)
        await fails_with(await shop.start(depth, key="ada"), "the bank is down")
        successor = await shop.start(-1, key="ada", if_open="replace", if_ended="start")
        await shop.has_done("freeing")
        status = await successor.status()
        shop.module.may_free.set()
        assert status == "STARTING"
        if free_fails:
            await lh_server.async_skip(HOUR)
            assert await successor.status() == "STARTING"
            [failed] = [run async for run in shop.client.runs("level") if await run.status() == "ERROR"]
            shop.module.DOWN.clear()
            await failed.rescue()
        await successor.result(timeout=SECONDS)
        assert shop.ledger[-2:] == ["free", "successor"]


FAULTS = {
    "argument": "await do(threading.Lock())",
    "option": 'await do.with_options(retries=len(SEATS) - 2)("ship")',
    "variable": 'lock = threading.Lock(); await do("ship"); lock.locked()',
    "forgotten call": 'calls = {"first": do("ship")}; del calls; await receive("never", bool)',
    "branch": 'await asyncio.gather(do(threading.Lock()), receive("never", bool))',
    "branch that nothing awaits": "await asyncio.wait([asyncio.create_task(do(threading.Lock()))])",
    "constant": 'seats = SEATS; seats.append("1A"); await receive("never", bool)',
}
CLEANUPS = {
    "finally": 'try:\n        await fail()\n    finally:\n        await do("free")',
    "except": 'try:\n        await fail()\n    except asyncio.CancelledError:\n        await do("free")',
}


@pytest.mark.parametrize("cleanup", CLEANUPS.values(), ids=CLEANUPS)
@pytest.mark.parametrize("fault", FAULTS)
async def test_a_run_cleans_up_after_an_error_that_no_code_can_catch(
    lh_server: Server, fault: str, cleanup: str, tmp_path: Path
) -> None:
    """03/E-7513"""
    source = f"""
SEATS = ["9Z"]

async def fail() -> None:
    {FAULTS[fault]}

@workflow
async def main() -> None:
    await do("reserve")
    {cleanup}
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        assert await run.wait(SECONDS) == "ERROR"
        assert shop.ledger == ["reserve"]
        await run.cancel()
        assert await run.wait(SECONDS) == "EXCEPTION"
        is_reached = "finally" in cleanup or fault != "branch that nothing awaits"
        assert shop.ledger == (["reserve", "free"] if is_reached else ["reserve"])


@pytest.mark.parametrize(("call", "limit"), [("hang()", None), ("hang()", 30), ("hang_in_child()", None)])
async def test_no_code_follows_a_function_that_hangs(
    lh_server: Server, call: str, limit: int | None, tmp_path: Path
) -> None:
    """04/E-7032, 03/E-7513: a person may still cancel the run."""
    source = f"""
MAY_RETURN = threading.Event()

@task(retries=3, timeout=120)
def hang() -> None:
    book("begin")
    MAY_RETURN.wait({SECONDS})

@workflow
async def hang_in_child() -> None:
    await hang()

@workflow
async def main() -> None:
    try:
        async with asyncio.timeout({limit}):
            await {call}
    except Exception:
        await do("compensate")
    finally:
        await do("free")
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await shop.has_done("begin")
        try:
            await lh_server.async_skip(seconds=40, patience=0.5)
            await lh_server.async_skip(seconds=700, patience=0.01)
            await fails_with(run, "still running")
            assert shop.ledger == ["begin"]
        finally:
            shop.module.MAY_RETURN.set()
        await run.cancel()
        assert await run.wait(SECONDS) == "EXCEPTION"
        assert shop.ledger == ["begin", "free"]


async def test_a_cleanup_that_cannot_run_says_so(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7513"""
    source = """
@workflow
async def main() -> None:
    try:
        await receive("never", bool)
    finally:
        await asyncio.gather(do(threading.Lock()))
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await async_until(lambda: run.waits_for("never"), "the run waits")
        await run.cancel()
        await fails_with(run, "lock")


@pytest.mark.parametrize("kind", ["job", "agent"])
@pytest.mark.parametrize("end", ["cancel", "replace", "delete"])
async def test_every_end_cleans_up_inside_a_task(lh_server: Server, kind: str, end: str, tmp_path: Path) -> None:
    """03/E-7510, 03/E-7511, 03/E-7512: the code of a job or an agent runs in a task."""
    source = """
async def occupy(name: str) -> str:
    book(f"reserve {name}")
    try:
        await asyncio.Event().wait()
    finally:
        book(f"free {name}")

async def converse(loop, prompt: str) -> str:
    return await loop.tool("occupy", {}, partial(occupy, prompt))

"""
    source += {"job": "main = task(occupy)", "agent": 'main = DurableLoop(converse, name="main")'}[kind]
    async with serving(lh_server, source, tmp_path) as shop:
        starter = shop.client.task if kind == "job" else shop.client.workflow
        run = await starter(shop.module.main, key="ada")("1A")
        await shop.has_reserved("1A")
        if end == "replace":
            successor = await starter(shop.module.main, key="ada", if_open="replace")("2B")
            await shop.has_reserved("2B")
            assert shop.ledger == ["reserve 1A", "free 1A", "reserve 2B"]
            await successor.cancel()
        else:
            await (run.delete() if end == "delete" else run.cancel())
        await shop.has_done("free 2B" if end == "replace" else "free 1A")


async def test_a_replacement_waits_for_all_earlier_runs(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7511"""
    source = """
@workflow
async def main(name: str) -> None:
    await do(f"reserve {name}")
    try:
        await receive("never", bool)
    finally:
        await receive("vacated", bool)
        await do(f"free {name}")
"""
    async with serving(lh_server, source, tmp_path) as shop:
        first = await shop.start("1A", key="ada")
        await async_until(lambda: first.waits_for("never"), "the seat is held")
        await shop.start("2B", key="ada", if_open="replace")
        third = await shop.start("3C", key="ada", if_open="replace")
        await lh_server.async_skip(HOUR)
        assert await third.status() == "STARTING"
        assert "has cleaned up" in await third.explain()
        await first.send_event("vacated", True)
        await shop.has_done("reserve 3C")
        assert shop.ledger == ["reserve 1A", "free 1A", "reserve 3C"]
