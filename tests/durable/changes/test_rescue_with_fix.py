"""A rescue can use the latest version: its code, and the timeout and the retries of its tasks."""

import pytest

from littlehorse.client import Conflict
from tests.durable.changes.company import WORLD, Company, failure_of, result_of

pytestmark = pytest.mark.anyio

ORDER = """
@task
async def charge_N(cents: int, context: WorkerContext = CONTEXT) -> int:
    WORLD.call("bank", cents, context.unique_idempotency_key)
    return cents

@workflow
async def fee_N(cents: int) -> int:
    return await charge_N(cents) // RATE

@workflow
async def main_N(cents: int) -> int:
    paid = await charge_N(cents)
    return paid // RATE

RATE = 0
"""
FIX = {"RATE = 0": "RATE = 10"}
WRONG_FIX = {"RATE = 0": "RATE = 1"}
IN_CHILD = {"    paid = await charge_N(cents)\n    return paid // RATE": "    return await fee_N(cents) + RATE"}


async def test_the_advised_rescue_runs_the_fix(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-2405"""
    company.program = ORDER
    await company.deploy()
    async with company.workers():
        run = await company.failed_run(cents=100)
    assert f"fixed the cause: lh runs rescue {run.id} --migrate" in await company.lh("runs", "describe", run.id)
    await company.deploy(FIX)
    async with company.workers(FIX):
        await run.rescue()
        assert "version 0.1 is the latest" in caplog.text
        assert "ZeroDivisionError" in await failure_of(run)
        assert f"lh runs rescue {run.id} --migrate" in await company.lh("runs", "describe", run.id)
        await company.lh("runs", "rescue", run.id, "--migrate")
        assert await result_of(run) == 10
    assert WORLD.subjects("bank") == [100]


async def test_a_failed_child_moves_with_its_parent(company: Company) -> None:
    """03/E-2405"""
    company.program = ORDER
    await company.deploy(IN_CHILD)
    async with company.workers(IN_CHILD):
        run = await company.failed_run(cents=100)
    await company.deploy(IN_CHILD | FIX)
    async with company.workers(IN_CHILD | FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 20


async def test_a_rescue_never_moves_a_run_to_a_withdrawn_release(company: Company) -> None:
    """03/E-2411"""
    company.program = ORDER
    await company.deploy()
    async with company.workers():
        plain, migrated = [await company.failed_run(cents=100) for _ in range(2)]
    await company.deploy(WRONG_FIX, "--migrate", exit_code=1)
    await company.deploy(FIX)
    async with company.workers(FIX):
        await plain.rescue()
        assert "ZeroDivisionError" in await failure_of(plain)
        await migrated.rescue(migrate=True)
        assert await result_of(migrated) == 10


async def test_a_run_that_cannot_move_says_why(company: Company) -> None:
    company.program = ORDER
    edits = {"main_N(cents: int)": "main_N(cents: int, rate: int)", "paid // RATE": "paid // rate"}
    await company.deploy()
    async with company.workers():
        run = await company.failed_run(cents=100)
    await company.deploy(edits)
    async with company.workers(edits):
        with pytest.raises(Conflict, match="rate"):
            await run.rescue(migrate=True)


async def test_retries_are_those_of_the_latest_release(company: Company) -> None:
    """03/E-2412: for a workflow with `migrate`, and always for a job. The key stays."""
    retried = FIX | {
        "@task\n": "@task(retries=1, backoff=Backoff(0.01))\n",
        "import asyncio": "from littlehorse.durable import Backoff",
    }
    company.program = ORDER
    WORLD.down.add("bank")
    await company.deploy(FIX)
    async with company.workers(FIX):
        run = await company.failed_run(cents=1)
        started = await company.json("tasks", "start", company.name("charge"), "--var", "cents=2")
        job = company.client.run(started["id"]["id"])
        await failure_of(job)
    await company.deploy(retried)
    async with company.workers(retried):
        await run.rescue(migrate=True)
        await failure_of(run)
        await job.rescue()
        await failure_of(job)
    assert sorted(WORLD.subjects("bank")) == [1, 1, 1, 2, 2, 2]
    assert len(WORLD.keys["bank"]) == 2


async def test_many_runs_are_rescued_with_the_fix(company: Company) -> None:
    """07/E-2430: they have two versions."""
    company.program = ORDER
    runs = []
    for edits in ({}, {"paid // RATE": "paid % RATE"}):
        await company.deploy(edits)
        async with company.workers(edits):
            runs += [await company.failed_run(cents=cents) for cents in (100, 200)]
    await company.deploy(FIX)
    async with company.workers(FIX):
        assert "--migrate" in await company.lh("repairs", "rescue", company.workflow, "--dry-run")
        await company.repair("rescue", company.workflow, "--migrate")
        assert [await result_of(run) for run in runs] == [10, 20, 10, 20]
    assert len(WORLD.subjects("bank")) == 4


BRANCHES = """
from littlehorse.durable import each

RATE = 0

@task
async def weigh_N(kilos: int) -> int:
    WORLD.call("scales", kilos)
    return kilos

async def postage(kilos):
    return await weigh_N(kilos) // RATE

@task
async def slow_N() -> int:
    await asyncio.sleep(1)
    return 5

@workflow
async def main_N(form: str) -> list[int]:
    if form == "each":
        return await each([postage(100), slow_N(), postage(200)], at_once=2)
    async with asyncio.TaskGroup() as group:
        other = group.create_task(slow_N())
        first = await (group.create_task(postage(100)) if form == "branch" else postage(100))
    return [first, other.result(), await postage(200)]
"""


@pytest.mark.parametrize("form", ["each", "branch", "body"])
async def test_a_fix_reaches_a_bug_whose_error_has_waited_for_other_branches(company: Company, form: str) -> None:
    """03/E-2621"""
    company.program = BRANCHES
    await company.deploy()
    async with company.workers():
        run = await company.failed_run(form=form)
    await company.deploy(FIX)
    async with company.workers(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == [10, 5, 20]
    assert WORLD.subjects("scales") == [100, 200]
