"""The search box finds whatever a page shows."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse._web.dashboard.search import recent_runs
from littlehorse.client import Client as RunClient
from littlehorse.model import VariableType
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser


def pages(browser: Browser, text: str) -> list[dict[str, str]]:
    """Returns the pages that a search finds, with their parameters."""
    found = browser.view("find", text=text)
    assert not found["left"]
    return [{"page": hit["page"], **hit["fields"]} for hit in found["hits"]]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("order-4713", [{"page": "run", "id": "order-4713"}]),
        (" order ", [{"page": "workflow", "name": "order"}]),
        ("ship", [{"page": "tasks", "name": "ship"}]),
        ("item=tea", [{"page": "runs", "workflow": "order", "var.item": "tea"}]),
        ("order-4713 · coffee", [{"page": "run", "id": "order-4713"}]),
        ("weekly", [{"page": "workflow", "name": "newsletter"}]),
        ("bank-transfer", [{"page": "events", "name": "bank-transfer"}]),
        ("order-4371", [{"page": "events", "name": "bank-transfer"}]),
        ("no such thing", []),
        ("__", []),
    ],
)
def test_ids_names_and_keys_are_found(browser: Browser, text: str, expected: list[dict[str, str]]) -> None:
    """Runs, workflows, tasks, schedules, events and their keys, values."""
    assert pages(browser, text) == expected


def test_titles_are_found_as_they_are_displayed(browser: Browser) -> None:
    """The form `inspect-parcel` is `Inspect parcel` in the inbox; its open tasks are found, too."""
    found = pages(browser, "Inspect parcel")
    assert {"page": "definitions", "kind": "form", "name": "inspect-parcel", "version": "0"} in found
    assert [hit for hit in found if hit["page"] == "inbox" and hit["run"] == "back-4711"]


def test_values_of_all_workflows_are_found(browser: Browser, shop: Client) -> None:
    """By their name and without it, in text, numbers and JSON, also of versions that are not the latest."""

    def invoice(thread: WorkflowThread) -> None:
        thread.declare_str("customer").searchable()

    def delivery(thread: WorkflowThread) -> None:
        thread.declare_str("customer").searchable()
        thread.declare_int("number").searchable()

    def returned(thread: WorkflowThread) -> None:
        thread.declare_json_obj("parcel").searchable_on("$.customer", VariableType.STR)

    # Short numbers would also be found as a part of generated ids.
    invoices, deliveries = shop.deploy("invoice", invoice), shop.deploy("delivery", delivery)
    returns = shop.deploy("returned", returned)
    runs = [
        shop.run(invoices, customer="9000007411"),
        shop.run(deliveries, customer="9000007412", number=9000007411),
        shop.run(returns, parcel={"customer": "9000007411"}),
    ]
    shop.deploy("invoice", lambda thread: thread.declare_str("client").searchable() and None)

    def ids(text: str) -> set[str]:
        return {hit.get("id", hit["page"]) for hit in pages(browser, text)}

    eventually(lambda: ids("9000007411") == {run.id.id for run in runs}, "all three are found")
    assert ids("customer=9000007411") == {runs[0].id.id}
    assert ids("parcel.customer=9000007411") == {runs[2].id.id}
    assert ids("customer=9000007412") == {runs[1].id.id}
    twins = {shop.run(invoices, client="9000007413").id.id for _ in range(2)}
    assert ids("client=9000007413") == {"runs"}, "several runs of a workflow are a list"
    assert ids("9000007413") == {"runs", *twins}, "recent runs are also found by their titles"


@pytest.mark.slow
def test_a_value_is_found_in_the_form_in_which_it_was_given(
    open_page: Callable[..., Any],
    shop: Client,
    server: ServerProcess,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """07/W-7: a click on the value, `lh` and clients find a whole number in a DOUBLE, and a number in a STR."""

    def pay(thread: WorkflowThread) -> None:
        thread.declare_double("amount").searchable()
        thread.declare_str("customer").searchable()

    host, _, port = server.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    name = shop.deploy("pay", pay)
    run = shop.run(name, amount=500, customer=4711).id.id
    for variable, value in (("amount", 500), ("customer", "4711")):
        page = open_page(f"run?id={run}")
        page.get_by_role("link", name=str(value), exact=True).first.click()
        page.get_by_role("button", name=f"No longer filter by title {value}").wait_for()
        page.locator(f"tbody a[href*='{run}']").wait_for()
        page = open_page(f"runs?workflow={name}&var.{variable}={value}")
        page.get_by_role("button", name=f"No longer filter by {variable}").wait_for()
        page.locator(f"tbody a[href*='{run}']").wait_for()
        assert main(["search", "wf-run", name, "--var", f"{variable}={value}"]) == 0
        assert run in capsys.readouterr().out
        with RunClient() as client:
            assert [found.id for found in client.runs(name, variables={variable: value})] == [run]


def test_a_part_of_an_id_or_title_is_enough(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-1435. Recent runs are compared. They show how ids are built, which finds older ones."""
    assert {"page": "run", "id": "order-4712"} in pages(browser, "4712")
    assert {"page": "run", "id": "order-4712"} in pages(browser, "Order 4712")
    name = shop.deploy("delivery-of", lambda thread: thread.declare_str("van").searchable() and None)
    for number in (1001, 1002):
        shop.wait(shop.start(name, id=f"{name}-at-{number}", van=f"van/{number + 10}"))
    monkeypatch.setattr(recent_runs, "RECENT", 1)

    def found(text: str) -> bool:
        return pages(browser, text) == [{"page": "run", "id": f"{name}-at-1001"}]

    # The id has further numbers, so only the value is a pattern.
    eventually(lambda: found("1011"), "the number of the older van leads to its run")
    assert found("van 1011")


def test_suggestions_appear_while_typing(open_page: Callable[..., Any]) -> None:
    """Runs, definitions and pages, for keyboard and pointer. Without a selection, Enter searches."""
    page = open_page("now")
    box = page.get_by_role("combobox", name="Find a run")
    # Other tests start hundreds of later runs, and only recent ids are found by a part of their number.
    box.press_sequentially("order 4711")
    page.get_by_role("option", name="order-4711 · tea").wait_for()
    box.press("Backspace")
    box.press_sequentially("2")
    suggestions = page.get_by_role("listbox", name="Suggestions")
    order = suggestions.get_by_role("option", name="order-4712 · cocoa").last
    order.wait_for()
    # On a slow machine, the suggestions for "order 471" appear before these.
    suggestions.get_by_role("option", name=re.compile(r"order-471[^2]")).first.wait_for(state="hidden")
    # Other tests start further runs for this order, which may come first.
    for _ in range(1 + int(order.get_attribute("id").removeprefix("suggestion-"))):
        box.press("ArrowDown")
    assert "order-4712 · cocoa" in suggestions.get_by_role("option", selected=True).inner_text()
    box.press("Enter")
    page.get_by_role("heading", name="Completed in").wait_for()
    box.press_sequentially("charge")
    page.get_by_role("option", name="charge-card").click()
    page.get_by_role("heading", name="charge-card").wait_for()
    box.press_sequentially("Metr")
    box.press("ArrowDown")
    box.press("Escape")
    suggestions.wait_for(state="hidden")
    box.fill("order-4713")
    box.press("Enter")
    page.get_by_role("heading", name="Failed at").wait_for()


@pytest.mark.slow
def test_an_exact_match_does_not_hide_the_other_results(open_page: Callable[..., Any]) -> None:
    """`order-4714` is the id of one run, and a value of the run that returns its parcel."""
    page = open_page("found?text=order-4714")
    page.get_by_role("heading", name="1 exact match for order-4714").wait_for()
    page.get_by_role("link", name="Search for values and partial matches too").click()
    page.locator("main a[href*='back-4714']").wait_for()
    page = open_page("now")
    page.get_by_role("combobox", name="Find a run").fill("order-4714")
    page.get_by_role("option", name="Show all results").click()
    page.locator("main a[href*='back-4714']").wait_for()
    assert page.locator("main a[href$='id=order-4714']").count() == 1


@pytest.mark.slow
def test_several_results_are_listed(open_page: Callable[..., Any]) -> None:
    """A single one opens at once."""
    page = open_page("now", user="ada")
    page.get_by_role("combobox", name="Find a run").fill("Inspect parcel")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name="results for Inspect parcel").wait_for()
    page.get_by_role("link", name="inspect-parcel, back-4711").click()
    page.get_by_role("heading", name="Inspect parcel", exact=True).wait_for()
    page.get_by_role("combobox", name="Find a run").fill("item=nothing of this name")
    page.keyboard.press("Enter")
    page.get_by_text("Nothing has this id, name or value.").wait_for()
