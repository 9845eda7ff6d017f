"""A rescue or a rerun with the latest version executes the fix, or leaves the run as it is."""

import asyncio
from textwrap import dedent, indent
from typing import Any

import pytest

from littlehorse._operations import replays
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.client import AsyncRun, Conflict
from tests.durable.changes.company import WORLD, Company, failure_of, result_of, until_it_says
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

TASKS = """
import os
import secrets
import uuid
from littlehorse.durable import Backoff, each, finish_handlers

RATE = 190

@task
async def pay_N(cents: int, reference: str = "", context: WorkerContext = CONTEXT) -> int:
    WORLD.call("bank", (cents, reference) if reference else cents, context.unique_idempotency_key)
    return cents

@task
async def mail_N(text: str) -> None:
    WORLD.call("mail", text)

@workflow
async def fee_N(cents: int) -> int:
    await mail_N("fee")
    return await pay_N(cents)

@workflow
async def main_N(net: int = 1) -> int:
"""
FIX = {"RATE = 190": "RATE = 119"}


def write(company: Company, body: str) -> None:
    company.program = TASKS + indent(dedent(body).strip(), "    ") + "\n"


async def failed_runs(company: Company, body: str, count: int = 1) -> list[AsyncRun[Any]]:
    """Returns runs of a workflow function that have failed while the bank was down."""
    write(company, body)
    WORLD.down.add("bank")
    async with await company.release():
        runs = [await company.failed_run() for _ in range(count)]
    WORLD.down.clear()
    return runs


async def until_handlers_wait(company: Company, run: AsyncRun[Any], count: int = 1) -> None:
    async with asyncio.timeout(DEADLINE_SECONDS):
        while True:
            history = await company.read(fetch_history, run.wf_run_id)
            if sum(handler.is_held for handler in history.failed_handlers) == count:
                return
            await asyncio.sleep(0.05)


async def test_a_run_that_cannot_move_stays_failed(company: Company) -> None:
    """03/E-3000, E-3001, 07/E-2430"""
    runs = await failed_runs(company, "return await pay_N(net * RATE)", 2)
    async with await company.release({"net: int = 1": "rate: int, net: int = 1", "net * RATE": "net * rate"}):
        assert "lack a value for rate" in await company.lh("runs", "rescue", runs[0].id, "--migrate", exit_code=1)
        trial = await company.json("repairs", "rescue", company.workflow, "--migrate", exit_code=1)
        repair = await company.json("repairs", "continue", trial["id"], "--wait", exit_code=1)
        assert (int(repair["refused"]), int(repair.get("good", 0))) == (2, 0)
        assert [await run.status() for run in runs] == ["ERROR", "ERROR"]
        assert WORLD.subjects("bank") == [190, 190]
        await runs[0].rescue()
        assert await result_of(runs[0]) == 190


async def test_a_dry_run_shows_what_differs_and_changes_nothing(company: Company) -> None:
    """03/E-3006"""
    body = 'await mail_N("Hi")\ntotal = net * RATE\nreturn await pay_N(total)'
    [run] = await failed_runs(company, body)
    async with await company.release(FIX | {'"Hi"': '"Hello"'}):
        for command in (("runs", "rescue", run.id), ("repairs", "rescue", company.workflow)):
            shown = await company.lh(*command, "--migrate", "--dry-run")
            assert f'Next: {company.name("pay")}(cents=119, reference=""). The failed call had cents=190' in shown
            assert f'Already done: {company.name("mail")}(text="Hi")' in shown
        assert await run.status() == "ERROR"
        assert "had cents=190" in await company.lh("repairs", "rescue", company.workflow, "--migrate")
        assert await result_of(run) == 119
    assert WORLD.calls == [("mail", "Hi"), ("bank", 190), ("bank", 119)]
    assert len(WORLD.keys["bank"]) == 2


async def test_a_value_that_finished_work_has_used_needs_force(company: Company) -> None:
    """03/E-3004"""
    [run] = await failed_runs(company, 'total = net * RATE\nawait mail_N(f"{total}")\nreturn await pay_N(total)')
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="has other values for the call of pay"):
            await run.rescue(migrate=True)
        await run.rescue(migrate=True, force=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("mail") == ["190"]


@pytest.mark.parametrize(
    "edit",
    [
        {'await mail_N("one")': 'await emit("begun")\n    await mail_N("one")'},
        {'await mail_N("one")': "pass"},
        {"sleep(0.01)": "sleep(0.5)"},
    ],
    ids=["added", "removed", "longer"],
)
async def test_an_edit_of_the_past_repeats_nothing(company: Company, edit: dict[str, str]) -> None:
    """03/E-3004"""
    body = 'await mail_N("one")\nawait asyncio.sleep(0.01)\nawait mail_N("two")\nreturn await pay_N(RATE)'
    [run] = await failed_runs(company, body)
    async with await company.release(FIX | edit):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert WORLD.subjects("mail") == ["one", "two"]


async def test_the_same_call_keeps_its_uuid_and_its_key_behind_a_new_step(company: Company) -> None:
    """03/E-3003, E-3005"""
    [run] = await failed_runs(company, "reference = uuid.uuid4().hex\nreturn await pay_N(net, reference)")
    async with await company.release({"uuid4().hex": 'uuid4().hex\n    await mail_N("soon")'}):
        await run.rescue(migrate=True)
        await result_of(run)
    first, second = WORLD.subjects("bank")
    assert (first, len(WORLD.keys["bank"]), WORLD.subjects("mail")) == (second, 1, ["soon"])


async def test_an_input_with_an_outdated_default_needs_a_decision(company: Company) -> None:
    """03/E-3004"""
    corrected, forced = await failed_runs(company, "return await pay_N(net * RATE)", 2)
    WORLD.down.add("bank")
    async with await company.release():
        explicit = await company.failed_run(net=3)
    WORLD.down.clear()
    async with await company.release({"net: int = 1": "net: int = 2"}):
        with pytest.raises(Conflict, match="default of net has changed"):
            await corrected.rescue(migrate=True)
        await corrected.set_variable("net", 2)
        await corrected.rescue(migrate=True)
        await forced.rescue(migrate=True, force=True)
        await explicit.rescue(migrate=True)
        assert [await result_of(run) for run in (corrected, forced, explicit)] == [380, 190, 570]


COLLECTING = """
results = await asyncio.gather(mail_N("Hi"), pay_N(RATE), return_exceptions=True)
pass
return results[1] + 1
"""


@pytest.mark.parametrize("check", ["pass", 'assert isinstance(results[1], int), "a payment has failed"'])
async def test_a_collected_failure_is_retried_with_the_fix(company: Company, check: str) -> None:
    """03/E-3004"""
    [run] = await failed_runs(company, COLLECTING.replace("pass", check))
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 120
    assert (WORLD.subjects("mail"), WORLD.subjects("bank")) == (["Hi"], [190, 119])


@pytest.mark.parametrize(("later_work", "result"), [("pass", 119), ('await mail_N("Bye")', 0)])
async def test_a_fix_that_tolerates_a_collected_failure_retries_or_names_it(
    company: Company, later_work: str, result: int
) -> None:
    """03/E-3004"""
    [run] = await failed_runs(company, COLLECTING.replace("pass", later_work))
    async with await company.release(FIX | {"results[1] + 1": "results[1] if isinstance(results[1], int) else 0"}):
        shown = await company.lh("runs", "rescue", run.id, "--migrate")
        assert await result_of(run) == result
    assert ("The caught error of pay" in shown) == (result == 0)


async def test_work_after_a_collected_failure_needs_force(company: Company) -> None:
    """03/E-3004"""
    [run] = await failed_runs(company, COLLECTING.replace("pass", 'await mail_N("Bye")'))
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="has begun mail"):
            await run.rescue(migrate=True)


async def test_the_row_of_a_retried_call_has_its_own_line(company: Company) -> None:
    [run] = await failed_runs(
        company, 'await asyncio.gather(mail_N("a"), asyncio.sleep(0.01))\nreturn await pay_N(RATE)'
    )
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        await result_of(run)
        shown = await company.lh("runs", "describe", run.id)
    failed, retried = (row.partition(" line ")[2].split()[0] for row in shown.split("(cents=")[1:])
    assert retried == failed


async def test_a_value_that_was_not_recorded_is_not_paid_twice(company: Company) -> None:
    """03/E-3005"""
    [run] = await failed_runs(company, "return await pay_N(net, secrets.token_hex()) * RATE")
    async with await company.release(FIX):
        with pytest.raises(Conflict, match="was not recorded"):
            await run.rescue(migrate=True)
    assert len(WORLD.subjects("bank")) == 1


async def test_a_payment_that_has_succeeded_late_is_not_replaced(company: Company) -> None:
    """03/E-3004, 04/E-2811"""
    write(company, 'try:\n    return await slow_N(RATE)\nexcept Exception:\n    await mail_N("sorry")\n    raise')
    company.program += dedent("""
        import time
        from littlehorse.worker import WorkerContext

        @task(timeout=1)
        def slow_N(cents: int, context: WorkerContext) -> int:
            while not context.cancelled:
                time.sleep(0.01)
            time.sleep(9)  # a step of the server's clock may have postponed the timeout (04/E-2800)
            WORLD.call("bank", cents)
            return cents
    """)
    async with await company.release():
        run = await company.failed_run()
    async with await company.release(FIX):
        with pytest.raises(Conflict, match=r"Already done: slow-\d+\(cents=190\)"):
            await run.rescue(migrate=True)
        await run.rescue(migrate=True, force=True)
        assert await result_of(run) == 190
    assert WORLD.subjects("bank") == [190]


async def test_a_stored_state_has_the_values_that_were_not_recorded(company: Company) -> None:
    """03/E-3002"""
    body = "reference = secrets.token_hex()\nawait mail_N(reference)\nreturn await pay_N(RATE, reference)"
    [run] = await failed_runs(company, body)
    async with await company.release(FIX):
        assert "stay as they are" in await company.lh("runs", "rescue", run.id, "--migrate")
        await result_of(run)
    [reference] = WORLD.subjects("mail")
    assert WORLD.subjects("bank") == [(190, reference), (119, reference)]


@pytest.mark.parametrize("first_call", ['mail_N("Hi")', 'mail_N("hi".title())'])
async def test_earlier_rescues_stay_in_effect(company: Company, first_call: str) -> None:
    """A skip, a retry and a fix that has not helped precede the right fix."""
    WORLD.down.add("mail")
    [run] = await failed_runs(company, f"await {first_call}\nreturn await pay_N(RATE)")
    WORLD.down.add("bank")
    async with await company.release({"RATE = 190": "RATE = 150"}):
        for choice in ({"skip": True}, {}, {"migrate": True}):
            await run.rescue(**choice)
            await failure_of(run)
    WORLD.down.clear()
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert (WORLD.subjects("mail"), WORLD.subjects("bank")) == (["Hi"], [190, 190, 150, 119])


async def test_a_fix_can_skip_the_step_or_supply_its_result(company: Company) -> None:
    skipped, supplied = await failed_runs(company, "await pay_N(RATE)\nreturn RATE", 2)
    async with await company.release(FIX):
        await skipped.rescue(migrate=True, skip=True)
        await supplied.rescue(migrate=True, result=5)
        assert [await result_of(skipped), await result_of(supplied)] == [119, 119]
    assert WORLD.subjects("bank") == [190, 190]


async def test_open_steps_are_adopted(company: Company) -> None:
    """03/E-3003"""
    body = """
        async with asyncio.timeout(3600):
            return sum(await asyncio.gather(receive("tip", int), pay_N(RATE), fee_N(7)))
    """
    [run] = await failed_runs(company, body)
    async with await company.release(FIX):
        assert "Still open: the event tip" in await company.lh("runs", "rescue", run.id, "--migrate")
        await run.send_event("tip", 4)
        assert await result_of(run) == 130
    assert WORLD.subjects("mail") == ["fee"]


async def test_a_rescue_waits_for_a_worker(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-3001: any other command in the meantime ends it."""
    monkeypatch.setattr(replays, "MIGRATION_SECONDS", 0)
    waiting, overtaken, cancelled = runs = await failed_runs(company, "return await pay_N(RATE)", 3)
    workers = await company.release(FIX)
    for run in runs:
        assert "stays as it is" in await company.lh("runs", "rescue", run.id, "--migrate")
        assert await run.status() == "ERROR"
    await waiting.rescue(migrate=True)  # the result of this handle then waits for the replay
    await overtaken.rescue()
    await cancelled.cancel()
    async with workers:
        assert [await result_of(waiting), await result_of(overtaken)] == [119, 190]
    assert sorted(WORLD.subjects("bank")[3:]) == [119, 190]


@pytest.mark.parametrize("count", [300, pytest.param(3000, marks=pytest.mark.slow)])
async def test_a_long_record_is_read_in_pages(company: Company, count: int) -> None:
    """03/E-3002"""
    body = f"await each([mail_N(str(at)) for at in range({count})], at_once=150)\nreturn await pay_N(RATE)"
    [run] = await failed_runs(company, body)
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 119
    assert len(WORLD.subjects("mail")) == count


async def test_a_rerun_uses_the_fix_and_repeats_no_payment(company: Company) -> None:
    """03/E-3010"""
    write(company, 'total = net * RATE\nawait fee_N(net)\nawait mail_N(f"{total}")\nreturn total')
    async with await company.release():
        runs = [await company.start(net=net) for net in (1, 2)]
        assert [await result_of(run) for run in runs] == [190, 380]
    WORLD.reset()
    async with await company.release(FIX):
        step = company.name("mail")
        await company.repair("rerun", company.workflow, "--status", "completed", "--from", step, "--migrate")
        assert await result_of(await runs[0].rerun(step, migrate=True)) == 119
        assert await result_of(await runs[0].rerun(step, migrate=True, variables={"total": 5})) == 5
    assert WORLD.calls == [("mail", "119"), ("mail", "238"), ("mail", "119"), ("mail", "5")]


async def test_a_refused_rerun_never_executes_the_old_code(company: Company) -> None:
    """03/E-3010"""
    write(company, 'total = net * RATE\nawait pay_N(total)\nawait mail_N(f"{total}")\nreturn total')
    async with await company.release():
        await result_of(run := await company.start())
    WORLD.reset()
    async with await company.release(FIX):
        refusal = await company.lh("runs", "rerun", run.id, "--from", company.name("mail"), "--migrate", exit_code=1)
        rerun = company.client.run(refusal.split()[-3])
        with pytest.raises(Conflict, match="has not begun"):
            await rerun.rescue()
        await rerun.rescue(migrate=True, force=True)
        assert await result_of(rerun) == 119
    assert WORLD.calls == [("mail", "119")]


ACCOUNT = """
    balance = 0

    @on("deposit")
    async def deposit(currency: str) -> None:
        nonlocal balance
        asyncio.current_task().set_name("deposit")
        cents = {"EUR": 100}[currency]
        balance += cents

    while await receive("statement", bool):
        await mail_N(f"{balance}")
    await finish_handlers()
    return balance
"""
FRANCS = {'"EUR": 100': '"EUR": 100, "CHF": 105'}


async def account(company: Company, body: str, *currencies: str) -> AsyncRun[Any]:
    """Returns a run in which the handler of the last deposit has failed."""
    write(company, body)
    async with await company.release():
        run = await company.start()
        for currency in currencies:
            await run.send_event("deposit", currency)
        await until_handlers_wait(company, run)
    return run


@pytest.mark.parametrize("later_events", [[], [False], [True, False]])
async def test_a_bug_in_a_handler_holds_its_event(company: Company, later_events: list[bool]) -> None:
    """03/E-3020, 07/E-3030"""
    run = await account(company, ACCOUNT, "EUR", "CHF")
    async with await company.release(FRANCS):
        for content in later_events:
            await run.send_event("statement", content, wait=DEADLINE_SECONDS)
        await run.rescue()
        await until_handlers_wait(company, run)
        assert await company.lh("runs", "list", company.workflow, "--failed-handlers", "--ids") == run.id
        assert int((await company.repair("rescue", company.workflow, "--migrate"))["good"]) == 1
        if not later_events:
            await run.send_event("statement", False)
        assert await result_of(run) == 205
    assert WORLD.subjects("mail") == ["100"] * (True in later_events)


async def test_a_dismissed_event_stays_dismissed(company: Company) -> None:
    """03/E-3004"""
    run = await account(company, ACCOUNT, "CHF")
    async with await company.release(FRANCS):
        await company.lh("runs", "rescue", run.id, "--dismiss")
        await run.send_event("deposit", "CHF")
        await until_handlers_wait(company, run)
        await run.rescue(migrate=True)
        await run.send_event("statement", False)
        assert await result_of(run) == 105


async def test_a_new_price_does_not_rewrite_a_balance(company: Company) -> None:
    """03/E-3004"""
    run = await account(company, ACCOUNT, "EUR", "CHF")
    async with await company.release({'"EUR": 100': '"EUR": 1, "CHF": 105'}):
        await run.rescue(migrate=True)
        await run.send_event("statement", False)
        assert await result_of(run) == 205


async def test_a_cancellation_ends_a_paused_handler(company: Company) -> None:
    """03/E-3020"""
    run = await account(company, ACCOUNT.replace("await finish_handlers()", ""), "CHF")
    async with company.workers():
        await run.send_event("statement", False, wait=DEADLINE_SECONDS)
        assert await run.status() == "RUNNING"
        await run.cancel()
        assert "cancelled" in await failure_of(run)


@pytest.mark.parametrize(
    ("call", "force"),
    [("cents = await fee_N(5)", False), ("try: cents = await pay_N(5)\n        finally: await mail_N('done')", True)],
)
async def test_an_outage_in_a_handler_needs_no_new_version(company: Company, call: str, force: bool) -> None:
    """03/E-3021"""
    WORLD.down.add("bank")
    run = await account(company, ACCOUNT.replace('cents = {"EUR": 100}[currency]', call), "EUR")
    WORLD.down.clear()
    async with company.workers():
        await run.rescue(force=force)
        await run.send_event("statement", False)
        assert await result_of(run) == 5
    assert len(WORLD.keys["bank"]) == 1


@pytest.mark.parametrize(("edit", "keys"), [(FIX, 2), ({"+ 0": "+ 1"}, 1)])
async def test_further_keywords_count_as_arguments(company: Company, edit: dict[str, str], keys: int) -> None:
    """03/E-3003"""
    write(company, "return await wire_N(cents=net * RATE) + 0")
    company.program += dedent("""
        @task
        async def wire_N(rate: int = RATE, context: WorkerContext = CONTEXT, **fields: int) -> int:
            WORLD.call("bank", fields["cents"], context.unique_idempotency_key)
            return rate
    """)
    WORLD.down.add("bank")
    async with await company.release():
        run = await company.failed_run()
    WORLD.down.clear()
    async with await company.release(edit):
        await run.rescue(migrate=True)
        assert await result_of(run) == (119 if edit == FIX else 191)
    assert (WORLD.subjects("bank"), len(WORLD.keys["bank"])) == ([190, 119 if edit == FIX else 190], keys)


async def test_the_fix_reaches_a_task_that_waits_for_its_retry(company: Company) -> None:
    """03/E-3003"""
    write(company, "return sum(await asyncio.gather(patient_N(RATE), later()))")
    company.program += dedent("""
        @task(retries=3, backoff=Backoff(initial=600))
        async def patient_N(cents: int) -> int:
            WORLD.call("bank", cents)
            return cents

        async def later() -> int:
            await receive("go", bool)
            return await pay_N(RATE)
    """)
    WORLD.down.add("bank")
    async with await company.release():
        run = await company.start()
        await until_it_says(run, "failed once")
        await run.send_event("go", True)
        await failure_of(run)
    WORLD.down.clear()
    async with await company.release(FIX):
        await run.rescue(migrate=True)
        assert await result_of(run) == 238
    assert WORLD.subjects("bank") == [190, 190, 119, 119]
