"""The retention deletes only what is finished."""

import asyncio
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.conformance.shop import HOUR, INVOICE, SECONDS, acknowledge_all, exists, fails_with, serving

pytestmark = pytest.mark.anyio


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
