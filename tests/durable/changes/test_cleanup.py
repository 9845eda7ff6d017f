"""The cancellation of a failed run executes its pending `finally` blocks on request, and otherwise names them."""

import pytest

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
        await company.lh("runs", "cancel", run.id, "--cleanup", "--reason", "no storage")
        await async_until(has_given_back, "the machine is returned")
        assert "no storage" in await failure_of(run)
    assert [service for service, _ in WORLD.calls] == ["rent", "storage", "give back"]


async def test_the_skipped_blocks_are_named(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-2421"""
    run = await failed_training(company, {})
    assert f"lh runs cancel {run.id} --cleanup" in await company.lh("runs", "describe", run.id)
    assert "were not executed: train (" in await company.lh("runs", "cancel", run.id)
    async with company.workers():
        await (await company.failed_run()).cancel()
    assert "were not executed: train (" in caplog.text
    assert not WORLD.subjects("give back")


async def test_many_runs_clean_up(company: Company) -> None:
    """03/E-2420"""
    first = await failed_training(company, {})
    async with company.workers():
        second = await company.failed_run()
        await company.repair("cancel", company.workflow, "--status", "error", "--cleanup")
        for run in (first, second):
            await failure_of(run)
    assert len(WORLD.subjects("give back")) == 2
