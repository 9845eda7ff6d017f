"""While a release is rolled out, old and new clients, deployments and runs meet. None of them loses a value."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import AsyncClient, Conflict, InvalidRequest
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.exceptions import SerdeException
from littlehorse.model import CorrelatedEventId, TaskDefId
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.durable.versions.releases import Shop
from tests.durable.versions.test_incompatible_tasks import results, until_all_wait
from tests.support.driver import DEADLINE_SECONDS

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

BANK = """
import functools
from dataclasses import dataclass, field
from littlehorse.durable import Limit, ask, receive, send_event, task, workflow

class Declined(Exception):
    pass

@dataclass
class Price:
    cents: int

@dataclass
class Verdict:
    flagged: bool = False

@dataclass
class Approval_N:
    is_ok: bool

@functools.singledispatch
def discount(price, percent):
    return price - price * percent // 100

@task(limits=Limit("bank-N", running=50))
async def quote_N() -> Price:
    return Price(500)

@task
async def charge_N(price: Price, source: str, target: str) -> str:
    raise Declined(f"{source} to {target}")

@workflow
async def screen_N(price: Price) -> Verdict:
    await receive("checked-N")
    return Verdict(True)

@workflow
async def teller_N() -> bool:
    await send_event("paid-N", Price(5), key="a")
    return (await ask(Approval_N, group="g")).is_ok

@workflow
async def payout_N() -> str:
    return f"{(await screen_N(Price(1))).flagged} first"

@workflow
async def sale_N(cents: int) -> str:
    if discount(cents, 10) < 0:
        await receive("paid-N", Price, key="a")
        sale_N.continue_as_new(0)
    try:
        return await charge_N(await quote_N(), "ann", "bob")
    except Declined as error:
        return str(error)
    except Exception:
        return "other"
"""
CURRENCY = {"    cents: int\n": '    cents: int\n    currency: str = "EUR"\n'}
IN_YEN = CURRENCY | {"Price(500)": 'Price(500, "JPY")'}
ALIAS = {"flagged: bool = False": 'risky: bool = field(default=False, metadata={"formerly": "flagged"})'}
ALIAS |= {".flagged": ".risky"}
HIDDEN_DEFAULT = {
    "(cents: int)": '(cents: int, note: str | None = "a")',
    "@workflow\nasync def sale": '@workflow(masked=["note"])\nasync def sale',
}
TILL = """
from dataclasses import dataclass
from datetime import date
from littlehorse.durable import on_request, receive, task, workflow

@dataclass
class Price:
    cents: int

@task
async def book_N(price: Price) -> str:
    return str(price)

@workflow
async def till_N(turn: int) -> str:
    @on_request("add-N")
    async def add(price: Price) -> int:
        return price.cents

    if not turn:
        await receive("again-N", Price)
        till_N.continue_as_new(1)
    return f"{turn}"
"""


class Bank(Shop):
    def release(self, edits: dict[str, str] | None = None, text: str = BANK) -> dict[str, Any]:
        """Returns the definitions by their names without the number."""
        return {each.name.partition("-")[0]: each for each in self.load(edits, text)}


@pytest.fixture
def bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bank:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    return Bank(tmp_path, monkeypatch)


@pytest.fixture
async def client() -> AsyncIterator[AsyncClient]:
    async with AsyncClient() as client:
        yield client


@pytest.fixture
def config() -> Iterator[LHConfig]:
    with LHConfig() as config:
        yield config


def refusal(config: LHConfig, *definitions: Any) -> str:
    return " ".join(map(str, Deployment(definitions).check(config, is_required=True).breaking_changes))


async def test_the_check_sees_events_worker_supplied_functions_and_other_programs(
    bank: Bank, client: AsyncClient, config: LHConfig
) -> None:
    """03/E-1397, E-1400, E-1402, E-1403"""
    old = bank.release()
    deploy(old["sale"], old["teller"])
    await client.start(old["sale"], -1)
    await client.schedule(old["sale"], "0 0 1 1 *", key="yearly", inputs={"cents": 1})
    for edits, expected in (
        ({"(price, percent)": "(percent, price)"}, r"discount: .* old parameters \(price, percent\)"),
        ({"paid-N": "settled-N"}, "event paid-.* sends settled-"),
        (HIDDEN_DEFAULT, "latest version .* note allows None.*yearly: note"),
    ):
        new = bank.release(edits)
        assert re.search(expected, refusal(config, new["sale"], new["teller"]))
    new = bank.release(IN_YEN)
    deploy(new["quote"])
    assert refusal(config, new["charge"]) == "", "the run passes the new field on"

    copying = bank.release({"    if discount(cents": "    Price(Price(1).cents)\n    if discount(cents"})
    deploy(copying["sale"], force=True, rollback=True)
    await client.start(copying["sale"], -1)
    deploy(new["quote"], rollback=True)
    assert "result.currency is sent" in refusal(config, new["charge"])
    deploy(new["charge"], force=True)
    assert "result.currency is sent" in refusal(config, new["quote"])


@pytest.mark.slow
async def test_failed_runs_count_as_open(
    bank: Bank, client: AsyncClient, config: LHConfig, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-1401"""
    old = bank.release({"return Price(500)": "raise OSError()", "except Exception": "except KeyError"})
    deploy(old["sale"])
    async with Workers([old["sale"]]):
        await (run := await client.start(old["sale"], 1)).wait(timeout=DEADLINE_SECONDS)
    with pytest.raises(DeploymentError, match=r"(?s)1 failed run that can be rescued: event \S+ currency.*Cancel"):
        deploy(bank.release(IN_YEN)["sale"])
    assert await asyncio.to_thread(main, ["workflows", "versions"]) == 0
    assert re.search(rf"{bank.workflow} +0\.0 +0 +1 ", capsys.readouterr().out)
    command = ["deploy", f"{bank.write(IN_YEN, BANK)}:sale_{bank.number}", "--force", "--migrate"]
    assert await asyncio.to_thread(main, command) == 1
    assert f"1 run: {run.id}" in " ".join(capsys.readouterr().out.split())
    await run.cancel(force=True)
    assert not refusal(config, bank.release(IN_YEN)["sale"])


@pytest.mark.slow
async def test_an_event_loses_no_field_and_an_omitted_input_gets_the_new_default(
    bank: Bank, client: AsyncClient
) -> None:
    """03/E-1404, 09/E-1406"""
    deploy(old := bank.release({}, TILL)["till"])
    run, again, add = await client.start(old, 0), f"again-{bank.number}", f"add-{bank.number}"
    await client.schedule(old, "0 0 1 1 *", key="till", inputs={"turn": 1})
    added = 'note: str | None = "hi", day: date | None = date(2030, 1, 2), size: int | str | None = 3'
    edits = {"turn: int": f"turn: int, {added}, least: Price | None = None", "{turn}": "{note} {day.day} {size!r}"}
    deploy(new := bank.release(CURRENCY | edits, TILL)["till"])
    price = new.function.__globals__["Price"]
    async with Workers([new]):
        with pytest.raises(InvalidRequest, match=r"version 0\.0 of till.* has no field currency"):
            await run.request(add, price(500, "JPY"), timeout=DEADLINE_SECONDS)
        with pytest.raises(InvalidRequest, match="has no field currency"):
            await run.send_event(again, price(500, "JPY"))
        assert await run.request(add, price(500), timeout=DEADLINE_SECONDS) == 500
        await run.send_event(again, price(500))
        explicit = await client.start(new.name, inputs={"turn": 1, "note": None})
        assert await results(run, explicit) == ["hi 2 3", "None 2 3"]


KEYED = """
from dataclasses import dataclass, field
from littlehorse.durable import receive, workflow

@dataclass
class Price:
    cents: int

@workflow
async def invoice_N(number: str) -> str:
    return str(await receive("paid-N", Price, key=number))
"""


@pytest.mark.slow
async def test_an_event_for_a_key_loses_no_field(bank: Bank, client: AsyncClient) -> None:
    """09/E-1764: only the runs that wait for the key count, and each reads its own names."""
    renamed = {"    cents: int\n": '    amount: int = field(metadata={"formerly": "cents"})\n    unit: str = "EUR"\n'}
    deploy(old := bank.release({}, KEYED)["invoice"])
    first = await client.start(old, "a")
    deploy(new := bank.release(renamed, KEYED)["invoice"], force=True)
    runs, paid = [first, await client.start(new, "b"), await client.start(new, "c")], f"paid-{bank.number}"
    old_price, price = (each.function.__globals__["Price"] for each in (old, new))

    async def all_wait() -> bool:
        ids = (CorrelatedEventId(key=key, external_event_def_id={"name": paid}) for key in "abc")
        return all(rpc_on(config.channel(), "ListKeyWaiters")(id).results for id in ids)

    with LHConfig() as config:
        async with Workers([new]):
            await async_until(all_wait)
            with pytest.raises(InvalidRequest, match=r"version 0\.0 of invoice.* has no field unit"):
                await client.send_event(paid, "a", price(500, "JPY"))
            for key, content in (("a", price(1)), ("b", price(2, "JPY")), ("c", old_price(3))):
                await client.send_event(paid, key, content)
            expected = ["Price(cents=1)", "Price(amount=2, unit='JPY')", "Price(amount=3, unit='EUR')"]
            assert await results(*runs) == expected


@pytest.mark.slow
async def test_a_job_keeps_its_fields_whatever_was_deployed_last(bank: Bank, client: AsyncClient) -> None:
    """04/E-1405"""
    old, new = (bank.release(edits, TILL)["book"] for edits in ({}, CURRENCY))
    deploy(new)
    job = await client.run_task(new, new.function.__globals__["Price"](500, "JPY"))
    deploy(old, force=True)
    deploy(old, force=True)
    async with Workers([old]):
        assert await results(await client.run_task(old.name, {"cents": 1})) == ["Price(cents=1)"]
        await until_all_wait([job], "price.currency")
        async with Workers([new]):
            assert await results(job) == ["Price(cents=500, currency='JPY')"]


@pytest.mark.slow
async def test_a_run_with_an_open_task_moves_only_if_its_result_stays(bank: Bank, client: AsyncClient) -> None:
    """03/E-1393"""
    deploy(old := bank.release()["sale"])
    functions = Deployment([old]).task_functions()
    del functions[f"quote-{bank.number}"]
    async with Workers(functions, registers=False):
        run = await client.start(old, 1)
        await until_all_wait([run], "quote")
        deploy(bank.release(CURRENCY)["sale"], force=True)
        with pytest.raises(Conflict, match=r"It waits for quote.* result\.currency is not sent"):
            await run.migrate()
        deploy(new := bank.release({"return str(error)": "return str(error).upper()"})["sale"])
        assert await run.migrate()
    async with Workers([new]):
        assert await results(run) == ["ANN TO BOB"]


async def test_an_outdated_deployment_changes_nothing(
    bank: Bank, config: LHConfig, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """02/E-1398"""
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "2")
    deploy(bank.release(CURRENCY | {"=50": "=2"})["sale"])
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "1")
    old = bank.release()
    deploy(old["sale"])
    deploy(old["quote"])
    assert await asyncio.to_thread(main, ["limits", "get", f"bank-{bank.number}", "-o", "json"]) == 0
    assert '"running": 2' in capsys.readouterr().out
    stored = rpc_on(config.channel(), "GetTaskDefSchema")(TaskDefId(name=old["quote"].name))
    assert "currency" in stored.json


@pytest.mark.slow
async def test_clients_of_another_release_keep_their_values(bank: Bank, client: AsyncClient) -> None:
    """09/E-1396"""
    middle = bank.release(ALIAS)
    deploy(*middle.values())
    async with Workers([middle["screen"], middle["teller"]]):
        other = bank.release(CURRENCY | {"is_ok: bool": 'is_ok: bool\n    note: str = ""'})
        names = other["screen"].function.__globals__
        with pytest.raises(InvalidRequest, match="has no field currency"):
            await client.start(other["screen"], names["Price"](500, "JPY"))
        run = await client.start(other["screen"], names["Price"](500))
        await run.send_event(f"checked-{bank.number}")
        assert (await run.result(timeout=DEADLINE_SECONDS)).flagged
        unaware = bank.release({"flagged": "is_bad"})["screen"]
        run = await client.start(unaware, unaware.function.__globals__["Price"](1))
        await run.send_event(f"checked-{bank.number}")
        with pytest.raises(SerdeException, match="has the field risky, while is_bad would get its default"):
            await run.result(timeout=DEADLINE_SECONDS)
        run, approval = await client.start(other["teller"]), names[f"Approval_{bank.number}"]
        await until_all_wait([run], "user task")
        (form,) = [each async for each in run.user_tasks()]
        with pytest.raises(InvalidRequest, match="no field note"):
            await form.complete("ada", approval(True, "lost"))
        await form.complete("ada", approval(True))
        assert await run.result(timeout=DEADLINE_SECONDS)


@pytest.mark.slow
async def test_an_old_worker_fits_a_new_handler_but_not_other_names(bank: Bank, client: AsyncClient) -> None:
    """03/E-1395, 04/E-1399"""
    edits = {"class Declined(Exception)": "class CardError(Exception):\n    pass\n\nclass Declined(CardError)"}
    swapped = bank.release({"source: str, target: str": "target_: str, source_: str"})
    old, new = bank.release(), bank.release(edits | {"except Declined": "except CardError"})
    deploy(new["sale"])
    async with Workers([new["sale"], swapped["charge"]], registers=False):
        run = await client.start(new["sale"], 1)
        await until_all_wait([run], "other names than source and target")
        async with Workers([old["charge"]]):
            assert await results(run) == ["ann to bob"]


@pytest.mark.slow
async def test_a_run_moves_only_if_open_calls_keep_their_results(bank: Bank, client: AsyncClient) -> None:
    """03/E-1393"""
    old = bank.release()
    deploy(old["payout"])
    async with Workers([old["payout"]]):
        parent = await client.start(old["payout"])

        async def children() -> Any:
            return [each async for each in client.runs(old["screen"].name)]

        await async_until(children, "the child runs")
        (child,) = await children()
        await until_all_wait([child], "event")
        deploy(bank.release({"flagged": "risky"})["payout"])
        with pytest.raises(Conflict, match=r"Its parent expects the old result: result\.risky"):
            await child.migrate()
        with pytest.raises(Conflict, match=r"It waits for screen.* result\.risky is not sent"):
            await parent.migrate()
        deploy(bank.release({"first": "third"})["payout"])
        await parent.migrate()
        await child.send_event(f"checked-{bank.number}")
        assert await results(parent) == ["True third"]


@pytest.mark.slow
async def test_runs_that_may_hold_an_old_event_stay(
    bank: Bank, client: AsyncClient, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-1394"""
    deploy(sale := bank.release()["sale"])
    await client.start(sale, -1)
    path = bank.write({"    cents: int\n": "    cents: bool\n", "e(500)": "e(True)"}, BANK)
    assert await asyncio.to_thread(main, ["deploy", f"{path}:sale_{bank.number}", "--force", "--migrate"]) == 1
    assert "may hold an event of the old form" in " ".join(capsys.readouterr().out.split())


FEES = """
from functools import lru_cache
from pydantic_settings import BaseSettings
from littlehorse.durable import receive, workflow

class Settings(BaseSettings):
    fee: int = 3
    unused: int = 1

@lru_cache
def get_settings():
    return Settings()

@workflow
async def fees_N() -> int:
    return 100 + get_settings().fee
"""


async def test_a_run_needs_only_the_settings_that_it_names(bank: Bank, client: AsyncClient, config: LHConfig) -> None:
    """03/E-1397, E-1541"""
    old = bank.release({}, FEES)["fees"]
    deploy(old)
    run = await client.start(old)
    extended = bank.release({"unused: int = 1": "unused: int = 1\n    token: str"}, FEES)["fees"]
    assert refusal(config, extended) == ""
    broken = bank.release({"fee: int = 3": "", "().fee": "().unused"}, FEES)["fees"]
    assert re.search(r"setting \S+Settings.fee: the run", refusal(config, broken))
    reduced = bank.release({"unused: int = 1": "", "100": "200"}, FEES)["fees"]
    assert refusal(config, reduced) == ""
    async with Workers([reduced]):
        assert await results(run) == [103]
