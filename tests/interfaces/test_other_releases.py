"""A value means the same when its writer and its reader have different releases of a class."""

import asyncio
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import AsyncClient, Client, InvalidRequest, Run, StartsFailed
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.client.synchronous.prepared import JobStart
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest
from littlehorse.outbox.sender import _StoredJobCall
from littlehorse.outbox.writer import _job_message, written_tasks
from littlehorse.testing import Server, until
from tests.cli.conftest import Result
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import ok, serving

Lh = Callable[[str], Result]

PAYMENTS = """
from dataclasses import dataclass, field
from decimal import Decimal
from pydantic import AliasChoices, BaseModel, Field
from littlehorse.durable import receive, task, workflow

@dataclass
class Pay:
    cents: int = 0
    rate: Decimal = Decimal(1)

@task
def fetch_N() -> Pay:
    raise ValueError("down")

@task
def show_N(text: str) -> str:
    return text

@workflow
async def pay_N(pay: Pay, parts: dict[str, Pay]) -> str:
    await receive("go-N")
    await show_N("last")
    return f"{pay.cents} {[it.cents for it in parts.values()]}"

@workflow
async def fetched_N() -> str:
    pay = await fetch_N()
    return f"{pay.cents} {pay.rate}"
"""
FIELD = "    cents: int = 0\n"
RENAMED = {
    FIELD: '    amount: int = field(default=0, metadata={"formerly": "cents"})\n    unit: str = "EUR"\n',
    ".cents": ".amount",
}
MODEL = {"@dataclass\nclass Pay:": "class Pay(BaseModel):"}
ALIAS = '    amount: int = Field(0, validation_alias=AliasChoices("cents", "amount"))\n    unit: str = "EUR"\n'
NO_UNIT = r"version 0\.0 of \S+ has no field unit, and would drop its value"


class Rollout:
    """A run of each workflow of the first release, and the deployed second release."""

    def __init__(self, shop: Shop, client: Client, old: dict[str, Any], edits: dict[str, str]) -> None:
        self.event = f"go-{shop.number}"
        self.step = f"show-{shop.number}"
        self.waiting = client.start(old["pay"].name, inputs={"pay": {"cents": 1}, "parts": {}})
        self.ended = client.start(old["pay"].name, inputs={"pay": {"cents": 1}, "parts": {}})
        self.failed = client.start(old["fetched"].name)
        assert (self.finish(self.ended), self.failed.wait(DEADLINE_SECONDS)) == ("1 []", "ERROR")
        self.new = release(shop, PAYMENTS, edits)
        self.pay = self.new["pay"].function.__globals__["Pay"]

    def finish(self, run: Run) -> Any:
        run.send_event(self.event)
        return run.result(timeout=DEADLINE_SECONDS)


def release(shop: Shop, text: str, edits: dict[str, str] | None = None) -> dict[str, Any]:
    return {each.name.partition("-")[0]: each for each in shop.load(edits, text)}


@contextmanager
def working(server: Server, *definitions: Any) -> Iterator[None]:
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(server.workers, *definitions)),
    ):
        yield


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lh_server: Server) -> Shop:
    return Shop(tmp_path, monkeypatch)


@pytest.fixture(params=["dataclass", "model"])
def rollout(request: pytest.FixtureRequest, shop: Shop, lh_server: Server) -> Iterator[Rollout]:
    first, second = ({}, RENAMED) if request.param == "dataclass" else (MODEL, MODEL | RENAMED | {FIELD: ALIAS})
    old = release(shop, PAYMENTS, first)
    with Client() as client:
        with working(lh_server, old["pay"], old["fetched"]):
            rollout = Rollout(shop, client, old, second)
        with working(lh_server, rollout.new["pay"], rollout.new["fetched"]):
            yield rollout


def test_corrections_and_results_get_the_field_names_of_the_run(rollout: Rollout) -> None:
    """09/E-1406"""
    pay, in_yen = rollout.pay(amount=500), rollout.pay(amount=500, unit="JPY")
    for change in (
        lambda: rollout.waiting.set_variable("pay", in_yen),
        lambda: rollout.waiting.set_variable("pay", {"unit": "JPY"}),
        lambda: rollout.ended.rerun(rollout.step, variables={"pay": in_yen}),
        lambda: rollout.failed.rescue(result=in_yen),
    ):
        with pytest.raises(InvalidRequest, match=NO_UNIT):
            change()
    rollout.waiting.set_variable("pay", pay)
    rollout.waiting.set_variable("parts", {"a": pay, "b": {"amount": 7}, "c": {"cents": 8}})
    assert rollout.finish(rollout.waiting) == "500 [500, 7, 8]"
    assert rollout.ended.rerun(rollout.step, variables={"pay": pay}).result(timeout=DEADLINE_SECONDS) == "500 []"
    rollout.failed.rescue(result=pay)
    assert rollout.failed.result(timeout=DEADLINE_SECONDS) == "500 1"


def test_a_repair_that_migrates_takes_the_fields_of_the_latest_version(rollout: Rollout) -> None:
    """09/E-1406"""
    in_yen = rollout.pay(amount=500, unit="JPY")
    again = rollout.ended.rerun(rollout.step, variables={"pay": in_yen}, migrate=True)
    assert again.result(timeout=DEADLINE_SECONDS) == "500 []"
    assert again.variable("pay", rollout.pay) == in_yen
    rollout.failed.rescue(result=in_yen, migrate=True)
    assert rollout.failed.result(timeout=DEADLINE_SECONDS) == "500 1"


def test_lh_gives_a_supplied_result_the_field_names_of_the_run(rollout: Rollout, lh: Lh) -> None:
    """09/E-1406, 03/E-5301"""
    rescue = f"runs rescue {rollout.failed.id} --result "
    refused = lh(rescue + """'{"unit": "JPY"}'""")
    assert (refused.exit_code, "has no field unit" in refused.err) == (1, True)
    assert lh(rescue + """'{"amount": 500, "rate": 123456789012345678.90}'""").exit_code == 0
    assert rollout.failed.result(timeout=DEADLINE_SECONDS) == "500 123456789012345678.90"


def test_a_bulk_rerun_gives_its_values_the_field_names_of_each_run(rollout: Rollout, lh: Lh) -> None:
    """09/E-1406"""
    name = rollout.new["pay"].name
    rerun = f"repairs rerun {name} --status completed --from {rollout.step} --set "
    refused = lh(rerun + """'pay={"unit": "JPY"}'""")
    assert "has no field unit" in refused.out + refused.err
    assert lh(rerun + """'pay={"amount": 500, "rate": 19.90}'""").exit_code == 0
    with Client() as client:
        (again,) = until(
            lambda: [it for it in client.runs(name) if it.id not in (rollout.waiting.id, rollout.ended.id)]
        )
        assert again.result(timeout=DEADLINE_SECONDS) == "500 []"
        assert again.variable("pay")["rate"] == "19.90"


def test_the_values_for_a_job_get_the_field_names_of_its_task(shop: Shop, lh_server: Server, lh: Lh) -> None:
    """09/E-1406, 03/E-5301, for a client that is newer than the deployment."""
    edits = {"def fetch_N()": "def fetch_N(pay: Pay)", "await fetch_N()": "await fetch_N(Pay())"}
    old = release(shop, PAYMENTS, edits)["fetch"]
    with Client() as client:
        with working(lh_server, old):
            job = client.run_task(old, old.function.__globals__["Pay"]())
            assert job.wait(DEADLINE_SECONDS) == "ERROR"
        pay = release(shop, PAYMENTS, edits | RENAMED)["fetch"].function.__globals__["Pay"]
        with pytest.raises(InvalidRequest, match=r"has no field unit.*Deploy this program first"):
            job.set_variable("pay", pay(unit="JPY"))
        assert lh(f"variables set {job.id} pay " + """'{"rate": 19.90}'""").exit_code == 0
        assert job.variable("pay")["rate"] == "19.90"
        job.set_variable("pay", pay(amount=7))
        job.rescue(result=pay(amount=500))
        assert (job.variable("pay")["cents"], job.result(timeout=DEADLINE_SECONDS).cents) == (7, 500)


CHARGE = """
import os
from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from pydantic import BaseModel, SecretStr
from littlehorse.durable import task

@dataclass
class Bank:
    name: str = "EUR bank"
    token: SecretStr = SecretStr("hidden")
    fee: Any = Decimal("1.5")

class Pay(BaseModel):
    cents: int
    currency: str = "EUR"
    region: str = os.environ.get("REGION_OF_TEST", "north")

@task(reveals=True)
def charge_N(pay: Pay, bank: Bank) -> str:
    return f"{pay.currency} {sorted(pay.model_fields_set)} {bank.name} {bank.token.get_secret_value()} {bank.fee!r}"
"""


def test_a_job_gets_the_defaults_of_fields_at_its_start(shop: Shop, lh_server: Server, lh: Lh) -> None:
    """03/E-1880, through every interface."""
    deploy(old := release(shop, CHARGE)["charge"])
    jobs, inputs, classes = f"task-{old.name}", {"pay": {"cents": 5}, "bank": {}}, old.function.__globals__
    with Client() as client, serving(lh_server.address) as api:
        runs = [client.run_task(old, classes["Pay"](cents=5), classes["Bank"]()), client.start(jobs, inputs=inputs)]
        assert lh(f"tasks start {old.name} --id lh --input '{json.dumps(inputs)}'").exit_code == 0
        ok(api.post(f"/workflows/{jobs}/runs?key=http", json=inputs), 201)
        runs.append(client.run_by_id(client.schedule(old, "0 0 1 1 *", inputs=inputs).run_now().run_id or ""))
        with LHConfig() as config:
            stored = json.dumps(stored_schemas(old.name, config, DEADLINE_SECONDS))
            wf_spec = config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name=jobs))
            of_assistant = Workflow(wf_spec, task_schemas=stored).read_inputs(inputs)
            config.stub().RunWf(RunWfRequest(wf_spec_name=jobs, id="assistant", variables=of_assistant))
        assert not any(secret in stored for secret in ("north", "hidden"))
        runs += map(client.run, ("lh", "http", "assistant"))
        with working(lh_server, release(shop, CHARGE, {"EUR": "USD"})["charge"]):
            results = {it.result(timeout=DEADLINE_SECONDS) for it in runs}
            assert results == {"EUR ['cents'] EUR bank hidden Decimal('1.5')"}
            assert client.start(jobs, inputs=inputs).result(timeout=DEADLINE_SECONDS).startswith("USD")


TOTAL = (
    PAYMENTS.partition("@task")[0]
    + """
@task
def total_N(pay: Pay | None, parts: dict[str, Pay]) -> str:
    return f"{pay.cents} {[it.cents for it in parts.values()]}"

@workflow
async def sum_N(pay: Pay | None, parts: dict[str, Pay]) -> str:
    return await total_N(pay, parts)
"""
)
NO_UNIT_IN_TASK = r"Invalid value of pay: the deployed task \S+ has no field unit.*Deploy this program first"
YEARLY = "0 0 1 1 *"


@pytest.fixture(params=["dataclass", "model"])
def undeployed(request: pytest.FixtureRequest, shop: Shop, lh_server: Server) -> Iterator[dict[str, Any]]:
    """The second release with its class `Pay`, while the first one is deployed."""
    first, second = ({}, RENAMED) if request.param == "dataclass" else (MODEL, MODEL | RENAMED | {FIELD: ALIAS})
    with working(lh_server, *release(shop, TOTAL, first).values()):
        new = release(shop, TOTAL, second)
        yield new | {"Pay": new["total"].function.__globals__["Pay"]}


def test_a_job_gets_the_field_names_of_the_deployed_task(undeployed: dict[str, Any]) -> None:
    """09/E-1396"""
    total, pay, in_yen = undeployed["total"], undeployed["Pay"](amount=5), undeployed["Pay"](unit="JPY")

    async def start_asynchronously() -> Any:
        async with AsyncClient() as client:
            return await (await client.run_task(total, pay, {"a": pay})).result(timeout=DEADLINE_SECONDS)

    assert asyncio.run(start_asynchronously()) == "5 [5]"
    with Client() as client:
        with pytest.raises(InvalidRequest, match=NO_UNIT_IN_TASK):
            client.run_task(total, in_yen, {})
        with pytest.raises(StartsFailed, match=NO_UNIT_IN_TASK):
            client.start_many([client.task(total).prepare(in_yen, {})])
        (started,) = client.start_many([client.task(total).prepare(pay, {"a": pay})])
        runs = [started, client.run_task(total, pay, {"a": pay})]
        assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == ["5 [5]"] * 2


def test_a_job_keeps_its_values_without_the_function(
    undeployed: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/E-1396, for a task that is known only by its name, and for the sender of an outbox."""
    total, pay = undeployed["total"], undeployed["Pay"](amount=5)
    message = _job_message(total, {"key": "stored"}, {}, (pay, {"a": pay}), {}, shares_keywords=False)
    monkeypatch.delitem(written_tasks, total.name)
    monkeypatch.setattr("littlehorse.client.starts.job_call.known_task", lambda name: None)
    with Client() as client:
        stored = JobStart(client._connection, client._jobs, _StoredJobCall(message))._start()
        runs = [stored, client.run_task(total.name, pay, parts={"a": pay})]
        assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == ["5 [5]"] * 2


def test_a_job_keeps_the_fields_of_a_renamed_parameter(shop: Shop, lh_server: Server) -> None:
    """09/E-1396"""
    with working(lh_server, release(shop, TOTAL)["total"]), Client() as client:
        total = release(shop, TOTAL, RENAMED | {"total_N(pay:": "total_N(paid:", "{pay.": "{paid."})["total"]
        job = client.run_task(total, total.function.__globals__["Pay"](amount=5), {})
        assert job.result(timeout=DEADLINE_SECONDS) == "5 []"


@pytest.mark.parametrize("target", ["total", "sum"])
def test_a_schedule_gets_the_deployed_field_names(undeployed: dict[str, Any], target: str) -> None:
    """09/E-1396"""
    pay = undeployed["Pay"]
    inputs = {"pay": pay(amount=5), "parts": {"a": {"amount": 6}}}
    with Client() as client:
        with pytest.raises(InvalidRequest, match="has no field unit"):
            client.schedule(undeployed[target], YEARLY, inputs=inputs | {"pay": pay(unit="JPY")})
        for _ in range(2):  # the second call finds the schedule
            schedule = client.schedule(undeployed[target], YEARLY, key=target, inputs=inputs)
        assert client.run_by_id(schedule.run_now().run_id or "").result(timeout=DEADLINE_SECONDS) == "5 [6]"
        schedule.update(inputs={"pay": pay(amount=7), "parts": {"a": pay(amount=8)}})
        assert client.run_by_id(schedule.run_now().run_id or "").result(timeout=DEADLINE_SECONDS) == "7 [8]"


def test_jobs_share_one_reading_of_the_schemas(shop: Shop, lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1396"""
    for name in ("RECENT_SECONDS", "RENEWAL_SECONDS"):
        monkeypatch.setattr(f"littlehorse.client.recent.{name}", DEADLINE_SECONDS)
    deploy(total := release(shop, TOTAL)["total"])
    with Client() as client:
        client.run_task(total, None, {})
        monkeypatch.setattr(client._connection, "fetch_with", None)
        assert client.run_task(total, total.function.__globals__["Pay"](), {}).is_new
