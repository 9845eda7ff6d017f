"""An event does not count as taken because its run has passed it on."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from littlehorse._runs.story import wait_reasons
from littlehorse.client import AsyncClient, ClientError
from littlehorse.client.asynchronous.sending import adapt_to_waiters
from littlehorse.durable import on, receive, task, workflow
from littlehorse.model import CorrelatedEventId, VariableValue
from littlehorse.testing import Server, async_until

outages = [1]


@task
async def ship() -> None:
    if outages and outages.pop():
        raise OSError


@workflow
async def courier(plan: str) -> int:
    if plan == "renewed":
        await receive("go", int)
        return await receive("item", int)
    if plan != "rerun":
        late = asyncio.create_task(receive("item", int))
        await receive("stop", int)
        late.cancel()
        await receive("next", int)
    if plan == "renew":
        courier.continue_as_new("renewed")

    @on("item")
    async def add(seconds: int) -> None:
        await asyncio.sleep(seconds)

    await receive("go", int)
    if plan == "rerun":
        await ship()
    return 0


def test_an_event_stays_unfinished_when_it_is_passed_on(lh_server: Server) -> None:
    """03/E-1800: to the next generation, to a handler that is registered later, and to a rerun."""

    async def fate(run: Any, wait: float = 0.01) -> tuple[bool, bool]:
        sent = await run.send_event("item", 900, event_id="it", wait=wait, if_missing="keep")
        return sent.is_taken, sent.is_lost

    async def is_lost(run: Any) -> bool:
        return (await fate(run))[1]

    async def test() -> None:
        async with AsyncClient() as client:
            async with lh_server.workers(courier):
                runs = renewed, late, failed = [await client.start(courier, it) for it in ("renew", "late", "rerun")]
                for run in runs:
                    await async_until(lambda run=run: run.waits_for("item"))
            for run in runs:
                await run.send_event("stop", 0)
                await run.send_event("item", 900, event_id="it")
                await run.send_event("next", 0)
            async with lh_server.workers(courier):
                await async_until(lambda: renewed.waits_for("go"))
                fates = {"waiting": await fate(renewed)}
                # A step of the earlier generation may be gone between two reads.
                (stale := await renewed._fetch()).thread_runs[0].current_node_position = 99
                assert not wait_reasons(await renewed._current_story(stale))
                for run in runs:
                    await run.send_event("go", 0)
                assert [await run.wait(timeout=30) for run in runs] == ["COMPLETED", "ERROR", "ERROR"]
                assert await renewed.result() == 900
                rerun = await failed.rerun("ship", force=True)
                for run in (late, rerun):  # a return does not cancel their handlers
                    assert await run.wait(timeout=30) == "ERROR"
                    await run.cancel()
                    await async_until(lambda run=run: is_lost(run))
            fates |= {"renewed": await fate(renewed), "late": await fate(late), "rerun": await fate(failed)}
        lost = False, True
        assert fates == {"waiting": (False, False), "renewed": (True, False), "late": lost, "rerun": lost}

    asyncio.run(test())


def test_an_event_for_a_key_is_not_sent_unchecked_after_an_error() -> None:
    """09/E-1764: only a server that does not show the waiters spares the comparison."""

    def adapt(code: grpc.StatusCode) -> None:
        async def call(*_: object) -> None:
            raise ClientError("no list") from grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata())

        connection: Any = SimpleNamespace(rpcs=SimpleNamespace(ListKeyWaiters=None), call=call)
        asyncio.run(adapt_to_waiters(connection, CorrelatedEventId(), VariableValue(), object))

    adapt(grpc.StatusCode.PERMISSION_DENIED)
    with pytest.raises(ClientError, match="no list"):
        adapt(grpc.StatusCode.RESOURCE_EXHAUSTED)
