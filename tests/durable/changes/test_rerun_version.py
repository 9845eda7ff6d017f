"""A rerun keeps the version of its original, and says so if there is a later one."""

import asyncio
import os

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.run_history import view_moment
from tests.durable.changes.company import Company, result_of

pytestmark = pytest.mark.anyio

SHOP = """
PRICES = {"pro": 30}

@task
async def lookup_N(plan: str) -> str:
    return plan

@workflow
async def main_N() -> int:
    return PRICES[await lookup_N("pro")]
"""
FIX = {": 30}": ": 3000}"}
WARNING = "and not the latest version 0.1"


def text_of_page(run: str) -> str:
    client = ServerClient(ServerTarget(f"{os.environ['LHC_API_HOST']}:{os.environ['LHC_API_PORT']}"))
    try:
        return str(view_moment(client, Query({"id": [run], "position": ["1"]}))["rerunVersion"])
    finally:
        client.close()


async def test_every_rerun_names_an_earlier_version(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    company.program = SHOP
    step = company.name("lookup")
    await company.deploy()
    async with company.workers():
        run = await company.start()
        await result_of(run)
    single = ("runs", "rerun", run.id, "--from", step)
    bulk = ("repairs", "rerun", company.workflow, "--status", "completed", "--from", step, "--dry-run")
    assert "latest version" not in await company.lh(*single, "--dry-run")
    assert "latest version" not in await company.lh(*bulk)
    await company.deploy(FIX)
    async with company.workers(FIX):
        assert WARNING in await company.lh(*single, "--dry-run")
        assert WARNING in await company.lh(*bulk)
        assert WARNING in await company.lh(*single)
        assert WARNING in await asyncio.to_thread(text_of_page, run.id)
        assert await result_of(await run.rerun(step)) == 30
    assert WARNING in caplog.text
