"""A signed form shows and records all title values of its run, and says which of them have changed since."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Run, UserTask
from littlehorse.durable import ask_signed, receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import Consent
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import ok, serving

YES = Consent(True)
LONG_TEXT = "x" * 100_000
INVOICE_FIELDS = ("supplier", "centre", "text", "euros", "iban")


@dataclass
class Invoice:
    supplier: str
    centre: str
    text: str
    euros: Decimal
    iban: str
    scan: bytes = b""
    currency: str = "EUR"


INVOICE = Invoice("Acme", "sales", "tea", Decimal("900.50"), "DE01", scan=bytes(100_000))


@workflow(masked=["pin"])
async def wide(supplier: str, centre: str, text: str, euros: int, iban: str, pin: str, scan: bytes) -> None:
    await ask_signed(Consent, group="wide")


@workflow
async def whole_invoice(invoice: Invoice) -> None:
    await ask_signed(Consent, group="a")


@workflow(searchable=[f"invoice.{name}" for name in INVOICE_FIELDS])
async def invoice_fields(invoice: Invoice) -> None:
    await ask_signed(Consent, group="a")
    invoice = replace(invoice, iban=await receive("iban", str), currency="CHF")


@workflow(masked=["pin"])
async def amended(euros: int, pin: str, terms: str) -> tuple[int, int]:
    await ask_signed(Consent, group="a")
    euros, terms = await receive("amended", tuple[int, str])
    await ask_signed(Consent, group="b")
    pin = await receive("pin", str)  # noqa: F841  # the server shows it with the form
    return euros, len(terms)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, wide, whole_invoice, invoice_fields, amended) as client:
        yield client


@pytest.fixture
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def view(api: httpx.Client, name: str, **query: str) -> Any:
    return ok(api.get(api.base_url.join(f"/api/view/{name}"), params=query))


def page_of(api: httpx.Client, form: UserTask) -> Any:
    run, _, guid = form.id.partition("/")
    return view(api, "piece-of-work", run=run, task=guid)


def texts_of(task: Any) -> dict[str, str]:
    return {shown["name"]: shown["value"]["text"] for shown in task["about"]}


def exported(api: httpx.Client, run: Run[Any]) -> Any:
    return ok(api.get(f"/runs/{run.id}/signatures"))["signatures"]


def changes_of(signature: Any) -> list[tuple[object, ...]]:
    return [(change["kind"], change["name"], change["before"], change["value"]) for change in signature["changes"]]


def test_a_form_has_all_values_and_its_card_has_four(client: Client, api: httpx.Client) -> None:
    """06/E-5705, E-5706."""
    text = "tea " * 100 + "and gold"
    run = client.start(wide, "Acme", "sales", text, 900, "DE01", "1234", b"%PDF")
    form = open_form(run, "wide")
    values = {"supplier": "Acme", "centre": "sales", "text": text, "euros": "900", "iban": "DE01", "pin": "*****"}
    assert list(texts_of(page_of(api, form)).items()) == [*values.items(), ("scan", "a file")]
    [card] = view(api, "inbox", list="free", group="wide")["free"]
    assert list(texts_of(card)) == ["supplier", "centre", "text", "euros"]

    form.complete("ann", YES)
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(api, run)
    assert signature["values"] == values | {"euros": 900, "scan": "JVBERg=="}
    assert (signature["changes"], signature["is_changed_after_signature"]) == ([], False)
    [on_run_page] = view(api, "signatures", id=run.id)["signatures"]
    assert text in [shown["value"]["text"] for shown in on_run_page["values"]]


def test_many_long_values_are_shortened_but_none_is_dropped(client: Client, api: httpx.Client) -> None:
    """06/E-5706."""
    text = "x" * 30_000
    run = client.start(wide, text, text, text, 900, text, "1234", bytes(30_000))
    open_form(run, "wide").complete("ann", YES)
    [signature] = exported(api, run)
    assert (signature["values"]["iban"], signature["values"]["pin"]) == (text, "*****")
    assert "bytes was left out" in signature["values"]["scan"]


def test_a_record_is_shown_whole_except_for_its_long_texts(client: Client, api: httpx.Client) -> None:
    """06/E-5706, E-5707. The worker adds the default that the client has left out, which is no change."""
    given = {"iban": "DE01", "euros": "900.50", "text": LONG_TEXT, "centre": "sales", "supplier": "Acme"}
    run = client.start("whole-invoice", inputs={"invoice": given})
    form = open_form(run, "a")
    shown = texts_of(page_of(api, form))
    assert "of 100000" in shown.pop("invoice.text")
    assert list(shown.values()) == ["Acme", "sales", "900.50", "DE01", "", "EUR"]

    form.complete("ann", YES)
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(api, run)
    assert (signature["values"]["invoice"]["iban"], signature["changes"]) == ("DE01", [])
    assert len(json.dumps(signature)) < 4_000


def test_all_searchable_fields_are_recorded_and_compared(client: Client, api: httpx.Client) -> None:
    """06/E-5705, E-5707: the other fields of the record stay hidden."""
    run = client.start(invoice_fields, INVOICE)
    form = open_form(run, "a")
    values = {f"invoice.{name}": str(getattr(INVOICE, name)) for name in INVOICE_FIELDS}
    assert texts_of(page_of(api, form)) == values

    form.complete("ann", YES)
    run.send_event("iban", "XX99")
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(api, run)
    assert signature["values"] == values
    assert changes_of(signature) == [("event", "invoice.iban", "DE01", "XX99")]


def test_a_change_by_the_workflow_is_reported(
    client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """06/E-8111, E-5771. The second form has opened with the new values."""
    run = client.start(amended, 900, "1234", "net")
    first = open_form(run, "a")
    first.complete("ann", YES)
    run.send_event("amended", [90_000, "net"])
    open_form(run, "b").complete("bob", YES)
    run.send_event("pin", "1234")
    run.result(timeout=DEADLINE_SECONDS)

    ann, bob = exported(api, run)
    assert changes_of(ann) == [("event", "euros", 900, 90_000)]
    assert (ann["changes"][0]["by"], ann["is_changed_after_signature"]) == ("amended", True)
    assert (bob["values"]["euros"], bob["changes"], bob["is_changed_after_signature"]) == (90_000, [], False)
    [change] = page_of(api, first)["forcedChanges"]
    assert [change[key] for key in ("by", "name", "before", "after")] == ["amended", "euros", "900", "90000"]

    sentence = "amended changed euros from 900 to 90000"
    run_page = view(api, "signatures", id=run.id)
    assert run_page["changes"] == [{"text": sentence, "time": change["time"]}]
    assert [signature["isChanged"] for signature in run_page["signatures"]] == [True, False]
    assert main(["runs", "describe", run.id]) == 0
    assert re.search(f"Values were changed after a signature:\n.*{sentence}", capsys.readouterr().out)


def test_a_hidden_change_is_reported_without_its_content(client: Client, api: httpx.Client) -> None:
    """06/E-5707: one value is masked, and the other changes in the part that is left out."""
    run = client.start(amended, 900, "1234", f"{LONG_TEXT}a{LONG_TEXT}")
    open_form(run, "a").complete("ann", YES)
    run.send_event("amended", [900, f"{LONG_TEXT}b{LONG_TEXT}"])
    open_form(run, "b").complete("bob", YES)
    run.send_event("pin", "9876")
    run.result(timeout=DEADLINE_SECONDS)
    terms, pin = changes_of(exported(api, run)[0])
    assert (pin, terms[1]) == (("event", "pin", "*****", "*****"), "terms")


def test_a_forced_change_does_not_hide_a_later_one(client: Client, api: httpx.Client) -> None:
    """06/E-5771."""
    run = client.start(amended, 900, "1234", "net")
    open_form(run, "a").complete("ann", YES)
    eventually(lambda: run.waits_for("amended"), "it has taken the answer")
    run.set_variable("euros", 950, force=True)
    correction = ("correction", "euros", 900, 950)
    assert changes_of(exported(api, run)[0]) == [correction]
    run.send_event("amended", [90_000, "net"])
    open_form(run, "b")
    assert changes_of(exported(api, run)[0]) == [correction, ("event", "euros", 900, 90_000)]
