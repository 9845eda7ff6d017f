"""A helper under tenacity's `@retry` continues on a server, through restarts and releases (03/E-2484)."""

import asyncio

import pytest

from littlehorse.client import AsyncRun
from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest, WfRunId
from littlehorse.testing import Server
from tests.durable.changes.company import WORLD, Company, failure_of, result_of, until_it_says

pytestmark = pytest.mark.anyio

TASKS = """
from tenacity import AsyncRetrying, retry, retry_if_exception_type, stop_after_attempt, wait_fixed

@task(reveals=True)
async def charge_N(card: str) -> str:
    WORLD.call("bank")
    return "paid"

@task
async def alert_N(attempt: int, arguments: str) -> None:
    WORLD.call("pager", attempt)

async def report(state):
    await alert_N(state.attempt_number, str(state.args))

@workflow(masked="card")
async def main_N(card: str) -> bool:
    await pay(7, card)
    return True
"""
OPTIONS = (
    "stop=stop_after_attempt(2), wait=wait_fixed(3600), retry=retry_if_exception_type(ConnectionError), "
    "reraise=True, before_sleep=report"
)
PROGRAMS = {
    "decorator": f"""
@retry({OPTIONS})
async def pay(order, card):
    return await charge_N(card)
""",
    "method": f"""
class Bank:
    @retry({OPTIONS})
    async def pay(self, order, card):
        return await charge_N(card)

async def pay(order, card):
    return await Bank().pay(order, card)
""",
    "inner function": f"""
async def pay(order, card):
    @retry({OPTIONS})
    async def inner(order, card):
        return await charge_N(card)
    return await inner(order, card)
""",
    "global": f"""
RETRYING = AsyncRetrying({OPTIONS})

async def once(order, card):
    return await charge_N(card)

async def pay(order, card):
    return await RETRYING(once, order, card)
""",
    "loop": f"""
async def pay(order, card):
    async for attempt in AsyncRetrying({OPTIONS}):
        with attempt:
            return await charge_N(card)
""",
}
PROGRAMS |= {
    f"{name} with a setting": "import os" + PROGRAMS[name].replace("3600", "int(os.getenv('PAY_WAIT', 3600))")
    for name in ("decorator", "global")
}


@pytest.fixture(params=PROGRAMS)
async def waiting_run(request: pytest.FixtureRequest, company: Company) -> AsyncRun[object]:
    """A run between two attempts, whose worker has stopped."""
    company.program = TASKS + PROGRAMS[request.param]
    WORLD.down.add("bank")
    await company.deploy()
    async with company.workers():
        run = await company.start(card="sesame9")
        await until_it_says(run, "leep")
    return run


async def test_the_next_worker_continues_the_count(
    company: Company, waiting_run: AsyncRun[object], lh_server: Server
) -> None:
    async with company.workers():
        await asyncio.to_thread(lh_server.skip, hours=1)
        assert "bank does not answer" in await failure_of(waiting_run)
    assert WORLD.calls == [("bank", None), ("pager", 1), ("bank", None)]


async def test_a_masked_argument_stays_masked_in_the_helper_and_its_callback(waiting_run: AsyncRun[object]) -> None:
    tasks = LHConfig().stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=waiting_run.id)))
    assert "alert" in str(tasks)
    assert "sesame9" not in str(tasks)


async def test_a_run_migrates_between_two_attempts(
    company: Company, waiting_run: AsyncRun[object], lh_server: Server
) -> None:
    edits = {"return True": "return False", "stop_after_attempt(2)": "stop_after_attempt(3)"}
    WORLD.down.clear()
    if "async for" in company.program:  # a run stays if the statement in which it waits has changed
        del edits["stop_after_attempt(2)"]
    async with company.workers(edits):
        await company.deploy(edits, "--migrate")
        await asyncio.to_thread(lh_server.skip, hours=1)
        assert await result_of(waiting_run) is False
