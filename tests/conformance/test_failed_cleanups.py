"""A cleanup fails like any other code: the run waits for a rescue, and then ends as cancelled."""

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse.client import AsyncClient, AsyncRun, Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import ERROR, SearchWfRunRequest
from littlehorse.testing import Server, World, async_until
from tests.conformance.shop import HOUR, PROGRAM, SECONDS, Shop, exists, fails_with, serving
from tests.durable.values.modules import module_of

pytestmark = pytest.mark.anyio

LH = str(Path(sys.executable).with_name("lh"))

HOTEL = """
import contextlib
from littlehorse.durable import Limit, external_task, shielded

DOWN.add("free hotel")

@task
async def refuse(effect: str) -> str:
    if effect in DOWN:
        raise LHTaskException("locked", f"the {effect} is down")
    return book(effect)

async def forever() -> None:
    await receive("never", bool)

async def hotel() -> None:
    await do("reserve hotel")
    try:
        await forever()
    finally:
        await do("free hotel")

async def refused_hotel() -> None:
    await do("reserve hotel")
    try:
        await forever()
    finally:
        await refuse("free hotel")

@workflow
async def stay() -> None:
    await hotel()

@workflow
async def trip() -> None:
    await stay()
"""

PLACES = {
    "finally": "await hotel()",
    "business exception": "await refused_hotel()",
    "child": "await stay()",
    "grandchild": "await trip()",
    "gather": "await asyncio.gather(forever(), hotel())",
    "gather that returns exceptions": "await asyncio.gather(forever(), hotel(), return_exceptions=True)",
    "each": "await each([forever(), hotel()], at_once=2)",
    "group": "async with asyncio.TaskGroup() as group: group.create_task(hotel())",
    "background": "branch = asyncio.create_task(hotel()); await forever()",
    "child in the background": "branch = asyncio.create_task(stay()); await forever()",
}
of_each_place = pytest.mark.parametrize("place", PLACES.values(), ids=PLACES)


def program(body: str, options: str = "") -> str:
    return f"{HOTEL}\n@workflow({options})\nasync def main() -> None:\n    {body}\n"


async def booked(shop: Shop, **options: Any) -> AsyncRun[Any]:
    """Starts a run, and returns it when the hotel is reserved."""
    run = await shop.start(**options)
    await shop.has_reserved("hotel")
    return run


async def ends_as(run: AsyncRun[Any], name: str) -> None:
    with pytest.raises(RunFailed) as ended:
        await run.result(timeout=SECONDS)
    assert (ended.value.status, ended.value.name) == ("EXCEPTION", name)


@of_each_place
async def test_a_rescue_finishes_the_cleanup(lh_server: Server, place: str, tmp_path: Path) -> None:
    """03/E-8000, 03/E-8001, 03/E-8002, 03/E-8003, 03/E-8005"""
    async with serving(lh_server, program(place), tmp_path) as shop:
        run = await booked(shop)
        await run.cancel("no longer wanted")
        await fails_with(run, "the free hotel is down|The cleanup has raised")
        with pytest.raises(Conflict, match="its cleanup has failed"):
            await run.cancel()
        shop.module.DOWN.clear()
        await run.rescue()
        await ends_as(run, "cancelled")
        assert "no longer wanted" in await run.explain()
        assert shop.ledger == ["reserve hotel", "free hotel"]


@of_each_place
def test_a_world_does_the_same(place: str, tmp_path: Path) -> None:
    """03/E-8000, 03/E-8002"""
    module = module_of(PROGRAM + program(place), tmp_path)
    with World() as world:
        world.allow(module.do, module.refuse)
        run = world.start(module.main)
        run.cancel()
        assert (run.wait(), run.is_cancelled) == ("ERROR", False)
        with pytest.raises(Conflict, match="its cleanup has failed"):
            run.cancel()
        module.DOWN.clear()
        run.rescue()
        assert (run.wait(), run.is_cancelled) == ("EXCEPTION", True)
    assert module.LEDGER == ["reserve hotel", "free hotel"]


def failed_steps() -> list[str]:
    with LHConfig() as config:
        call = calls_on(config.channel(), SECONDS)
        call(RPC.SearchWfRun, SearchWfRunRequest(status=ERROR))  # flushes, so that the counts are exact
        return [cause.step for cause in call(RPC.CountWfRuns, CountWfRunsRequest(by_cause=True)).failures]


@pytest.mark.parametrize("decision", ["rescue", "skip", "force"])
@pytest.mark.parametrize("end", ["cancel", "delete", "replace"])
async def test_only_a_decision_ends_the_run(lh_server: Server, end: str, decision: str, tmp_path: Path) -> None:
    """03/E-8002, 03/E-8004"""
    async with serving(lh_server, program("await hotel()", "retention=3600"), tmp_path) as shop:
        run = await booked(shop, key="ada")
        successor = None
        if end == "replace":
            successor = await shop.start(key="ada", if_open="replace")
        elif end == "delete":
            with pytest.raises(Conflict, match="its cleanup has failed"):
                await run.delete()
        else:
            await run.cancel()
        await fails_with(run, "the free hotel is down")
        await lh_server.async_skip(3 * HOUR)
        assert await asyncio.to_thread(failed_steps) == ["do"]
        assert successor is None or await successor.status() == "STARTING"
        assert "it was cancelled, but its cleanup failed at" in await run.explain()
        shop.module.DOWN.clear()
        await (run.cancel(force=True) if decision == "force" else run.rescue(skip=decision == "skip"))
        if end == "delete":

            async def is_gone() -> bool:
                return not await exists(run)

            await async_until(is_gone, "the run is deleted")
        else:
            await ends_as(run, "replaced" if successor else "cancelled")
        expected = ["reserve hotel", "free hotel"] if decision == "rescue" else ["reserve hotel"]
        if successor is not None:
            await async_until(lambda: successor.waits_for("never"), "the successor runs")
            expected.append("reserve hotel")
        assert shop.ledger == expected


@pytest.mark.parametrize("does", ["cancel", "delete"])
async def test_a_repair_reports_a_failed_cleanup(lh_server: Server, does: str, tmp_path: Path) -> None:
    """03/E-8000: the repair would otherwise wait for the end of the run."""
    body = 'branch = asyncio.create_task(hotel())\n    await receive("go", bool)\n    await do("bank")'
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await async_until(lambda: run.waits_for("never"), "the hotel is held")
        await run.send_event("go", True)
        await fails_with(run, "the bank is down")
        await shop.client.count_runs("main")  # flushes, so that the repair finds the run
        command = [LH, "repairs", does, "main", "--status", "failed"]
        printed = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=SECONDS)
        assert "its cleanup has failed" in printed.stdout + printed.stderr


async def test_a_start_after_a_failed_cleanup_waits_for_it(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8004"""
    async with serving(lh_server, program("await hotel()"), tmp_path) as shop:
        run = await booked(shop, key="ada")
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        successor = await shop.start(key="ada", if_ended="start")
        shop.module.DOWN.clear()
        await run.rescue()
        await async_until(lambda: successor.waits_for("never"), "the successor runs")
        assert shop.ledger == ["reserve hotel", "free hotel", "reserve hotel"]


async def test_the_rescue_of_a_cleanup_needs_no_permit(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8002"""
    async with serving(lh_server, program("await hotel()", 'limits=Limit("one", running=1)'), tmp_path) as shop:
        run = await booked(shop)
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        other = await shop.start()
        await async_until(lambda: other.waits_for("never"), "another run has the permit")
        shop.module.DOWN.clear()
        await run.rescue()
        await ends_as(run, "cancelled")


async def test_a_child_keeps_its_failed_cleanup_after_its_parent_has_gone_on(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8003"""
    body = """branch = asyncio.create_task(stay())
    await receive("found", bool)
    branch.cancel()
    await asyncio.gather(branch, return_exceptions=True)
    await do("ship")"""
    async with serving(lh_server, program(body, "retention=3600"), tmp_path) as shop:
        run = await booked(shop)
        [child] = [child async for child in shop.client.runs("stay")]
        await run.send_event("found", True)
        await run.result(timeout=SECONDS)
        await lh_server.async_skip(3 * HOUR)
        assert (await exists(run), await child.status()) == (False, "ERROR")
        shop.module.DOWN.clear()
        await child.rescue()
        await ends_as(child, "cancelled")
        assert shop.ledger == ["reserve hotel", "ship", "free hotel"]


async def test_a_child_is_rescued_after_its_grandparent_has_gone_on(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8003"""
    source = program("with contextlib.suppress(ConnectionError): await limited()")
    source += "\n@workflow\nasync def limited() -> None:\n    await asyncio.wait_for(stay(), 60)\n"
    async with serving(lh_server, source, tmp_path) as shop:
        run = await booked(shop)
        await lh_server.async_skip(HOUR)
        await run.result(timeout=SECONDS)
        [child] = [child async for child in shop.client.runs("stay")]
        shop.module.DOWN.clear()
        await child.rescue()
        await ends_as(child, "cancelled")
        assert shop.ledger == ["reserve hotel", "free hotel"]


@pytest.mark.parametrize(("step", "status"), [("refuse", "EXCEPTION"), ("do", "ERROR")])
async def test_a_shielded_step_may_be_declined(lh_server: Server, step: str, status: str, tmp_path: Path) -> None:
    """03/E-8001: only a technical error leaves the block half done against its will."""
    body = f'with shielded():\n        await receive("go", bool)\n        await {step}("bank")'
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await shop.start()
        await async_until(lambda: run.waits_for("go"), "the block has begun")
        await run.cancel()
        await run.send_event("go", True)
        assert await run.wait(SECONDS) == status


SAGA = """await do("reserve hotel")
    try:
        STEP
    finally:
        with shielded():
            await receive("vacated", bool)
            await do("free hotel")"""


@pytest.mark.parametrize("step", ['await do("bank")', 'raise ValueError("no")', 'await refuse("bank")'])
@pytest.mark.parametrize("fails", [False, True], ids=["succeeds", "fails"])
async def test_an_error_before_the_cancellation_is_given_up(
    lh_server: Server, step: str, fails: bool, tmp_path: Path
) -> None:
    """03/E-8001: the run is in its compensation when it is cancelled, and no rescue retries the earlier step."""
    source = program(SAGA.replace("STEP", step))
    async with serving(lh_server, source, tmp_path) as shop:
        if not fails:
            shop.module.DOWN.remove("free hotel")
        run = await booked(shop)
        await async_until(lambda: run.waits_for("vacated"), "the compensation has begun")
        await run.cancel()
        await run.send_event("vacated", True)
        if fails:
            await fails_with(run, "the free hotel is down")
            shop.module.DOWN.clear()
            await run.rescue()
        await ends_as(run, "cancelled")
        assert shop.ledger == ["reserve hotel", "free hotel"]


async def test_a_failed_run_may_fail_again_in_its_cleanup(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8001, 03/E-2420"""
    body = 'branch = asyncio.create_task(hotel())\n    await receive("go", bool)\n    await do("bank")'
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await async_until(lambda: run.waits_for("never"), "the hotel is held")
        await run.send_event("go", True)
        await fails_with(run, "the bank is down")
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        shop.module.DOWN.clear()
        await run.rescue()
        await ends_as(run, "cancelled")
        assert shop.ledger == ["reserve hotel", "free hotel"]


async def test_a_forced_rescue_repeats_no_later_compensation(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8002"""
    body = 'try:\n        await hotel()\n    finally:\n        await do("free flight")'
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        shop.module.DOWN.clear()
        await run.rescue(force=True)
        await ends_as(run, "cancelled")
        assert shop.ledger == ["reserve hotel", "free flight", "free hotel"]


async def test_a_corrected_cleanup_begins_nothing_that_was_cancelled(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8002: the error is one of the cleanup's own code."""
    source = f"""{HOTEL}
@workflow
async def main(room: str = "none") -> None:
    try:
        await asyncio.gather(forever(), stay())
    finally:
        await do(f"free {{int(room)}}")
"""
    async with serving(lh_server, source, tmp_path) as shop:
        shop.module.DOWN.clear()
        run = await booked(shop)
        await run.cancel()
        await fails_with(run, "invalid literal")
        await run.set_variable("room", "7")
        await run.rescue()
        await ends_as(run, "cancelled")
        assert sorted(shop.ledger) == ["free 7", "free hotel", "reserve hotel"]


@pytest.mark.parametrize("free", ["do", "refuse"])
@pytest.mark.parametrize("is_nested", [False, True], ids=["alone", "nested"])
async def test_a_cleanup_without_a_python_worker_fails_too(
    lh_server: Server, free: str, is_nested: bool, tmp_path: Path
) -> None:
    """03/E-8000"""
    body = f"""try:
        await far_do("reserve hotel")
        await asyncio.sleep(86400)
    finally:
        await far_{free}("free hotel")"""
    if is_nested:
        body = "try:\n        " + body.replace("\n", "\n    ") + '\n    finally:\n        await far_do("free flight")'
    externals = "".join(
        f'\n@external_task(name="{name}")\nasync def far_{name}(effect: str) -> str: ...\n' for name in ("do", "refuse")
    )
    source = program(body).replace("\n@workflow()\nasync def main", f"{externals}\n@workflow()\nasync def main")
    module = module_of(PROGRAM + source, tmp_path)
    assert module.main.compile().is_standalone
    async with lh_server.workers(module.do, module.refuse), lh_server.workers(module.main), AsyncClient() as client:
        shop = Shop(module, client, lh_server)
        run = await booked(shop)
        await run.cancel()
        await fails_with(run, "the free hotel is down")
        module.DOWN.clear()
        await (run.cancel(force=True) if is_nested else run.rescue())
        await ends_as(run, "cancelled")
        assert shop.ledger == ["reserve hotel", "free flight" if is_nested else "free hotel"]


@pytest.mark.parametrize("waits", ["asyncio.gather(forever(), hotel())", "each([forever(), hotel()], at_once=2)"])
async def test_a_timeout_does_not_hide_a_failed_cleanup(lh_server: Server, waits: str, tmp_path: Path) -> None:
    """03/E-8005"""
    body = f"""with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(60):
            await {waits}
    await receive("closed", bool)"""
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await lh_server.async_skip(HOUR)
        await run.send_event("closed", True)
        await fails_with(run, "the free hotel is down")


async def test_a_business_exception_does_not_hide_a_failed_cleanup(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8005"""
    body = 'branch = asyncio.create_task(hotel())\n    await receive("go", bool)\n    await refuse("list")'
    async with serving(lh_server, program(body), tmp_path) as shop:
        run = await booked(shop)
        await run.send_event("go", True)
        await fails_with(run, "the free hotel is down")
        shop.module.DOWN.remove("free hotel")
        await run.rescue()
        await ends_as(run, "locked")
        assert shop.ledger == ["reserve hotel", "free hotel"]


async def test_catching_the_failure_of_a_gather_gives_up_its_later_ones(lh_server: Server, tmp_path: Path) -> None:
    """03/E-8005"""
    body = """with contextlib.suppress(ConnectionError):
        await asyncio.gather(branch := asyncio.create_task(do("bank")), later(branch))
    await receive("closed", bool)"""
    source = (
        program(body) + '\nasync def later(first) -> None:\n    await asyncio.wait([first])\n    await do("list")\n'
    )
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await lh_server.async_skip(HOUR)
        await run.send_event("closed", True)
        await run.result(timeout=SECONDS)
