"""No work is lost without an error: each rule for workflows, children, jobs and agents, as far as they have it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import AcknowledgeCauseRequest, CountWfRunsRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse.client import AsyncClient, AsyncRun, Conflict, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import ERROR, ExternalEventDefId, PutExternalEventRequest, SearchWfRunRequest, WfRunId
from littlehorse.testing import Server, World, async_until
from littlehorse.workflow import Workflow
from tests.durable.values.modules import module_of

pytestmark = pytest.mark.anyio

SECONDS = 60
HOUR = timedelta(hours=1)

PROGRAM = """
import threading
from functools import partial
from littlehorse.agents import DurableLoop, StepOptions
from littlehorse.durable import each, emit, finish_handlers, on, receive
from littlehorse.exceptions import LHTaskException

LEDGER, DOWN = [], {"bank", "list"}

def book(effect: str) -> str:
    if effect in DOWN:
        raise ConnectionError(f"the {effect} is down")
    LEDGER.append(effect)
    return effect

@task(retention=3600)
async def do(effect: str) -> str:
    return book(effect)

@workflow
async def pay() -> str:
    return await do("bank")

async def settle(loop, prompt: str) -> str:
    return await loop.tool("book", {}, partial(book, prompt))

agent = DurableLoop(settle, name="agent", tool=StepOptions(retries=0))

async def held(name: str, wait):
    await do(f"reserve {name}")
    try:
        await wait
    finally:
        await do(f"free {name}")
"""


@dataclass
class Shop:
    """A deployed program with its workers, whose workflow is `main`."""

    module: ModuleType
    client: AsyncClient

    @property
    def ledger(self) -> list[str]:
        return self.module.LEDGER

    async def start(self, *arguments: object, **options: Any) -> AsyncRun[Any]:
        return await self.client.workflow(self.module.main, **options)(*arguments)

    async def has_done(self, effect: str) -> None:
        async def is_booked() -> bool:
            return effect in self.ledger

        await async_until(is_booked, effect)

    async def rescue(self, run: AsyncRun[Any], **options: Any) -> Any:
        self.module.DOWN.clear()
        await run.rescue(**options)
        return await run.result(timeout=SECONDS)


@contextlib.asynccontextmanager
async def serving(server: Server, source: str, folder: Path) -> AsyncIterator[Shop]:
    module = module_of(PROGRAM + source, folder)
    async with server.workers(module.main, module.do, module.agent), AsyncClient() as client:
        yield Shop(module, client)


async def fails_with(run: AsyncRun[Any], text: str) -> None:
    with pytest.raises(RunFailed, match=text) as failed:
        await run.result(timeout=SECONDS)
    assert failed.value.status == "ERROR"


async def exists(run: AsyncRun[Any]) -> bool:
    try:
        await run.status()
    except NotFound:
        return False
    return True


CALLS = {"task": 'do("bank")', "child": "pay()", "agent": 'agent("bank")'}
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


BRANCH = 'branch = asyncio.create_task(do("list")); '


@pytest.mark.parametrize(
    ("check", "is_used"),
    [
        ('passed = await asyncio.gather(do("fraud"), do("list"))', True),
        ('found = {}; found["all"] = await asyncio.gather(do("fraud"), do("list"))', True),
        ('passed = await each([do("fraud"), do("list")], at_once=1)', True),
        (f"{BRANCH}passed = await branch", True),
        (f"{BRANCH}await asyncio.gather(branch); branch.result()", True),
        ('passed = await asyncio.gather(do("list")); await do(passed[0] or "fraud")', True),
        ('await asyncio.gather(do("fraud"), do("list"))', False),
        ('await asyncio.gather(asyncio.gather(do("list")), do("fraud"))', False),
        ('await each([do("fraud"), do("list")], at_once=1)', False),
        (f"{BRANCH}await branch", False),
        ('async with asyncio.TaskGroup() as group: group.create_task(do("list"))', False),
    ],
)
async def test_a_skipped_step_has_no_result(lh_server: Server, check: str, is_used: bool, tmp_path: Path) -> None:
    """03/E-7505"""
    source = f"@workflow\nasync def main() -> str:\n    {check}\n    return await do('pay')\n"
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the list is down")
        await run.rescue(skip=True)
        if is_used:
            await fails_with(run, "do was skipped, so it has no result")
            assert "pay" not in shop.ledger
            assert await shop.rescue(run) == "pay"
        assert await run.result(timeout=SECONDS) == "pay"
        assert ("list" in shop.ledger) == is_used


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
        await shop.has_done("reserve 1A")
        if fails:
            await fails_with(run, "the bank is down")
        is_forced = end.startswith("forced")
        expected = ["reserve 1A"] if is_forced else ["reserve 1A", "free 1A"]
        if end == "replace":
            await shop.start("2B", False, in_child, key="ada", if_open="replace", if_ended="start")
            await shop.has_done("reserve 2B")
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


CORRECT_PROGRAMS = {
    "caught": "try: await CALL\n    except ConnectionError: pass",
    "caught in a branch": "branch = asyncio.create_task(CALL)\n    try: await branch\n    except ConnectionError: pass",
    "returned": "await asyncio.gather(CALL, CALL, return_exceptions=True)",
    "read": "[branch], _ = await asyncio.wait([asyncio.create_task(CALL)]); branch.exception()",
    "loser": "loser = asyncio.create_task(CALL); await asyncio.wait([loser, asyncio.create_task(asyncio.sleep(0))], "
    "return_when=asyncio.FIRST_COMPLETED); loser.cancel()",
    "failed loser": "loser = asyncio.create_task(CALL); await asyncio.wait([loser]); loser.cancel()",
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
        await shop.has_done("reserve 1A")
        if end == "replace":
            successor = await starter(shop.module.main, key="ada", if_open="replace")("2B")
            await shop.has_done("reserve 2B")
            assert shop.ledger == ["reserve 1A", "free 1A", "reserve 2B"]
            await successor.cancel()
        else:
            await (run.delete() if end == "delete" else run.cancel())
        await shop.has_done("free 2B" if end == "replace" else "free 1A")


@pytest.mark.parametrize("kind", ["child", "agent", "job"])
async def test_a_sender_learns_that_a_callee_has_ended(lh_server: Server, kind: str, tmp_path: Path) -> None:
    """05/E-7520"""
    source = INVOICE.replace("await pay()", 'await pay.with_options(key="own")()')
    async with serving(lh_server, source, tmp_path) as shop:
        shop.module.DOWN.clear()
        match kind:
            case "job":
                run = await shop.client.run_task(shop.module.do, "bank")
            case "agent":
                run = await shop.client.start(shop.module.agent, "bank")
            case _:
                await (parent := await shop.start(kind)).result(timeout=SECONDS)
                run = shop.client.run_by_id(f"{parent.id}_own")
        await run.result(timeout=SECONDS)
        with pytest.raises(Conflict, match="has ended"):
            await run.send_event("paid", 9.5)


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


INVOICE = """
@workflow(retention=3600)
async def main(call: str) -> None:
    if call == "child":
        await pay()
    elif call == "agent":
        await agent("bank")
    elif call == "task":
        await do("bank")
    else:
        await receive("paid", float)
"""


async def test_a_sender_learns_that_no_run_takes_its_event(lh_server: Server, tmp_path: Path) -> None:
    """05/E-7520"""
    async with serving(lh_server, INVOICE, tmp_path) as shop:
        with pytest.raises(NotFound, match="does not exist"):
            await shop.client.run("invoice-71").send_event("paid", 9.5)
        run = await shop.start("", key="invoice-71")
        await async_until(lambda: run.waits_for("paid"), "the refused event is gone")
        assert await run.send_event("paid", 9.5, event_id="first")
        await run.result(timeout=SECONDS)
        assert not await run.send_event("paid", 9.5, event_id="first")
        with pytest.raises(Conflict, match="has ended"):
            await run.send_event("paid", 9.5, event_id="second")
        assert (await run.send_event("paid", 9.5, if_missing="keep")).is_lost

        await shop.client.run("early").send_event("paid", 9.5, if_missing="keep")
        await (await shop.start("", key="early")).result(timeout=SECONDS)
        with LHConfig() as config:  # the contract keeps every event
            definition = ExternalEventDefId(name="paid")
            request = PutExternalEventRequest(wf_run_id=WfRunId(id="unknown"), external_event_def_id=definition)
            request.content.double = 9.5
            assert not (await asyncio.to_thread(config.stub().PutExternalEvent, request)).claimed


PAYMENTS = """
@workflow
async def main(way: str) -> int:
    if way == "fails":
        paid = asyncio.create_task(receive("paid", int, key="order-1"))
        await do("bank")
        return await paid
    if way == "cleans up":
        await held("seat", receive("paid", int, key="order-1"))
    return await receive("paid", int, key="order-1")
"""


@pytest.mark.parametrize("way", ["waits", "cleans up", "fails"])
@pytest.mark.parametrize("end", ["cancel", "forced cancel", "forced delete", "replace"])
async def test_an_unread_event_returns_to_its_key(lh_server: Server, way: str, end: str, tmp_path: Path) -> None:
    """05/E-8010"""
    async with serving(lh_server, PAYMENTS, tmp_path) as shop:
        first = await shop.start(way, key="ada")
        if way == "fails":
            await fails_with(first, "the bank is down")
        else:
            await async_until(lambda: first.waits_for("paid"), "the run waits")
            await first.stop()
        await shop.client.send_event("paid", "order-1", 7)
        await lh_server.async_skip(seconds=1)
        if end == "replace":
            second = await shop.start("waits", key="ada", if_open="replace", if_ended="start")
        else:
            await (first.delete(force=True) if "delete" in end else first.cancel(force="forced" in end))
            second = await shop.start("waits")
        assert await second.result(timeout=SECONDS) == 7
        third = await shop.start("waits")
        await second.delete()
        await shop.client.send_event("paid", "order-1", 8)
        assert await third.result(timeout=SECONDS) == 8


def test_an_unread_event_returns_to_its_key_in_a_world(tmp_path: Path) -> None:
    """05/E-8010"""
    module = module_of(PROGRAM + PAYMENTS, tmp_path)
    with World() as world:
        world.allow(module.do)
        first = world.start(module.main, "fails")
        assert first.wait() == "ERROR"
        world.send_event("paid", 7, key="order-1")
        world.skip(seconds=1)
        second = world.start(module.main, "waits")
        first.cancel()
        assert second.result() == 7


CART = """
from littlehorse.durable import send_event

@workflow
async def sender(run_id: str) -> None:
    await send_event("added", 1, run_id=run_id)

@workflow
async def main(again: bool) -> None:
    @on("added")
    def added(count: int) -> None:
        pass

    await finish_handlers()
    await receive("packed", bool)
    END
"""


@pytest.mark.parametrize("end", ["pass", "main.continue_as_new(False)", 'await receive("added", int)'])
async def test_a_sender_learns_that_a_handler_is_closed(lh_server: Server, end: str, tmp_path: Path) -> None:
    """05/E-8011"""
    module = module_of(PROGRAM + CART.replace("END", end), tmp_path)
    refusal = "has closed its handler of added"

    def outcome() -> contextlib.AbstractContextManager[object]:
        return pytest.raises((Conflict, RunFailed), match=refusal) if end == "pass" else contextlib.nullcontext()

    async with lh_server.workers(module.main, module.sender), AsyncClient() as client:
        run = await client.start(module.main, True, key="cart")
        await async_until(lambda: run.waits_for("packed"), "the handler is closed")
        with outcome():
            await client.workflow(module.main, key="cart").prepare(True).start_with_event("added", 1)
        with outcome():
            await run.send_event("added", 1)
        with outcome():
            await (await client.start(module.sender, run.id)).result(timeout=SECONDS)
        await run.send_event("packed", True)
    with World() as world:
        in_world = world.start(module.main, True)
        with outcome():
            in_world.send_event("added", 1)
        with outcome():
            world.run(module.sender, in_world.id).result()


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


@pytest.mark.parametrize(("count", "size"), [(1, 1), (70, 5_000)], ids=["in the record", "in records of their own"])
async def test_emitted_events_outlive_a_round(lh_server: Server, count: int, size: int, tmp_path: Path) -> None:
    """03/E-7521"""
    source = f"""
@workflow
async def main(month: int = 1) -> None:
    await asyncio.gather(*[emit("invoiced", str(month) * {size}) for _ in range({count})])
    await receive("next", bool)
    if month < 3:
        main.continue_as_new(month + 1)
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        for _ in range(3):
            await async_until(lambda: run.waits_for("next"), "the round has emitted its events")
            await shop.client.count_runs("main")  # flushes, which moves many events into records of their own
            await run.send_event("next", True, wait=SECONDS)
        await run.result(timeout=SECONDS)
        contents = [event.content async for event in run.events("invoiced")]
        assert contents == [month * size for month in "123" for _ in range(count)]
        assert await run.event("invoiced") == "1" * size
        await run.delete()
        assert [event async for event in run.events()] == []


def acknowledge_all(withdraw: bool = False) -> None:
    with LHConfig() as config:
        call = calls_on(config.channel(), SECONDS)
        call(RPC.SearchWfRun, SearchWfRunRequest(status=ERROR))  # flushes, so that the counts are exact
        causes = call(RPC.CountWfRuns, CountWfRunsRequest(by_cause=True)).failures
        assert causes
        for cause in causes:
            if not cause.original_cause_id:  # the dashboard offers only these
                fields = {name: getattr(cause, name) for name in ("wf_spec", "step", "failure_name", "cause")}
                call(RPC.AcknowledgeCause, AcknowledgeCauseRequest(status=ERROR, withdraw=withdraw, **fields))


@pytest.mark.parametrize("kind", ["task", "child", "agent", "job"])
@pytest.mark.parametrize("decision", ["rescue", "cancel", "acknowledge"])
async def test_the_retention_waits_for_a_decision(lh_server: Server, kind: str, decision: str, tmp_path: Path) -> None:
    """03/E-7530, 03/E-7531"""
    async with serving(lh_server, INVOICE, tmp_path) as shop:
        run = await (shop.client.run_task(shop.module.do, "bank") if kind == "job" else shop.start(kind))
        await fails_with(run, "the bank is down")
        if decision == "acknowledge":
            await asyncio.to_thread(acknowledge_all)
            await asyncio.to_thread(acknowledge_all, withdraw=True)
        await lh_server.async_skip(3 * HOUR)
        assert await run.status() == "ERROR"
        if decision == "rescue":
            await shop.rescue(run)
            assert shop.ledger == ["bank"]
        elif decision == "cancel":
            await run.cancel()
            await run.wait(SECONDS)
        else:
            await asyncio.to_thread(acknowledge_all)
        await lh_server.async_skip(2 * HOUR)
        assert not await exists(run)


async def test_the_retention_of_the_builder_is_that_of_the_contract(lh_server: Server) -> None:
    """03/E-7530"""
    request = Workflow("divide", lambda thread: (n := thread.declare_int("n", 1)).assign(n.divide(0))).compile()
    request.retention_policy.seconds_after_wf_termination = 3600
    with LHConfig() as config:
        config.stub().PutWfSpec(request)
    async with AsyncClient() as client:
        run = await client.start("divide")
        assert await run.wait(SECONDS) == "ERROR"
        await lh_server.async_skip(2 * HOUR)
        assert not await exists(run)
