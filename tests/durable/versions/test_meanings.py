"""An edit does not change the meaning of what is on its way: results, exceptions, stored events, schedules and keys."""

import re
from typing import Any

import pytest

from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import AsyncClient, AsyncSchedule, Conflict
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from littlehorse.exceptions import SerdeException
from littlehorse.model import TaskDefId
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from tests.durable.versions.test_incompatible_tasks import results, until_all_wait
from tests.durable.versions.test_rolling import ALIAS, CURRENCY, Bank, bank, client, config, refusal
from tests.support.driver import DEADLINE_SECONDS

__all__ = ["bank", "client", "config"]

pytestmark = [pytest.mark.slow, pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

DEBTS = """
import functools
from dataclasses import dataclass, field
from littlehorse.durable import receive, task, workflow

@dataclass
class Debt:
    cents: int

@dataclass
class Verdict:
    flagged: bool = False

@dataclass
class Paid:
    total: int = 0

@dataclass
class Reversed:
    total: int
    reason: str

class Overdrawn(Exception):
    def __init__(self, debt: Debt):
        self.debt = debt

@functools.singledispatch
def vat(country):
    return 19

@task
async def draw_N() -> None:
    raise Overdrawn(Debt(500))

@task
async def dun_N(debt: Debt) -> str:
    return repr(debt)

@task
async def screen_N(user: int) -> Verdict:
    return Verdict(True)

@workflow
async def watch_N(turn: int) -> Verdict:
    if not turn:
        watch_N.continue_as_new(1)
    return Verdict(True)

@workflow
async def sale_N() -> str:
    try:
        await draw_N()
    except Overdrawn as error:
        await dun_N(error.debt)
    return f"{(await watch_N(0)).flagged}"

@workflow
async def invoice_N(number: str) -> str:
    name = "a/" + number
    return f"{(await receive('paid-N', Paid, key=name)).total}"

@workflow
async def report_N(verdict: Verdict) -> str:
    return f"{verdict} {vat('de')}"
"""
RENAMED = {"flagged": "risky"}
TOTAL = {"total: int = 0": 'cents: int = field(default=0, metadata={"formerly": "total"})', ".total": ".cents"}


async def test_the_check_sees_exceptions_renewed_children_and_stored_events(
    bank: Bank, client: AsyncClient, config: LHConfig
) -> None:
    """03/E-1409, E-1540, E-1542"""

    def refused(edits: dict[str, str]) -> str:
        new = bank.release(edits, DEBTS)
        return refusal(config, new["sale"], new["invoice"])

    old, total = bank.release({}, DEBTS), {"total": "amount"}
    deploy(old["sale"], old["invoice"])
    assert not refused(total | RENAMED | CURRENCY)
    await client.start(old["sale"])
    await client.send_event(f"paid-{bank.number}", "a/1", {"total": 5})
    assert re.search("Debt in an exception: currency is unknown to the run, so dun", refused(CURRENCY))
    assert re.search("watch.* may continue as new: result.flagged is not sent", refused(RENAMED))
    assert "total is sent by the stored event" in refused(total)
    assert not refused(TOTAL | {"flagged: bool = False": "flagged: bool = False\n    score: int = 0"})
    await client.start(old["invoice"], "2")
    assert "may be Reversed in the new code, which the run would take for Paid" in refused(
        {"Paid, key": "Paid | Reversed, key"}
    )


async def test_a_refused_task_changes_no_other_and_an_old_release_restarts(
    bank: Bank, client: AsyncClient, config: LHConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """02/E-1543, E-1398"""
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "13")
    old = bank.release({}, DEBTS)
    deploy(old["sale"], old["screen"])
    job = await client.run_task(old["screen"], 1)
    new = bank.release(CURRENCY | {"user: int": "user: str"}, DEBTS)
    with pytest.raises(DeploymentError, match="screen"):
        deploy(new["sale"], new["screen"])
    assert "currency" not in rpc_on(config.channel(), "GetTaskDefSchema")(TaskDefId(name=old["dun"].name)).json
    await job.cancel()
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "14")
    deploy(new := bank.release(CURRENCY | {"draw_N": "take_N"}, DEBTS)["sale"])
    await client.start(new)
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "13")
    deploy(bank.release({}, DEBTS)["sale"])


async def test_the_client_of_a_job_follows_aliases(bank: Bank, client: AsyncClient) -> None:
    """09/E-1545"""
    old, unaware, new = (bank.release(it, DEBTS)["screen"] for it in ({}, {"flagged": "is_bad"}, ALIAS))
    deploy(new)
    async with Workers([new]):
        assert (await (await client.run_task(old, 1)).result(timeout=DEADLINE_SECONDS)).flagged
        with pytest.raises(SerdeException, match="has the field risky, while is_bad would get its default"):
            await (await client.run_task(unaware, 1)).result(timeout=DEADLINE_SECONDS)


async def test_a_schedule_outlasts_new_fields_and_parameters(
    bank: Bank, client: AsyncClient, lh_server: Server
) -> None:
    """09/E-1546, 03/E-1404"""

    async def schedule(report: Any, is_flagged: bool = True, cron: str = "0 * * * *") -> AsyncSchedule:
        inputs = {"verdict": report.function.__globals__["Verdict"](is_flagged)}
        return await client.schedule(report, cron, key="hourly", inputs=inputs)

    deploy(old := bank.release({}, DEBTS)["report"])
    await schedule(old)
    edits = {
        "(verdict: Verdict)": "(verdict: Verdict, note: str | None = 'hi', days: int = 7)",
        "} {vat": "} {note} {days} {vat",
    }
    edits |= ALIAS | {"\n\n@dataclass\nclass Paid": "\n    score: int = 1\n\n@dataclass\nclass Paid"}
    deploy(new := bank.release(edits, DEBTS)["report"])
    hourly = await schedule(new)
    for other in ({"is_flagged": False}, {"cron": "1 * * * *"}):
        with pytest.raises(Conflict):
            await schedule(new, **other)
    async with Workers([new]):
        await lh_server.async_skip(hours=1)

        async def runs() -> Any:
            return [each async for each in client.runs(new.name)]

        await async_until(runs, "the schedule starts a run")
        assert set(await results(*await runs())) == {"Verdict(risky=True, score=1) hi 7 19"}
    await hourly.delete()


async def test_an_old_worker_leaves_a_version_whose_worker_supplied_function_has_more_parameters(
    bank: Bank, client: AsyncClient
) -> None:
    """03/E-1541"""
    edits = {"(country)": "(country, is_reduced=False)", "return 19": "return 7", "vat('de')": "vat('de', True)"}
    deploy(bank.release(edits, DEBTS)["report"])
    async with Workers([old := bank.release({}, DEBTS)["report"]], registers=False):
        run = await client.start(old.name, inputs={"verdict": {}})
        await until_all_wait([run], "vat has no parameter is_reduced")
    async with Workers([bank.release(edits, DEBTS)["report"]], registers=False):
        assert await results(run) == ["Verdict(flagged=False) 7"]


async def test_a_run_moves_only_if_its_key_stays(bank: Bank, client: AsyncClient) -> None:
    """03/E-1544"""
    deploy(old := bank.release({}, DEBTS)["invoice"])
    async with Workers([old]):
        run = await client.start(old, "7")
        await until_all_wait([run], "event")
        for edits in ({"key=name": "key=name + number"}, {'"a/"': '"b/"'}, {", key=name": ""}):
            deploy(bank.release(edits, DEBTS)["invoice"])
            with pytest.raises(Conflict, match="old key|no counterpart" if ", key=name" in edits else "old key"):
                await run.migrate()
        deploy(bank.release(TOTAL | {"name": "label", 'f"{(await': 'f"+{(await'}, DEBTS)["invoice"], force=True)
        assert await run.migrate()
        await client.send_event(f"paid-{bank.number}", "a/7", {"cents": 5})
        assert await results(run) == ["+5"]


@pytest.mark.parametrize(
    ("edits", "lacking"),
    [
        ({"self.debt = debt": "self.debt, self.fee = debt, 1", "(error.debt)": "(Debt(error.fee))"}, "fee"),
        (CURRENCY, "currency"),
    ],
)
async def test_an_old_worker_leaves_a_task_whose_exception_has_gained_an_attribute(
    bank: Bank, client: AsyncClient, edits: dict[str, str], lacking: str
) -> None:
    """04/E-1547"""
    deploy(new := bank.release(edits, DEBTS)["sale"])
    run = await client.start(new)
    async with Workers([bank.release({}, DEBTS)["sale"]], registers=False):
        await until_all_wait([run], f"has no attribute {lacking}")
    async with Workers([bank.release(edits, DEBTS)["sale"]], registers=False):
        assert await results(run) == ["True"]
