"""Nothing is lost by a cancellation after a failure, the use of a skipped step, or a rescue after a reaction."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from littlehorse.client import Conflict, TimedOut
from littlehorse.testing import Server, async_until
from tests.conformance.shop import SECONDS, fails_with, serving
from tests.conformance.test_failed_cleanups import LH, booked, ends_as, program

pytestmark = pytest.mark.anyio

POOL = """
async def send_all(queue) -> None:
    while True:
        effect = await queue.get()
        try:
            await do(effect)
        finally:
            queue.task_done()

@workflow
async def main(effects: list[str]) -> None:
    queue = asyncio.Queue()
    for effect in effects:
        queue.put_nowait(effect)
    workers = [asyncio.create_task(send_all(queue)) for _ in range(2)]
    await queue.join()
    for worker in workers:
        worker.cancel()
"""


@pytest.mark.parametrize("effects", [["bank"], ["bank", "a", "b", "c"]], ids=["last", "first"])
async def test_cancelling_a_pool_does_not_hide_its_failure(
    lh_server: Server, effects: list[str], tmp_path: Path
) -> None:
    """03/E-7501"""
    async with serving(lh_server, POOL, tmp_path) as shop:
        run = await shop.start(effects)
        await fails_with(run, "the bank is down")
        await shop.rescue(run, force=len(effects) > 1)
        assert sorted(shop.ledger) == sorted(effects)


SKIPPING = """
@workflow
async def main() -> str:
    receipt = await do("bank")
    BETWEEN
    return await do(USE)
"""


@pytest.mark.parametrize("use", ["receipt", "receipt.casefold()"])
@pytest.mark.parametrize("is_supplied", [False, True], ids=["retry", "result"])
async def test_a_skipped_step_can_still_get_a_result(
    lh_server: Server, use: str, is_supplied: bool, tmp_path: Path
) -> None:
    """03/E-7505"""
    async with serving(lh_server, SKIPPING.replace("BETWEEN", "").replace("USE", use), tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.rescue(skip="origin")
        await fails_with(run, "receipt")
        await (shop.rescue(run, result="r-17") if is_supplied else shop.rescue(run))
        assert shop.ledger == (["r-17"] if is_supplied else ["bank", "bank"])


async def test_a_later_use_of_a_skipped_step_needs_a_correction(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7505"""
    source = SKIPPING.replace("BETWEEN", 'await do("pack")').replace("USE", "receipt")
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.rescue(skip="origin")
        await fails_with(run, "receipt")
        with pytest.raises(Conflict, match="after a skip, correct the variable"):
            await run.rescue(result="r-17")
        await run.set_variable("receipt", "r-17")
        await shop.rescue(run)
        assert shop.ledger == ["pack", "r-17"]


@pytest.mark.parametrize("failure", ['await do("bank")', "int(text)"], ids=["step", "code"])
async def test_a_run_names_the_failed_handler_for_which_it_waits(
    lh_server: Server, failure: str, tmp_path: Path
) -> None:
    """03/E-7504"""
    source = f"""
@workflow
async def main() -> None:
    @on("note")
    async def note(text: str) -> None:
        {failure}
    await receive("closed", bool)
    await finish_handlers()
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await run.send_event("note", "x")
        await run.send_event("closed", True)

        async def is_explained() -> bool:
            return "--dismiss" in await run.explain()

        await async_until(is_explained, "the remedy is named")
        with pytest.raises(TimedOut, match=r"handler of the event note has failed.*--dismiss"):
            await run.wait(0.01)
        await shop.rescue(run, dismiss=True)


CLEANUPS = {
    "parent": 'try: await stay()\n    finally: await do("free flight")',
    "stack": """async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(do, "free flight")
        stack.push_async_callback(do, "free hotel")
        await do("reserve hotel")
        await forever()""",
}


@pytest.mark.parametrize("body", CLEANUPS.values(), ids=CLEANUPS)
async def test_a_cleanup_that_has_gone_on_is_rescued_with_force(lh_server: Server, body: str, tmp_path: Path) -> None:
    """03/E-8002: no advice names the rerun that this rule forbids."""
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        shop.module.DOWN.clear()
        with pytest.raises(Conflict, match="force the rescue") as refused:
            await run.rescue()
        shown = await asyncio.to_thread(subprocess.check_output, [LH, "runs", "describe", run.id], text=True)
        assert "rerun" not in f"{refused.value}{shown}"
        assert f"lh runs cancel {run.id} --force" in shown
        await run.rescue(force=True)
        await ends_as(run, "cancelled")
        assert shop.ledger == ["reserve hotel", "free flight", "free hotel"]


async def test_the_rescue_of_a_business_exception_suggests_a_rerun(lh_server: Server, tmp_path: Path) -> None:
    """03/E-730"""
    async with serving(lh_server, program('await refuse("bank")'), tmp_path) as shop:
        run = await shop.start()
        assert await run.wait(SECONDS) == "EXCEPTION"
        with pytest.raises(Conflict, match=r"business exception.*Start a rerun"):
            await run.rescue()
