"""The commands around a Python workflow say all that the operator must know, and say it once."""

import asyncio

import pytest

from tests.durable.changes.company import WORLD, Company, failure_of, result_of
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

ORDER = """
from littlehorse.durable import ask

@dataclass
class Approval_N:
    approved: bool

@task
async def reserve_N() -> None:
    pass

@task
async def charge_N(euros: int, context: WorkerContext = CONTEXT) -> str:
    WORLD.call("bank", euros, context.unique_idempotency_key)
    return "paid"

@workflow
async def main_N() -> str:
    await reserve_N()
    # waits
    return await charge_N(5)
"""
WAITS = {"# waits": 'await receive("confirmed-N", bool)\n    await ask(Approval_N, group="office")'}
FAN_OUT = """
from littlehorse.durable import each

@task
async def handle_N(item: int) -> None:
    await asyncio.sleep(0.7)

@workflow
async def main_N() -> None:
    await each((handle_N(item) for item in range(15)), at_once=3)
"""


async def test_a_refused_signature_names_the_real_types(company: Company) -> None:
    """02/E-1312: `int` may become `float`, which must not hide the new type of a renamed parameter."""
    company.program = ORDER
    await company.deploy()
    await company.start()
    refusal = await company.deploy({"(euros: int": "(amount: float"}, exit_code=1)
    assert "Input 1 is 'euros' (INT) on the server and 'amount' (DOUBLE) in your code" in refusal
    await company.deploy({"(euros: int": "(euros: float"})


async def test_the_preview_of_a_rerun_names_failed_tasks_forms_and_events(company: Company) -> None:
    """04/E-2410"""
    company.program = ORDER
    reserve, charge, confirmed = map(company.name, ("reserve", "charge", "confirmed"))
    await company.deploy(WAITS)
    WORLD.down.add("bank")
    async with company.workers(WAITS), asyncio.timeout(DEADLINE_SECONDS):
        run = await company.start()
        await run.send_event(confirmed, True)
        while not (forms := [form async for form in run.user_tasks()]):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        await forms[0].complete("clerk", {"approved": True})
        await failure_of(run)

    preview = await company.lh("runs", "rerun", run.id, "--from", reserve, "--dry-run")
    assert f"These later steps may run again, with new idempotency keys: {charge} " in preview
    assert f"{reserve} runs again, with a new idempotency key" in preview
    assert f"These forms must be answered again: {company.name('approval')} " in preview
    assert f"The rerun waits again for these events: {confirmed}" in preview
    preview = await company.lh("runs", "rerun", run.id, "--from", charge, "--dry-run")
    assert preview == f"{charge} runs again, with the same idempotency key unless its arguments change"


async def test_the_preview_promises_no_key_that_the_rerun_does_not_keep(company: Company) -> None:
    """04/E-2410: the workflow has handled the error, so its run has not failed."""
    handling = "try:\n        return await charge_N(5)\n    except ConnectionError:\n        return 'unpaid'"
    company.program = ORDER.replace("return await charge_N(5)", handling)
    await company.deploy()
    WORLD.down.add("bank")
    charge = company.name("charge")
    async with company.workers():
        run = await company.start()
        assert await result_of(run) == "unpaid"
        preview = await company.lh("runs", "rerun", run.id, "--from", charge, "--dry-run")
        await result_of(await run.rerun(charge))
    assert preview == f"{charge} runs again, with a new idempotency key"
    assert len(WORLD.keys["bank"]) == 2


@pytest.mark.parametrize("annotation", [" -> str", ""], ids=["str", "untyped"])
async def test_a_supplied_string_may_be_json(company: Company, annotation: str) -> None:
    """03/E-2230"""
    company.program = ORDER.replace("CONTEXT) -> str", f"CONTEXT){annotation}")
    await company.deploy()
    WORLD.down.add("bank")
    results = {'"receipt"': "receipt", "receipt": "receipt", '"17"': "17", '"Ada" has paid': '"Ada" has paid'}
    async with company.workers():
        for typed, expected in results.items():
            run = await company.failed_run()
            await company.lh("runs", "rescue", run.id, "--result", typed)
            assert await result_of(run) == expected


async def test_a_schedule_without_inputs_has_no_empty_table(company: Company) -> None:
    company.program = ORDER
    await company.deploy()
    id = company.name("yearly")
    assert "(none)" not in await company.lh("schedules", "create", company.workflow, "0 0 1 1 *", "--id", id)
    assert "(none)" not in await company.lh("schedules", "get", id)
    await company.lh("schedules", "delete", id)


async def test_the_name_of_a_task_leads_to_its_workflow(company: Company) -> None:
    company.program = ORDER
    await company.deploy()
    task, id = company.name("reserve"), company.name("yearly")
    assert f"write task-{task}" in await company.lh("schedules", "create", task, "0 0 1 1 *", exit_code=1)
    await company.lh("schedules", "create", f"task-{task}", "0 0 1 1 *", "--id", id)
    await company.lh("schedules", "delete", id)


@pytest.mark.slow
async def test_waiting_for_a_fan_out_repeats_no_line(company: Company) -> None:
    company.program = FAN_OUT
    await company.deploy()
    async with company.workers():
        printed = await company.lh_lines("runs", "start", company.workflow, "--wait")
    assert sum(f"{company.name('handle')} has been running" in line for line in printed) == 1, printed
