"""No failure and no call is lost without an error, in workflows, children, jobs and agents."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse.client import AsyncRun, Conflict
from littlehorse.config import LHConfig
from littlehorse.testing import Server, async_until
from tests.conformance.shop import CALLS, HOUR, SECONDS, fails_with, serving

pytestmark = pytest.mark.anyio

of_each_callee = pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)


@of_each_callee
async def test_a_rescue_continues_after_an_unread_failure(lh_server: Server, call: str, tmp_path: Path) -> None:
    """03/E-7501, 03/E-7502"""
    source = f"""
@workflow
async def main() -> str:
    asyncio.create_task({call})
    await receive("packed", bool)
    return await do("ship")
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.send_event("packed", True)
        assert shop.ledger == []
        assert await shop.rescue(run) == "ship"
        assert sorted(shop.ledger) == ["bank", "ship"]


async def test_a_forced_rescue_repeats_no_step_after_a_late_discovery(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7502"""
    source = """
@workflow
async def main() -> int:
    branches = [asyncio.create_task(do("bank"))]
    await asyncio.wait(branches)
    await do("ship")
    return len(branches)
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        assert await shop.rescue(run, force=True) == 1
        assert shop.ledger == ["ship", "bank"]


async def test_a_run_that_has_failed_at_its_end_does_not_complete_when_it_is_cancelled(
    lh_server: Server, tmp_path: Path
) -> None:
    """03/E-7510"""
    source = """
@workflow
async def main() -> int:
    branches = [asyncio.create_task(do("bank"))]
    await asyncio.wait(branches)
    await held("seat", do("ship"))
    return len(branches)
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.cancel()
        assert await run.wait(SECONDS) == "EXCEPTION"
        assert shop.ledger == ["reserve seat", "ship", "free seat"]


@of_each_callee
async def test_a_forgotten_call_fails_the_run(lh_server: Server, call: str, tmp_path: Path) -> None:
    """03/E-7503"""
    source = f"""
@workflow
async def main() -> int:
    calls = {{"first": {call}}}
    await do("ship")
    return len(calls)
"""
    async with serving(lh_server, source, tmp_path) as shop:
        await fails_with(await shop.start(), "is never awaited")


@pytest.mark.parametrize("end", ["return total", "return total if again else main.continue_as_new(True)"])
async def test_an_event_stays_with_its_run_after_any_exception_of_its_handler(
    lh_server: Server, end: str, tmp_path: Path
) -> None:
    """03/E-7504"""
    source = f"""
@workflow
async def main(again: bool = False) -> int:
    total = 0

    @on("paid")
    def paid(cents: int) -> None:
        nonlocal total
        if cents < 0:
            raise LHTaskException("negative", "no refunds")
        total += cents

    if not again:
        await receive("closed", bool)
        await do("close")
    {end}
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await run.send_event("paid", -5)
        await run.send_event("closed", True)
        await shop.has_done("close")
        await lh_server.async_skip(HOUR)
        assert await run.status() == "RUNNING"
        assert await shop.rescue(run, dismiss=True) == 0


async def test_a_return_does_not_cancel_a_handler(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7504"""
    source = """
@workflow
async def main() -> str:
    @on("paid")
    async def paid(cents: int) -> None:
        await receive("cleared", bool)
        await do("book")

    await receive("closed", bool)
    return "closed"
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await run.send_event("paid", 5)
        await run.send_event("closed", True)
        await fails_with(run, "finish_handlers")
        await run.send_event("cleared", True)
        assert await shop.rescue(run) == "closed"
        assert shop.ledger == ["book"]


CORRECT_PROGRAMS = {
    "caught": "try: await CALL\n    except ConnectionError: pass",
    "caught in a branch": "branch = asyncio.create_task(CALL)\n    try: await branch\n    except ConnectionError: pass",
    "returned": "await asyncio.gather(CALL, CALL, return_exceptions=True)",
    "read": "[branch], _ = await asyncio.wait([asyncio.create_task(CALL)]); branch.exception()",
    "loser": "loser = asyncio.create_task(CALL); await asyncio.wait([loser, asyncio.create_task(asyncio.sleep(0))], "
    "return_when=asyncio.FIRST_COMPLETED); loser.cancel()",
    "failed loser": "both = [asyncio.create_task(CALL), asyncio.create_task(asyncio.sleep(0))]; "
    "await asyncio.wait(both); await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED); both[0].cancel()",
    "closed": "call = CALL; call.close()",
}


@of_each_callee
async def test_a_failure_that_the_code_gives_up_is_no_loss(lh_server: Server, call: str, tmp_path: Path) -> None:
    """03/E-7501, 03/E-7503"""
    steps = [f'    {code.replace("CALL", call)}\n    await do("{name}")\n' for name, code in CORRECT_PROGRAMS.items()]
    async with serving(lh_server, f"@workflow\nasync def main() -> None:\n{''.join(steps)}", tmp_path) as shop:
        await (await shop.start()).result(timeout=SECONDS)
        assert shop.ledger == list(CORRECT_PROGRAMS)


@pytest.mark.parametrize("callee", ["pay.start()", 'agent.start("bank")'], ids=["workflow", "agent"])
async def test_a_detached_run_has_its_own_fate(lh_server: Server, callee: str, tmp_path: Path) -> None:
    """03/E-1162, 03/E-7512"""
    source = f"@workflow\nasync def main() -> str:\n    return await {callee}\n"
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        detached = shop.client.run_by_id(await run.result(timeout=SECONDS))
        await fails_with(detached, "the bank is down")
        await run.delete()
        await shop.rescue(detached)
        assert shop.ledger == ["bank"]


def has_failed_handlers(run: AsyncRun[Any]) -> bool:
    with LHConfig() as config:
        return bool(calls_on(config.channel(), SECONDS)(RPC.GetWfRunHistory, run.wf_run_id).failed_handlers)


async def test_a_dismissal_never_rescues_the_run(lh_server: Server, tmp_path: Path) -> None:
    """03/E-2322: the run may fail at any moment after an operator has seen its handler."""
    source = """
@workflow
async def main() -> None:
    @on("paid")
    def paid(cents: int) -> None:
        raise ValueError(cents)

    await receive("closed", bool)
    await do("bank")
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await run.send_event("paid", 5)

        await async_until(lambda: asyncio.to_thread(has_failed_handlers, run), "the handler has failed")
        with pytest.raises(Conflict, match="no failed step to skip"):
            await run.rescue(skip=True)
        await run.send_event("closed", True)
        await fails_with(run, "the bank is down")
        with pytest.raises(Conflict, match="has failed itself"):
            await run.rescue(dismiss=True)
        assert await run.status() == "ERROR"


FORGOTTEN = {
    "pool": "with ThreadPoolExecutor() as pool: pool.map(CALLEE, ARGUMENTS)",
    "submit": "with ThreadPoolExecutor() as pool: pool.submit(CALLEE, *ARGUMENTS).result()",
    "thread": "(thread := threading.Thread(target=CALLEE, args=ARGUMENTS)).start(); thread.join()",
    "map": "len(list(map(CALLEE, ARGUMENTS)))",
}
MADE = {
    "run in a pool": "with ThreadPoolExecutor() as pool: pool.submit(asyncio.run, CALLEE(*ARGUMENTS)).result()",
    "closed": "[call.close() for call in map(CALLEE, ARGUMENTS)]; book('mail')",
}


@pytest.mark.parametrize("callee", ["do", "mail"])
@pytest.mark.parametrize("way", [*FORGOTTEN, *MADE])
@pytest.mark.parametrize("keyword", ["def", "async def"])
async def test_a_forgotten_call_fails_its_task(
    lh_server: Server, callee: str, way: str, keyword: str, tmp_path: Path
) -> None:
    """03/E-8020"""
    source = f"""
from concurrent.futures import ThreadPoolExecutor

@workflow
async def mail(effect: str) -> None:
    await do(effect)

@task
{keyword} notify() -> None:
    {(FORGOTTEN | MADE)[way].replace("CALLEE", callee).replace("ARGUMENTS", '["mail"]')}

@workflow
async def main() -> None:
    await notify()
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        if way in FORGOTTEN:
            await fails_with(run, f"has called {callee}, but has never awaited that call")
        else:
            await run.result(timeout=SECONDS)
        assert shop.ledger == ([] if way in FORGOTTEN else ["mail"])
