"""Signatures outlast rescues, reruns and migrations, and no repair turns another answer into one (06/E-4705)."""

from typing import Any

import pytest

from littlehorse.client import AsyncRun, Conflict, NotAllowed
from tests.durable.changes.company import WORLD, Company, failure_of, result_of
from tests.examples.conftest import open_form

pytestmark = pytest.mark.anyio

PAYOUT = """
from dataclasses import dataclass
from littlehorse.durable import ask, ask_signed

@dataclass
class First_N:
    approved: bool

@dataclass
class Second_N:
    approved: bool

@task(retries=0)
async def check_N() -> None:
    WORLD.call("bank")

@workflow
async def main_N(checks: int = 1) -> str:
    first = await ask_signed(First_N, group="a", distinct="pair")
    for _ in range(checks):
        await check_N()
    second = await ask_signed(Second_N, group="b", distinct="pair", exclude="rita")
    return f"{first.user} {second.user}"
"""
REWORDED = {"{first.user} {second.user}": "{first.user} and {second.user}"}


async def sign(run: AsyncRun[Any], user: str, refused: tuple[str, ...] = ()) -> None:
    form = await open_form(run)
    for other in refused:
        with pytest.raises(NotAllowed):
            await form.complete(other, {"approved": True})
    await form.complete(user, {"approved": True})


async def failed_after_first_answer(company: Company) -> AsyncRun[Any]:
    WORLD.down.add("bank")
    async with await company.release():
        run = await company.start()
        await sign(run, "ann")
        await failure_of(run)
    WORLD.down.clear()
    return run


@pytest.mark.parametrize("migrates", [False, True])
async def test_a_rescue_keeps_the_signer(company: Company, migrates: bool) -> None:
    company.program = PAYOUT
    run = await failed_after_first_answer(company)
    async with await company.release(REWORDED if migrates else None):
        await run.rescue(migrate=migrates)
        await sign(run, "bob", refused=("ann", "rita"))
        assert await result_of(run) == ("ann and bob" if migrates else "ann bob")


async def test_a_long_run_and_its_reruns_keep_the_signers_of_their_answers(company: Company) -> None:
    company.program = PAYOUT
    async with await company.release():
        run = await company.start(checks=70)
        await sign(run, "ann")
        await open_form(run)
        await company.lh("user-tasks", "search", "--group", "b")  # the flush moves closed steps out of the run
        await sign(run, "bob", refused=("ann",))
        await result_of(run)
        first, second = [form.form async for form in run.user_tasks()]
        later = await run.rerun(second)
        await sign(later, "bob", refused=("ann", "rita"))
        assert await result_of(later) == "ann bob"
        whole = await run.rerun(first, variables={"checks": 1}, force=True)
        await sign(whole, "bob")
        await sign(whole, "ann", refused=("bob",))
        assert await result_of(whole) == "bob ann"


async def test_a_migrated_form_keeps_its_rules(company: Company) -> None:
    company.program = PAYOUT
    async with await company.release():
        run = await company.start()
        await sign(run, "ann")
        await open_form(run)
    async with await company.release(REWORDED):
        assert await run.migrate(override_signatures=True)
        await sign(run, "bob", refused=("ann", "rita"))
        assert await result_of(run) == "ann and bob"


SIGNED = 'ask_signed(First_N, group="a", distinct="pair")'
UNSIGNED = 'ask(First_N, group="a")'


@pytest.mark.parametrize("earlier", [UNSIGNED, 'ask_signed(First_N, group="a")'], ids=["unsigned", "unrelated"])
async def test_a_run_does_not_migrate_to_other_rules(company: Company, earlier: str) -> None:
    company.program = PAYOUT.replace(SIGNED, earlier)
    async with await company.release():
        waiting = await company.start()
        answered = await company.start()
        await open_form(waiting)
        await sign(answered, "ann")
        await open_form(answered)
    async with await company.release({earlier: SIGNED}):
        for run in (waiting, answered):
            with pytest.raises(Conflict, match="who may sign"):
                await run.migrate(override_signatures=True)


@pytest.mark.parametrize("earlier", [UNSIGNED, SIGNED], ids=["unsigned", "excluded"])
async def test_a_fix_does_not_take_an_answer_that_breaks_its_rules(company: Company, earlier: str) -> None:
    company.program = PAYOUT.replace(SIGNED, earlier)
    run = await failed_after_first_answer(company)
    async with await company.release({earlier: SIGNED.replace(")", ', exclude="ann")')}):
        with pytest.raises(Conflict):
            await run.rescue(migrate=True)
        await run.rescue(migrate=True, force=True)
        await sign(run, "cem", refused=("ann",))
        await sign(run, "bob", refused=("cem",))
        assert await result_of(run) == "cem bob"
