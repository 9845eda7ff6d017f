"""Answers and events arrive as they were given, and one that a worker cannot read does not lose the run."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any

import pytest
from pydantic import BaseModel, ConfigDict, Field, NaiveDatetime, PastDate

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import record_schema
from littlehorse._values.converter.type_hints import from_typed_value
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.schema_values import answer_value, screened, sent_value
from littlehorse._values.schemas import schema_of
from littlehorse._web.api.interfaces import EventInterface, _closed
from littlehorse._web.dashboard.forms.fields import fields_of
from littlehorse._web.dashboard.forms.reading import FormInput, Reading
from littlehorse._web.dashboard.forms.sources import Form
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client import Client, InvalidRequest, Run, RunFailed
from littlehorse.client.catalog.answers import Answers
from littlehorse.durable import ask, on, receive, until, workflow
from littlehorse.model import ExternalEventDef, PutExternalEventDefRequest
from tests.support import driver
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.forms.conftest import open_task, serve
from tests.web.dashboard.forms.test_schemas import answer, submit


@dataclass
class Grant:
    """A form whose fields lose their values in the types of a UserTaskDef."""

    limit: int | None = 100
    note: str | None = "none given"
    reference: int | str = 0
    days: int = 3
    copies: list[int] | None = None


class Color(Enum):
    """A choice."""

    RED = "red"


class Paint(BaseModel):
    """A model whose default is not what it reads back, and which keeps unknown fields."""

    model_config = ConfigDict(use_enum_values=True, extra="allow")
    litres: int = Field(alias="Litres")
    color: Color = Color.RED


class Code(BaseModel):
    """A form without validators whose rule no schema has."""

    day: PastDate


@dataclass
class Even:
    """A record whose constructor raises something other than a ValueError."""

    number: int

    def __post_init__(self) -> None:
        if self.number % 2:
            raise ArithmeticError("odd")


@workflow
async def grant(prefill: dict[str, Any]) -> str:
    return repr(await ask(Grant, group="grants", prefill=prefill))


@workflow
async def ask_twice() -> str:
    code = await ask(Code, group="codes")
    even = await ask(Even, group="codes")
    return f"{code.day} {even.number}"


@workflow
async def receive_even(way: str) -> int:
    if way == "timed":
        return (await asyncio.wait_for(receive("even", Even), 3600)).number
    if way == "gathered":
        return (await asyncio.gather(receive("even", Even)))[0].number
    return (await receive("even", Even)).number


@workflow
async def wizard() -> str:
    count = await receive("step", int)
    paint = await receive("step", Paint)
    return f"{count} {paint.litres}"


@workflow
async def bounded() -> int:
    found = []

    @on("bonus")
    def add(bonus: Annotated[int, Field(gt=0)]) -> None:
        found.append(bonus)

    quantity = await receive("quantity", Annotated[int, Field(gt=0)])
    await until(lambda: bool(found))
    return quantity + found[0]


@workflow
async def corrected(reference: int | str) -> str:
    answered = await receive("maybe", bool | None)
    return repr((reference, answered))


@workflow(masked=["iban"])
async def confirm_account(iban: str) -> int:
    return (await ask(Grant, group="grants", prefill={"note": iban})).days


@pytest.fixture(scope="module")
def client(shop: driver.Client) -> Iterator[Client]:
    """A client of the server."""
    as_earlier = PutExternalEventDefRequest(name="step", content_type={"return_type": {"primitive_type": "INT"}})
    shop.stub.PutExternalEventDef(as_earlier)
    serve(shop, [grant, ask_twice, receive_even, wizard, bounded, corrected, confirm_account])
    with Client(shop.config) as opened:
        yield opened


def result_of(run: Run[Any]) -> Any:
    """Waits for the result."""
    return run.result(timeout=driver.DEADLINE_SECONDS)


@pytest.mark.parametrize(
    ("prefill", "answers", "expected"),
    [
        ({}, Grant(None, None, "7"), Grant(None, None, "7")),
        ({"limit": None, "days": None}, {"reference": "7"}, Grant(None, reference="7")),
        ({"limit": 5}, {"limit": None, "days": None, "copies": "[1]", "note": "7"}, Grant(None, "7", copies=[1])),
    ],
)
def test_the_client_answers_exactly(client: Client, prefill: Any, answers: Any, expected: Grant) -> None:
    """03/E-1350: null is no default, and text stays text."""
    run = client.start(grant, prefill)
    open_task(run).complete("ada", answers)
    assert result_of(run) == repr(expected)


def test_the_inbox_keeps_null(browser: Browser, client: Client) -> None:
    """03/E-1350: a prefilled one, and a chosen one in a draft."""
    run = client.start(grant, {"note": None})
    task = open_task(run)
    assert answer(browser, task, {"limit/": None}, "SaveUserTaskRunProgress").status == 200
    assert answer(browser, task, {"days": "4"}).status == 200
    assert result_of(run) == repr(Grant(None, None, days=4))


def test_an_unreadable_answer_opens_the_form_again(client: Client) -> None:
    """03/E-1351."""
    run = client.start(ask_twice)
    notes = []
    for answers in ({"day": "9999-01-01"}, {"day": "2020-01-01"}, {"number": 1}, {"number": 2}):
        notes.append((task := open_task(run)).notes)
        task.complete("ada", answers)
    assert result_of(run) == "2020-01-01 2"
    assert ("in the past" in notes[1], "odd" in notes[3]) == (True, True)


@pytest.mark.parametrize("way", ["plain", "timed", "gathered"])
def test_a_rescue_waits_for_another_event(client: Client, way: str) -> None:
    """03/E-1352."""
    run = client.start(receive_even, way)
    run.send_event("even", {"number": 1})
    with pytest.raises(RunFailed, match=r"ERROR.*odd"):
        result_of(run)
    run.rescue()
    run.send_event("even", {"number": 2})
    assert result_of(run) == 2


def test_an_event_has_several_types(client: Client) -> None:
    """03/E-1353, and 03/E-1352 at a shortcut. The model's default is no reason to refuse it."""
    run = client.start(wizard)
    run.send_event("step", {"Litres": 1})
    with pytest.raises(RunFailed, match="ERROR"):
        result_of(run)
    run.rescue()
    run.send_event("step", 3)
    run.send_event("step", {"Litres": 2})
    assert result_of(run) == "3 2"


def test_bounds_may_be_written_where_an_event_is_received(client: Client) -> None:
    """03/E-1353."""
    run = client.start(bounded)
    for name in ("quantity", "bonus"):
        with pytest.raises(InvalidRequest, match="than 0"):
            run.send_event(name, 0)
        run.send_event(name, 2)
    assert result_of(run) == 4


@pytest.mark.slow
def test_lh_reads_unions_by_their_schemas(client: Client, shop: driver.Client) -> None:
    """03/E-1354."""
    run = client.start(corrected, 1)
    driver.eventually(lambda: run.waits_for("maybe"), "the wait")
    host, _, port = shop.config.bootstrap_server.rpartition(":")
    settings = os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port}
    for command in (["variables", "set", run.id, "reference", "seven"], ["events", "send", run.id, "maybe", "null"]):
        subprocess.run([sys.executable, "-m", "littlehorse._cli.main", *command], env=settings, check=True)
    assert result_of(run) == "('seven', None)"


@pytest.mark.parametrize(("text", "expected"), [("seven", "seven"), ("7", 7), ('"7"', "7")])
def test_the_dashboard_corrects_unions_as_lh_does(browser: Browser, client: Client, text: str, expected: Any) -> None:
    """03/E-1354."""
    run = client.start(corrected, 1)
    request = {"wfRunId": {"id": run.id}, "name": "reference"}
    assert submit(browser, "SetVariable", request, texts={"reference": text}).status == 200
    run.send_event("maybe", True)
    assert result_of(run) == repr((expected, True))


@dataclass
class Charge:
    """A record with a part of the fields of another one."""

    amount: int


@dataclass
class Refund:
    """The other one."""

    amount: int
    risk_score: int = 0


def test_the_chosen_member_of_a_union_is_sent() -> None:
    """03/E-1378: even if only its defaults tell it from the other."""
    schema = schema_of(Charge | Refund)
    form = Form(fields_of(record_schema({"it": schema}) | schema), lambda _, it: sent_value(it, {}, {}))
    sent = Reading(form, FormInput({"it/": "1", "it/1/amount": "5"}), {}).values["it"]
    assert from_typed_value(sent, Charge | Refund) == Refund(5)


def test_a_webhook_and_an_assistant_lose_nothing_silently() -> None:
    """03/E-1242, E-1381: the server gets a misspelled field, and all digits."""
    schema, decimal = schema_of(Refund), schema_of(Decimal)
    assert screened({"amount": 1, "riskScore": 9, "new": 1}, [schema], schema, True) == {"amount": 1, "riskScore": 9}
    assert EventInterface(ExternalEventDef(), {}).read_content(read_json("19.90")).json_obj == "19.90"
    with pytest.raises(ValueMismatch, match="15 digits"):
        screened(1.234567890123456789, [decimal], decimal)


def test_a_model_may_allow_other_fields_and_aliases() -> None:
    """03/E-1354."""
    schema = _closed(schema_of(Paint))  # as the HTTP API has it
    assert screened({"litres": 1, "shade": "dark"}, [schema], schema) == {"litres": 1, "shade": "dark"}
    stored = '{"properties": {"litres": {"type": "integer", "x-aliases": [["Litres"]]}}}'
    form = Answers(InboxTask(form={"fields": [{"name": "litres", "type": "INT"}]}, form_schema=stored))
    assert form.read({"Litres": 1})["litres"].int == 1
    with pytest.raises(ValueMismatch, match="two of its names"):
        form.read({"Litres": 1, "litres": 2})


def test_an_answer_in_json_has_no_number_that_would_be_rounded() -> None:
    """03/E-1271."""
    with pytest.raises(ValueMismatch, match="64 bits"):
        answer_value([2**70], schema := schema_of(list[Any]), schema)


@dataclass
class Slot:
    """A record with a field that nobody enters."""

    at: NaiveDatetime
    label: str = field(init=False, default="")


def test_a_form_reads_a_time_without_a_zone_as_it_is_typed() -> None:
    """03/E-1354. It has no field for what a constructor does not take."""
    root = record_schema({"slot": (schema := schema_of(Slot))}, ["slot"]) | {"$defs": schema["$defs"]}
    form = Form(fields_of(root), lambda _, content: sent_value(content, schema, root))
    assert [each.name for each in form.fields["slot"].parts or ()] == ["at"]
    reading = Reading(form, FormInput({"slot/at": "2026-07-01 10:00"}, "Europe/Berlin"), {})
    assert reading.values["slot"].json_obj == '{"at": "2026-07-01T10:00:00"}'
    with pytest.raises(RequestError, match="without a time zone"):
        Reading(form, FormInput({"slot/at": "2026-07-01T10:00:00+02:00"}), {})


def test_a_masked_prefill_masks_the_answers_but_not_a_result_that_is_computed_from_them(client: Client) -> None:
    """03/E-1371."""
    run = client.start(confirm_account, "DE02")
    (task := open_task(run)).complete("ann", {"days": 4})
    assert (task.answers["note"], result_of(run)) == ("*****", 4)


def test_the_client_reads_answers_as_data(client: Client) -> None:
    """03/E-1377."""
    task = open_task(client.start(grant, {"copies": [1, 2], "reference": "7", "note": "[1]"}))
    assert task.answers == {"copies": [1, 2], "reference": "7", "note": "[1]"}
    task.complete("ann", task.answers | {"reference": 7})
    assert task.answers["reference"] == 7
