"""An event reaches a run, or its sender learns that it does not."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient, Conflict, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import ExternalEventDefId, PutExternalEventRequest, WfRunId
from littlehorse.testing import Server, World, async_until
from tests.conformance.shop import INVOICE, PROGRAM, SECONDS, fails_with, serving
from tests.durable.values.modules import module_of

pytestmark = pytest.mark.anyio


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
