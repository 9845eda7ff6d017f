"""A run that has reacted to an outage can be rescued after a confirmation, and nothing is charged twice."""

import asyncio
from decimal import Decimal

import pytest

from littlehorse.client import Conflict
from littlehorse.testing import Server
from tests.durable.changes.company import WORLD, Company, Edits, failure_of, result_of
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import ok, problem, serving

pytestmark = pytest.mark.anyio

PAYMENT = """
class PaymentFailed(Exception):
    pass

@task
async def charge_N(cents: int, context: WorkerContext = CONTEXT) -> int:
    WORLD.call("bank", cents, context.unique_idempotency_key)
    return cents

@task
async def alert_N(text: str) -> None:
    WORLD.call("pager", text)

@task
async def ship_N(cents: int, context: WorkerContext = CONTEXT) -> None:
    WORLD.call("post", cents, context.unique_idempotency_key)

async def pay(cents):
    try:
        return await charge_N(cents)
    except ConnectionError as error:
        await alert_N(f"no answer for {cents}")
        raise

@workflow
async def payment_N(cents: int) -> int:
    return await pay(cents)

@workflow
async def main_N(cents: int) -> int:
    paid = await pay(cents)
    await ship_N(paid)
    return paid
"""
WRAPPED = {"        raise\n": "        raise PaymentFailed(cents) from error\n"}
ONLY_WRAPPED = WRAPPED | {'        await alert_N(f"no answer for {cents}")\n': ""}
IN_CHILD = {"paid = await pay(cents)": "paid = await payment_N(cents)"}
MASKED = {"@workflow\nasync def main_N": '@workflow(masked="cents")\nasync def main_N'}
IN_FINALLY = {"except ConnectionError as error:": "finally:", "        raise\n": ""}
PARALLEL = {"paid = await pay(cents)": "paid = sum(await asyncio.gather(pay(cents - 1), pay(1)))"}


async def failed_payment(company: Company, edits: Edits):
    company.program = PAYMENT
    await company.deploy(edits)
    WORLD.down.add("bank")
    async with company.workers(edits):
        run = await company.failed_run(cents=100)
    WORLD.down.clear()
    return run


@pytest.mark.parametrize(
    "edits",
    [{}, MASKED, WRAPPED, ONLY_WRAPPED, IN_CHILD, IN_CHILD | WRAPPED],
    ids=["alert", "masked", "wrapped", "only wrapped", "child", "wrapped in child"],
)
async def test_the_advised_rescue_keeps_the_key(company: Company, edits: Edits) -> None:
    """03/E-2401, E-2402, E-2404, E-2405"""
    run = await failed_payment(company, edits)
    alerts = WORLD.subjects("pager")
    with pytest.raises(Conflict, match=company.name("alert") if alerts else "exception"):
        await run.rescue()
    advice = await company.lh("runs", "describe", run.id)
    assert advice.endswith(f"lh runs rescue {run.id} --force")
    async with company.workers(edits):
        await company.lh("runs", "rescue", run.id, "--force")
        assert await run.wait(DEADLINE_SECONDS) == "COMPLETED"
    assert len(WORLD.keys["bank"]) == 1
    assert (WORLD.subjects("pager"), WORLD.subjects("post")) == (alerts, [100])


async def test_a_step_that_has_completed_since_is_not_repeated(company: Company) -> None:
    """03/E-2403: the `finally` block reaches it again."""
    run = await failed_payment(company, IN_FINALLY)
    async with company.workers(IN_FINALLY):
        await run.rescue(force=True)
        assert await result_of(run) == 100
    assert len(WORLD.subjects("pager")) == 1


async def test_all_branches_that_the_outage_has_hit_are_retried(company: Company) -> None:
    """03/E-2402"""
    run = await failed_payment(company, PARALLEL)
    async with company.workers(PARALLEL):
        await run.rescue(force=True)
        assert await result_of(run) == 100
    assert len(WORLD.keys["bank"]) == 2


async def test_a_forced_rescue_can_fail_again_and_take_the_latest_version(company: Company) -> None:
    """03/E-2402, E-2411"""
    doubled = WRAPPED | {"    return paid\n": "    return paid * 2\n"}
    run = await failed_payment(company, WRAPPED)
    WORLD.down.add("bank")
    async with company.workers(WRAPPED):
        await run.rescue(force=True)
        assert "PaymentFailed" in await failure_of(run)
    WORLD.down.clear()
    await company.deploy(doubled)
    async with company.workers(doubled):
        await run.rescue(force=True, migrate=True)
        assert await result_of(run) == 200
    assert len(WORLD.keys["bank"]) == 1


async def test_a_parent_that_has_only_passed_on_a_wrapped_error_moves_with_its_rescue(company: Company) -> None:
    """03/E-2411. No worker has stored a state of it, but it has begun, and must keep its savepoint."""
    edits = IN_CHILD | WRAPPED
    doubled = edits | {"    return paid\n": "    return paid * 2\n"}
    run = await failed_payment(company, edits)
    await company.deploy(doubled)
    async with company.workers(doubled):
        await run.rescue(force=True, migrate=True)
        assert await result_of(run) == 200
    assert len(WORLD.keys["bank"]) == 1


RECEIPT = {
    "class PaymentFailed": "from typing import Any\n\nclass PaymentFailed",
    "CONTEXT) -> int:": "CONTEXT) -> dict[str, Any]:",
    "    return cents\n": '    return {"paid": cents}\n',
    "        return await charge_N(cents)\n": '        return (await charge_N(cents))["paid"].as_tuple().digits[0]\n',
}


@pytest.mark.parametrize(
    ("edits", "migrate"),
    [({}, False), (MASKED | WRAPPED, True), (IN_CHILD, True), (IN_CHILD | WRAPPED, False), (IN_CHILD | WRAPPED, True)],
    ids=["alert", "masked and moved", "child and moved", "wrapped in child", "wrapped in child and moved"],
)
async def test_a_forced_rescue_supplies_the_result(company: Company, edits: Edits, migrate: bool) -> None:
    """03/E-2230, E-2402, E-2411: the bank is not called again, and the `Decimal` arrives as one."""
    edits = {**edits, **RECEIPT}
    doubled = edits | {"    return paid\n": "    return paid * 2\n"}
    run = await failed_payment(company, edits)
    calls = WORLD.subjects("bank")
    receipt = {"paid": Decimal(7)}
    with pytest.raises(Conflict):
        await run.rescue(result=receipt)
    await company.deploy(doubled)
    async with company.workers(doubled if migrate else edits):
        await run.rescue(result=receipt, force=True, migrate=migrate)
        assert await run.wait(DEADLINE_SECONDS) == "COMPLETED", await run.explain()
    assert (WORLD.subjects("bank"), WORLD.subjects("post"), len(WORLD.subjects("pager"))) == (calls, [7], 1)
    if "@workflow\nasync def main_N" not in edits:
        assert await result_of(run) == (14 if migrate else 7)


async def test_a_business_exception_without_an_outage_stays(company: Company) -> None:
    """03/E-2404"""
    declined = {"    await ship_N(paid)\n": "    raise PaymentFailed(paid)\n"}
    company.program = PAYMENT
    await company.deploy(declined)
    async with company.workers(declined):
        run = await company.failed_run(cents=100)
    assert "--force" not in await company.lh("runs", "describe", run.id)
    await company.lh("runs", "rescue", run.id, "--force", exit_code=1)


async def test_runs_that_have_wrapped_an_outage_are_found_and_rescued_together(company: Company) -> None:
    """03/E-2404, 07/E-2430"""
    first = await failed_payment(company, WRAPPED)
    WORLD.down.add("bank")
    async with company.workers(WRAPPED):
        second = await company.failed_run(cents=200)
        WORLD.down.clear()
        assert "--force" in await company.lh("repairs", "rescue", company.workflow)
        await company.repair("rescue", company.workflow, "--force")
        assert [await result_of(first), await result_of(second)] == [100, 200]
    assert len(WORLD.keys["bank"]) == 2


async def test_a_rerun_keeps_the_key_only_of_the_step_that_has_failed(company: Company) -> None:
    """04/E-2410"""
    run = await failed_payment(company, {})
    async with company.workers():
        rerun = await run.rerun(company.name("charge"), force=True)
        assert await result_of(rerun) == 100
        assert len(WORLD.keys["bank"]) == 1
        preview = await company.lh("runs", "rerun", rerun.id, "--from", company.name("charge"), "--dry-run")
        assert f"new idempotency keys: {company.name('ship')}" in preview
        await result_of(await rerun.rerun(company.name("charge")))
    assert (len(WORLD.keys["bank"]), len(WORLD.keys["post"])) == (2, 2)


async def test_a_rescue_is_forced_over_http(company: Company, lh_server: Server) -> None:
    run = await failed_payment(company, {})
    with serving(lh_server.address) as api:
        path = f"/runs/{run.id}/rescue"
        assert company.name("alert") in problem(await asyncio.to_thread(api.post, path), 409)
        assert ok(await asyncio.to_thread(api.post, path, json={"force": True}))["status"] == "RUNNING"
