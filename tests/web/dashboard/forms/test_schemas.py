"""The forms of Python workflows have the fields of their schemas, and say at which field a value is wrong."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any

import pytest

from littlehorse.client import Client, UserTask
from littlehorse.durable import DirectRun, ask, workflow
from littlehorse.model import GetLatestUserTaskDefRequest, VariableType
from tests.support import driver
from tests.web.dashboard.conftest import Browser, Response
from tests.web.dashboard.forms import workflows
from tests.web.dashboard.forms.conftest import open_task
from tests.web.dashboard.forms.workflows import REMINDERS, Card, Invoice, Line, Order, Release, Review, Speed
from tests.web.dashboard.test_forms import submit

TEXTS = {
    "mode": "dry-run",
    "order/day": "24.12.2026",
    "order/lines/": "0,4",
    "order/lines/0/item": "tea\n",
    "order/lines/0/price": "12345678901234567890.10",
    "order/lines/4/item": "cocoa",
    "order/lines/4/price": "3",
    "order/payment/": "0",
    "order/payment/0/number": "4111",
}
LINES = [Line("tea", Decimal("12345678901234567890.10")), Line("cocoa", Decimal(3))]
ORDER = Order(date(2026, 12, 24), LINES, Card("card", "4111"))


def start(browser: Browser, texts: dict[str, Any], **form: str) -> Response:
    """Submits the start form of `ship`."""
    return submit(browser, "RunWf", {"wfSpecName": "ship"}, texts=texts, **form)


def result_of(client: Client, started: Response) -> str:
    """Returns what `ship` has got."""
    assert started.status == 200, started.json
    return client.run_by_id(started.json["id"]["id"]).result(str, timeout=driver.DEADLINE_SECONDS)


def answer(browser: Browser, task: UserTask, texts: dict[str, Any], rpc: str = "CompleteUserTaskRun") -> Response:
    """Submits the form of a task."""
    run, guid = task.id.split("/")
    request = {"userTaskRunId": {"wfRunId": {"id": run}, "userTaskGuid": guid}, "userId": "ada"}
    return submit(browser, rpc, request, texts=texts)


def test_switching_between_json_and_fields_keeps_the_input(browser: Browser, client: Client) -> None:
    """03/E-1388: also over the values of an earlier run. What the other view cannot show is refused."""

    def switch(texts: dict[str, Any], like: str = "") -> Response:
        return submit(
            browser, "switch", {"name": "ship", "version": "0.0", "like": like, "field": "order"}, texts=texts
        )

    order = {path: text for path, text in TEXTS.items() if path != "mode"} | {"order/discount/": None}
    other = {"order/lines/": "0,4,5", "order/lines/5/item": "x", "order/lines/5/price": "1", "order/discount": "9"}
    labels = {"order/labels/": "0", "order/labels/0/0": "a", "order/labels/0/1": "2", "order/lines/0/quantity": "7"}
    like = start(browser, TEXTS | other | labels).json["id"]["id"]
    as_json = switch(order).json
    assert list(as_json) == ["order"]
    expected = repr((replace(ORDER, discount=None), "live", Speed.NORMAL, 7, None, 2.5))
    for texts, earlier in ((as_json, ""), (switch(as_json).json, ""), (switch(as_json, like).json, like)):
        assert result_of(client, start(browser, texts | {"mode": "live"}, like=earlier)) == expected
    assert '"quantity": 7' in switch({}, like).json["order"]
    assert list(switch({"order/day": "soon"}).json["fields"]) == ["order/day"]
    for text in ("{", "[]", '{"payment": {"kind": "cash"}}', '{"lines": [{"quantity": null}]}'):
        assert list(switch({"order": text}).json["fields"]) == ["order"]


def test_a_correction_has_no_mistyped_field(browser: Browser, client: Client) -> None:
    """03/E-1552"""
    request = {"wfRunId": {"id": start(browser, TEXTS).json["id"]["id"]}, "name": "order"}
    refused = submit(browser, "SetVariable", request, texts={"order": '{"discont": 1}'})
    assert "has no field 'discont'" in refused.json["fields"]["order"]


def test_a_run_gets_what_was_entered(browser: Browser, client: Client) -> None:
    """03/E-1274. Another run like it differs only in what was changed, also inside a list."""
    first = start(browser, TEXTS)
    assert result_of(client, first) == repr((ORDER, "dry-run", Speed.NORMAL, 7, None, 2.5))
    changes = {
        "order/lines/": "1",
        "order/payment/": "1",
        "order/discount/": None,
        "order/labels/": "0",
        "order/labels/0/0": "a.b",
        "order/labels/0/1": "2",
        "reference/": "1",
        "reference/1": "7",
        "window/": "all",
        "window/0": "9:30",
        "window/1": "1h 30min",
        "insured/": None,
    }
    order = Order(ORDER.day, LINES[1:], Invoice("invoice"), None, {"a.b": 2})
    expected = (order, "dry-run", Speed.NORMAL, "7", (time(9, 30), timedelta(minutes=90)), None)
    assert result_of(client, start(browser, changes, like=first.json["id"]["id"])) == repr(expected)


@pytest.mark.parametrize(
    ("changes", "problems"),
    [
        ({"mode": "Dry-run"}, {"mode": "Choose one of dry-run, live."}),
        ({"order/lines/4/quantity": "100"}, {"order/lines/4/quantity": "It must be at most 99."}),
        (
            {"order/lines/0/item": " \u00a0", "order/payment/": None, "order/day": "01/02/2026"},
            {"order/lines/0/item": "This is needed.", "order/payment": "This is needed.", "order/day": "It is either"},
        ),
        ({"order": '{"dya": "2026-12-24"}'}, {"order": "It has no field 'dya'"}),
        ({"order": '{"day": "2026-12-24", "lines": [1]}'}, {"order": ""}),
        ({"window/": "all", "window/0": "14.30", "window/1": "5"}, {"window/0": "Write hours", "window/1": "Write a"}),
    ],
)
@pytest.mark.usefixtures("client")
def test_problems_are_at_their_fields(browser: Browser, changes: dict[str, Any], problems: dict[str, str]) -> None:
    """03/E-1275: those of the texts, and those that the server finds."""
    refused = start(browser, TEXTS | changes)
    assert refused.status == 400
    assert {path: text[: len(problems.get(path, text))] for path, text in refused.json["fields"].items()} == problems


@pytest.mark.parametrize(
    ("mark", "text", "number"),
    [(".", "1.500", 1.5), (".", "1,500", None), (",", "1,500", 1.5), (",", "1.500", None), (",", "1.500,5", 1500.5)],
)
def test_numbers_follow_the_language(browser: Browser, client: Client, mark: str, text: str, number: Any) -> None:
    """03/E-1276: a mark that may group digits is refused."""
    started = start(browser, TEXTS | {"insured": text}, mark=mark)
    if number is None:
        assert started.json["fields"] == {"insured": f"It can mean 1{mark}500 or 1500: write it without separators."}
    else:
        assert result_of(client, started).endswith(f", {number})")


def test_an_event_has_the_fields_that_its_run_expects(browser: Browser, client: Client) -> None:
    """03/E-1274: its definition declares no type for a list."""
    run = client.start(workflows.amend)
    field = browser.view("event-form", name="amended", run=run.id)["field"]
    assert [part["title"] for part in field["parts"][0]["parts"]] == ["Item", "Price", "Quantity"]
    request = {"wfRunId": {"id": run.id}, "externalEventDefId": {"name": "amended"}}
    texts = {"content/": "0", "content/0/item": "tea", "content/0/price": "9.90"}
    refused = submit(browser, "PutExternalEvent", request, texts=texts | {"content/0/quantity": "0"})
    assert refused.json["fields"] == {"content/0/quantity": "It must be at least 1."}
    assert submit(browser, "PutExternalEvent", request, texts=texts).status == 200
    assert run.result(timeout=driver.DEADLINE_SECONDS) == repr([Line("tea", Decimal("9.90"))])


def test_a_model_is_a_form(browser: Browser, client: Client, shop: driver.Client) -> None:
    """03/E-1270, 03/E-1271, 03/E-1273: it is filled in, keeps a draft, and returns if its validator refuses it."""
    run = client.start(workflows.review, "reviewers")
    task = open_task(run)
    definition = shop.stub.GetLatestUserTaskDef(GetLatestUserTaskDefRequest(name="review"))
    assert [(it.display_name, VariableType.Name(it.type), it.required) for it in definition.fields] == [
        ("Decision", "STR", True),
        ("Amount in euros", "STR", True),
        ("Due", "STR", False),
        ("Notify", "BOOL", False),
        ("Lines", "STR", False),
        ("Reason", "STR", False),
    ]
    assert task.answers == {"amount": "1.125", "lines": [{"item": "tea", "price": "9.90", "quantity": 1}]}
    draft = {"lines/": "0,1", "lines/1/item": "cocoa"}
    assert answer(browser, task, draft, "SaveUserTaskRunProgress").status == 200
    assert answer(browser, task, {}).json["fields"].keys() == {"decision", "lines/1/price"}
    texts = {"decision": "reject", "lines/1/price": "3"}
    assert answer(browser, task, texts | {"amount": "0"}).json["fields"].keys() == {"amount"}
    assert answer(browser, task, texts).status == 200
    again = open_task(run)
    assert again.notes.startswith("Claim 4711\n\nThe previous answer is not")
    assert "a rejection needs a reason" in again.notes
    for _ in range(2):  # the page repeats an answer whose response was lost
        assert answer(browser, again, {"reason": "late", "lines/": "1"}).status == 200
    lines = [Line("cocoa", Decimal(3))]
    expected = Review(decision="reject", amount=Decimal("1.125"), lines=lines, reason="late")
    assert run.result(timeout=driver.DEADLINE_SECONDS) == repr(expected)


def test_the_client_answers_with_values(client: Client) -> None:
    """03/E-1271: with a model, or with a list in a dict."""
    review, signed = client.start(workflows.review, "programs"), client.start(workflows.sign, "programs")
    given = Review(decision="approve", amount=Decimal(2), due=date(2026, 1, 2), lines=LINES)
    open_task(review).complete("ada", given)
    open_task(signed).complete("ada", {"name": "Ada", "copies": [1, 2]})
    assert (review.result(timeout=driver.DEADLINE_SECONDS), signed.result()) == (repr(given), 2)


def test_reminders_end_with_their_task(client: Client) -> None:
    """03/E-1272: one that fails changes nothing, and the run does not wait for later ones."""
    run = client.start(workflows.remind, "forgetful")
    driver.eventually(lambda: REMINDERS.count("forgetful") == 2, "two reminders")
    open_task(run).complete("ada", {})
    assert run.result(timeout=driver.DEADLINE_SECONDS) == "urgent"


@workflow
async def mistaken(options: dict[str, Any]) -> None:
    await ask(Release, user="ada", **options)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"prefill": {"remrak": ""}}, "has no field 'remrak'; it has: remark, discount"),
        ({"prefill": {"discount": "5"}}, "Release.discount cannot be filled in with this str"),
        ({"remind_after": 5}, "a function as remind"),
    ],
)
def test_wrong_options_are_named(options: dict[str, Any], message: str) -> None:
    """Also in a direct call. It has its own thread, because the browser may have the event loop of this one."""

    async def call() -> None:
        await DirectRun(mistaken(options)).result()

    with pytest.raises((TypeError, ValueError), match=message), ThreadPoolExecutor(1) as pool:
        pool.submit(asyncio.run, call()).result()
