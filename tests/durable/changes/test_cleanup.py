"""The cancellation of a failed run executes its pending `finally` blocks, unless it is forced."""

import pytest

from littlehorse.client import NotFound
from littlehorse.testing import async_until
from tests.durable.changes.company import WORLD, Company, Edits, failure_of

pytestmark = pytest.mark.anyio

TRAINING = """
@task
async def rent_N() -> None:
    WORLD.call("rent")

@task
async def give_back_N() -> None:
    WORLD.call("give back")

@task
async def upload_N() -> None:
    WORLD.call("storage")

async def train(rented):
    await rent_N()
    try:
        rented.set()
        await receive("trained-N", bool)
    finally:
        await give_back_N()

async def publish(rented):
    await rented.wait()
    await upload_N()

@workflow
async def job_N() -> None:
    rented = asyncio.Event()
    await asyncio.gather(train(rented), publish(rented))

@workflow
async def main_N() -> None:
    rented = asyncio.Event()
    await asyncio.gather(train(rented), publish(rented))  # main
"""
IN_CHILD = {"await asyncio.gather(train(rented), publish(rented))  # main": "await job_N()"}


async def failed_training(company: Company, edits: Edits):
    company.program = TRAINING
    WORLD.down.add("storage")
    await company.deploy(edits)
    async with company.workers(edits):
        return await company.failed_run()


async def has_given_back() -> bool:
    return bool(WORLD.subjects("give back"))


@pytest.mark.parametrize("edits", [{}, IN_CHILD], ids=["own", "child"])
async def test_the_machine_is_returned(company: Company, edits: Edits) -> None:
    """03/E-2420"""
    run = await failed_training(company, edits)
    async with company.workers(edits):
        await company.lh("runs", "cancel", run.id, "--reason", "no storage")
        await async_until(has_given_back, "the machine is returned")
        assert "no storage" in await failure_of(run)
    assert [service for service, _ in WORLD.calls] == ["rent", "storage", "give back"]


async def test_only_force_skips_the_blocks(company: Company) -> None:
    """03/E-2421"""
    run = await failed_training(company, {})
    assert "the `finally` blocks of train (" in await company.lh("runs", "describe", run.id)
    await company.lh("runs", "cancel", run.id, "--force")
    assert await run.status() == "EXCEPTION"
    assert not WORLD.subjects("give back")


async def test_a_repair_cleans_up_before_it_deletes(company: Company) -> None:
    """03/E-7512"""
    run = await failed_training(company, {})

    async def is_gone() -> bool:
        try:
            await run.status()
        except NotFound:
            return True
        return False

    async with company.workers():
        await company.repair("delete", company.workflow, "--status", "error")
        await async_until(is_gone, "the run is deleted")
    assert len(WORLD.subjects("give back")) == 1


async def test_many_runs_clean_up(company: Company) -> None:
    """03/E-2420"""
    first = await failed_training(company, {})
    async with company.workers():
        second = await company.failed_run()
        await company.repair("cancel", company.workflow, "--status", "error")
        for run in (first, second):
            await failure_of(run)
    assert len(WORLD.subjects("give back")) == 2
