"""Fix, deploy and rescue also work for the handler of an event, whose run has not failed (03/E-2325)."""

import asyncio
import json
import os
import re
from typing import Any

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import overview
from littlehorse._web.dashboard.views import run as run_view
from littlehorse._web.dashboard.writes import write
from littlehorse.client import AsyncRun
from tests.durable.changes.company import WORLD, Company, failure_of, result_of
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

ACCOUNT = """
from littlehorse.durable import finish_handlers

@task
async def book_N(cents: int, context: WorkerContext = CONTEXT) -> int:
    WORLD.call("bank", cents, context.unique_idempotency_key)
    if cents < 0:
        raise ValueError("a negative amount")
    return cents

@workflow
async def main_N() -> list[int]:
    booked = []

    @on("paid")
    async def paid(cents: int) -> None:
        receipt = await book_N(-cents)
        booked.append(receipt)

    await receive("close", bool)
    await finish_handlers()
    return booked
"""
FIX = {"book_N(-cents)": "book_N(cents)", "append(receipt)": "append(receipt + 1)"}


async def until_it_waits(company: Company, run: AsyncRun[Any]) -> None:
    """Returns when a handler of a run waits at its failed call."""
    async with asyncio.timeout(DEADLINE_SECONDS):
        while "waits for a rescue" not in await company.lh("runs", "describe", run.id):  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def paid_account(company: Company) -> AsyncRun[Any]:
    """Deploys the program, and returns a run whose handler waits at its failed call."""
    await company.deploy()
    async with company.workers(), asyncio.timeout(DEADLINE_SECONDS):
        run = await company.start()
        await run.send_event("paid", 500)
        await until_it_waits(company, run)
    return run


async def closed(run: AsyncRun[Any]) -> Any:
    await run.send_event("close", True)
    return await result_of(run)


def rescue_in_dashboard(workflow: str) -> None:
    """Does what the button "Retry with the latest version" does."""
    client = ServerClient(ServerTarget(f"{os.environ['LHC_API_HOST']}:{os.environ['LHC_API_PORT']}"))
    try:
        entries = overview.view(client, Query({}))["handlers"]
        [entry] = [entry for entry in entries if entry["workflow"] == workflow]
        assert entry["isOutdated"]
        request = {"wfRunId": {"id": entry["runs"][0]}, "threadRunNumber": 0, "migrate": True}
        write(client, "RescueThreadRun", json.dumps(request).encode(), "operator")
    finally:
        client.close()


@pytest.mark.parametrize("way", ["lh", "client", "dashboard", "deployment"])
async def test_the_rescued_handler_runs_the_fix(company: Company, way: str) -> None:
    """03/E-2325: the arguments of the failed call and the statement after it are those of the new version."""
    company.program = ACCOUNT
    run = await paid_account(company)
    async with company.workers(FIX):
        await company.deploy(FIX, *(["--migrate"] if way == "deployment" else []))
        if way == "lh":
            await company.lh("runs", "rescue", run.id, "--migrate")
        elif way == "client":
            await run.rescue(migrate=True)
        elif way == "dashboard":
            await asyncio.to_thread(rescue_in_dashboard, company.workflow)
        else:
            await run.rescue()
        assert await closed(run) == [501]
    assert WORLD.subjects("bank") == [-500, 500]


@pytest.mark.parametrize("call", ["book_N(cents)", "book_N(abs(cents))"])
async def test_a_call_with_the_same_arguments_keeps_its_key(company: Company, call: str) -> None:
    """03/E-2325: the bank may have booked the first attempt."""
    company.program = ACCOUNT.replace("-cents", "cents")
    edits = {"book_N(cents)": call, "append(receipt)": "append(receipt + 1)"}
    WORLD.down.add("bank")
    run = await paid_account(company)
    WORLD.down.clear()
    async with company.workers(edits):
        await company.deploy(edits, "--migrate")
        await run.rescue()
        assert await closed(run) == [501]
    assert WORLD.subjects("bank") == [500, 500]
    assert len(WORLD.keys["bank"]) == 1


async def test_lh_shows_the_failed_call_and_names_the_later_version(company: Company) -> None:
    company.program = ACCOUNT
    run = await paid_account(company)
    tree, _, _ = (await company.lh("runs", "describe", run.id)).partition("The handler of the event")
    assert re.search(rf"{company.name('book')}\S*-500.*a negative amount", tree), tree
    await company.deploy(FIX)
    assert f"lh runs rescue {run.id} --migrate" in await company.lh("runs", "rescue", run.id)


async def test_a_failed_handler_does_not_prevent_a_forced_rescue(company: Company) -> None:
    """03/E-2321"""
    wrapping = """    try:
        await book_N(1)
    except Exception as error:
        raise Declined from error
"""
    company.program = "class Declined(Exception): ...\n"
    company.program += ACCOUNT.replace("    await finish_handlers()\n", wrapping)
    run = await paid_account(company)
    WORLD.down.add("bank")
    async with company.workers():
        await run.send_event("close", True)
        await failure_of(run)
        assert await run.status() == "EXCEPTION"
        WORLD.down.clear()
        await run.rescue(force=True)
        await until_it_waits(company, run)
        await company.lh("runs", "rescue", run.id, "--dismiss")
        assert await result_of(run) == []


SUBSCRIPTION = """
@task
async def pay_N(what: str) -> None:
    WORLD.call("bank", what)

@workflow
async def main_N() -> None:
    @on("paid")
    async def paid(cents: int) -> None:
        await pay_N("refund")

    if await receive("close", bool):
        await pay_N("charge")
"""


def check_pages_of_failed_run(workflow: str, run: str) -> None:
    """Reads the advice of Now and of the run's page, and presses Dismiss."""
    client = ServerClient(ServerTarget(f"{os.environ['LHC_API_HOST']}:{os.environ['LHC_API_PORT']}"))
    try:
        [entry] = [entry for entry in overview.view(client, Query({}))["handlers"] if entry["workflow"] == workflow]
        assert "Check the run before" in entry["state"]
        [handler] = run_view.view(client, Query({"id": [run]}))["failedHandlers"]
        assert "do not send its event again" in handler["state"]
        with pytest.raises(RequestError) as refusal:
            write(client, "RescueThreadRun", json.dumps({"wfRunId": {"id": run}, "dismiss": True}).encode(), "operator")
        assert refusal.value.status == 409
    finally:
        client.close()


async def test_one_outage_fails_a_handler_and_then_its_run(company: Company) -> None:
    """03/E-2322: the advice neither skips the charge nor repeats the refund."""
    company.program = SUBSCRIPTION + '        await receive("close", bool)\n'
    WORLD.down.add("bank")
    run = await paid_account(company)
    async with company.workers():
        await run.send_event("close", True)
        await failure_of(run)
        WORLD.reset()
        advice = await company.lh("runs", "describe", run.id)
        assert "do not send its event again" in advice
        assert "--skip" not in advice
        assert "has failed itself" in await company.lh("runs", "rescue", run.id, "--dismiss", exit_code=1)
        await asyncio.to_thread(check_pages_of_failed_run, company.workflow, run.id)
        assert await run.status() == "ERROR"
        assert "A second rescue retries" not in await company.lh("runs", "rescue", run.id)
        await closed(run)
    assert sorted(WORLD.subjects("bank")) == ["charge", "refund"]
    assert "no failed handlers" in await company.lh("runs", "rescue", run.id, "--dismiss", exit_code=1)


async def test_no_event_is_advised_for_a_run_that_has_ended(company: Company) -> None:
    company.program = ACCOUNT
    run = await paid_account(company)
    await run.cancel(force=True)
    advice = await company.lh("runs", "describe", run.id)
    assert "takes no more events" in advice
    assert f"lh runs rescue {run.id} --dismiss" in advice
    assert "dismissed" in await company.lh("runs", "rescue", run.id, "--dismiss")
    assert "The handler of" not in await company.lh("runs", "describe", run.id)


@pytest.mark.parametrize("way", ["rescue", "migrate", "dismiss", "cancel"])
async def test_the_end_of_a_run_waits_for_a_failed_handler(company: Company, way: str) -> None:
    """03/E-2320: the first rescue comes too early, so the task also fails after the workflow has returned."""
    company.program = SUBSCRIPTION
    WORLD.down.add("bank")
    run = await paid_account(company)
    edits = {'"refund"': '"repayment"'} if way == "migrate" else {}
    async with company.workers(edits), asyncio.timeout(DEADLINE_SECONDS):
        await company.deploy(edits)
        await run.send_event("close", False, wait=DEADLINE_SECONDS)
        assert await run.status() == "RUNNING"
        await run.rescue()
        await until_it_waits(company, run)
        WORLD.reset()
        if way == "cancel":
            await run.cancel()
            await failure_of(run)
        else:
            await company.lh("runs", "rescue", run.id, *([] if way == "rescue" else [f"--{way}"]))
            await result_of(run)
    assert WORLD.subjects("bank") == {"rescue": ["refund"], "migrate": ["repayment"]}.get(way, [])
