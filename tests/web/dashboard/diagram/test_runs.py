"""The diagram of a run shows what the run has done, and no page shows a name that a builder has generated."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._runs.fallback.names import with_titles
from littlehorse._web.dashboard.diagram import progress
from littlehorse._web.in_process import Dashboard, serve
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.testing import Server
from tests.cli.conftest import lh
from tests.durable.source.conftest import Lh, server
from tests.durable.source.test_display import displayed
from tests.support.driver import EventLoopThread, eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import Browser, wait_until_loaded
from tests.web.dashboard.diagram import workflows
from tests.web.dashboard.diagram.geometry import Shape, are_side_by_side, area, boxes, check, contains, only
from tests.web.dashboard.diagram.runs import start_runs

__all__ = ["lh", "server"]
GENERATED = re.compile(r"\d+-[\w-]+-(?:[A-Z]{3,}_?)+\b|exn-handler|-branch-\d")
BUILT_RUNS = ("built", "handled", "migrated", "no-edge")


@pytest.fixture(scope="module")
def served(server: Server) -> Iterator[Dashboard]:
    """The dashboard of a server with the runs."""
    loop, workers = EventLoopThread(), server.workers(workflows.purchase, workflows.stocktaking)
    loop.run(workers.__aenter__())
    with Client() as client, LHConfig() as config:
        start_runs(client, config)
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield dashboard
    dashboard.close()
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def diagram_of(served: Dashboard, id: str, **fields: str) -> Shape:
    """Returns the checked diagram of a run."""
    diagram: Shape = Browser(served.url).view("diagram", id=id, **fields)
    check(diagram)
    assert workflows.CARD not in json.dumps(diagram)
    return diagram


def statuses(diagram: Shape, title: str) -> list[str]:
    """Returns the statuses of the steps with a title."""
    return [it["status"] for it in boxes(diagram, title, "card")]


def counts(frame: Shape) -> list[tuple[str, int]]:
    """Returns the numbers of the threads that share a frame."""
    return [(it["status"], it["count"]) for it in frame["counts"]]


def test_a_few_items_are_side_by_side(served: Dashboard) -> None:
    """Each with its own steps. A step in a loop has the number of its visits, and a decision shows its way."""
    diagram = diagram_of(served, "completed")
    first, second = boxes(diagram, "reserve", "card")
    assert are_side_by_side(first, second)
    assert [it["place"]["thread"] for it in (first, second)] == [1, 2]
    assert only(diagram, "pack")["visits"] == 2
    assert [only(diagram, it)["isTaken"] for it in ("yes", "no", "except SoldOut")] == [False, True, False]
    assert statuses(diagram, "release") == ["COMPLETED"]


@pytest.mark.parametrize("run", ["sold-out", "built-failed"])
def test_many_items_share_a_lane_with_the_failed_one_first(served: Dashboard, run: str) -> None:
    """Any other one can be picked, also an archived one, and the page's selection has precedence."""
    diagram = diagram_of(served, run)
    with Client() as client:
        steps = [step for thread in client.run(run).story().threads for step in thread.steps]
    # After an exception, `each` starts no further call.
    total = sum(it.name == "reserve" for it in steps) if run == "sold-out" else 100
    frame = only(diagram, title := f"reserve × {total}" if run == "sold-out" else "reservation × 100")
    assert (counts(frame)[0], sum(count for _, count in counts(frame))) == (("ERROR", 1), total)
    assert (frame["pager"]["title"], statuses(diagram, "reserve")) == ("item 10", ["ERROR"])
    picked = f"{frame['pager']['key']}-1"
    assert only(diagram_of(served, run, open=picked), "reserve")["place"]["thread"] == 1
    assert only(diagram_of(served, run, open=picked, thread="7"), title)["pager"]["title"] == "item 7"


def test_a_large_run_names_its_failed_step(served: Dashboard, monkeypatch: pytest.MonkeyPatch) -> None:
    """Although its page reads only some threads, and newer ones have completed."""
    monkeypatch.setattr("littlehorse._web.dashboard.views.run.STEPS_MAX", 10)
    [failure] = Browser(served.url).view("run", id="built-failed")["stands"]
    assert (failure["subject"], failure["thread"]) == ("reserve", 10)


def test_the_way_of_an_exception_is_marked(served: Dashboard) -> None:
    """Through `except` and `finally`, although the run records neither."""
    diagram = diagram_of(served, "sold-out")
    assert [only(diagram, it)["isTaken"] for it in ("except SoldOut", "finally", "yes")] == [True, True, False]
    assert statuses(diagram, "release") == ["COMPLETED"]


def test_a_collected_exception_is_found(served: Dashboard) -> None:
    """With `return_exceptions=True`, its thread completes, and is archived."""
    assert counts(only(diagram_of(served, "collected"), "reserve × 101")) == [("ERROR", 1), ("COMPLETED", 100)]


def test_a_child_run_opens_in_place(served: Dashboard) -> None:
    """A failed one is open at first. The diagram of a workflow opens the child's workflow."""
    diagram = diagram_of(served, "child-failed")
    frame, charge = only(diagram, "payment"), only(diagram, "charge")
    assert contains(area(frame), area(charge))
    assert (charge["status"], charge["place"]["run"]) == ("ERROR", frame["child"]["run"])
    assert not boxes(diagram_of(served, "child-failed", open=f"{frame['key']}-0"), "charge")
    for fields in ({"id": "built"}, {"name": "fulfil", "version": "0.0"}):
        closed = only(Browser(served.url).view("diagram", **fields), "payment")
        opened = Browser(served.url).view("diagram", **fields, open=f"{closed['key']}-1")
        check(opened)
        assert [it["workflow"] for it in boxes(opened, "charge")] == ["fulfil", "payment"]


def test_handlers_show_their_threads(served: Dashboard) -> None:
    """That of a failure, and that of an event."""
    diagram = diagram_of(served, "handled")
    assert only(diagram, "charge")["isHandled"]
    assert [statuses(diagram, it) for it in ("notify", "approved", "payment")] == [["COMPLETED"], ["RUNNING"], [""]]
    assert only(diagram, "on event recalled")["status"] == "COMPLETED"
    assert only(diagram_of(served, "built"), "on any error")["status"] == ""


def test_a_failure_between_steps_has_a_box(served: Dashboard) -> None:
    """Beside the last step."""
    diagram = diagram_of(served, "divided")
    [failed] = [it for it in boxes(diagram) if it.get("status") == "ERROR"]
    assert failed["title"].startswith("ZeroDivisionError")
    assert are_side_by_side(failed, boxes(diagram, "release")[0])


def test_stopped_and_migrated_runs(served: Dashboard) -> None:
    """A migrated run has the steps of both versions."""
    assert statuses(diagram_of(served, "stopped"), "approved") == ["HALTED"]
    diagram = diagram_of(served, "migrated")
    assert contains(area(only(diagram, "before the migration to 0.1")), area(only(diagram, "notify")))
    assert [statuses(diagram, it) for it in ("pack", "approved", "release")] == [["COMPLETED"], ["RUNNING"], [""]]
    assert only(diagram, "pack")["note"] == "in 0.0"


def test_a_very_long_thread_says_what_is_missing(served: Dashboard, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its newest steps are there."""
    for limit, value in (("_RUN_STEPS_MAX", 5), ("_THREAD_STEPS_MAX", 7), ("_NEWEST_STEPS", 2)):
        monkeypatch.setattr(progress, limit, value)
    diagram = Browser(served.url).view("diagram", id="handled", thread="0")
    assert "only the first 7 and the last 2 steps" in diagram["gaps"][0]
    assert (statuses(diagram, "approved"), only(diagram, "pack")["isPartial"]) == (["RUNNING"], True)


def test_invalid_requests_are_refused(served: Dashboard) -> None:
    """With the reason."""
    for query, reason in (("id=built&open=all", "names no part"), ("name=fulfil", "version is missing")):
        response = Browser(served.url).request("GET", f"/api/view/diagram?{query}")
        assert (response.status, reason in response.json["message"]) == (400, True)


def test_equal_attempts_are_one_line(served: Dashboard, lh: Lh) -> None:
    """On the command line and on the page."""
    text = lh("runs describe handled").out
    assert re.findall(r"attempts? [^ ]+(?: to \d+)?(?=  (?:TASK_FAILED|failed))", text) == ["attempts 0 to 100"]
    place = only(diagram_of(served, "handled"), "charge")["place"]
    step = Browser(served.url).view("step", id="handled", thread=place["thread"], position=place["positions"][0])
    assert step["series"] == [101]


def test_only_names_of_nodes_become_titles() -> None:
    """Users' text stays as it is."""
    assert with_titles("node 9-re-serve-START_MULTIPLE_THREADS: 2026-order-ABC") == "node re-serve: 2026-order-ABC"


def test_no_command_or_view_has_a_generated_name(served: Dashboard, lh: Lh) -> None:
    """Not in steps, threads, variables or errors."""
    commands = ["runs list"]
    views: list[tuple[str, dict[str, str]]] = [("now", {}), ("runs", {})]
    views += [(it, {"name": "fulfil", "version": "0.0"}) for it in ("workflow", "steps", "diagram")]
    for run in BUILT_RUNS:
        commands += [f"{it} {run}" for it in ("runs describe --all", "runs get", "steps list", "variables list")]
        commands += [f"runs diff {run} built"]
        views += [(it, {"id": run}) for it in ("run", "text", "calls", "diagram", "inputs")]
        views += [("start-form", {"name": "fulfil", "version": "0.0", "like": run})]
        views += [("compare", {"one": run, "other": "built"})]
        views += [(it, {"id": run, "thread": "0", "position": "1"}) for it in ("step", "moment")]
    texts = {f"lh {it}": lh(it).out for it in commands}
    texts |= {f"{name} {it}": json.dumps(displayed(Browser(served.url).view(name, **it))) for name, it in views}
    assert "sink node pack" in texts["lh runs describe --all no-edge"]
    assert {place: found[0] for place, text in texts.items() if (found := GENERATED.search(text))} == {}


@pytest.fixture(scope="module")
def page(served: Dashboard) -> Iterator[Any]:
    """A window of a phone's size."""
    with chromium() as browser:
        yield browser.new_page(viewport={"width": 390, "height": 800})


def show(page: Any, served: Dashboard, address: str) -> None:
    """Loads a page."""
    page.goto(f"{served.url}#/{address}")
    page.reload()
    wait_until_loaded(page)


@pytest.mark.slow
def test_no_page_has_a_generated_name(page: Any, served: Dashboard) -> None:
    """Also not in a list to choose from, a tooltip or a folded part."""
    addresses = ["now", "runs", "workflows", "workflow?name=fulfil", "workflow?name=moving", "events", "tasks"]
    addresses += [f"run?id=handled&view={it}" for it in ("diagram", "calls", "steps", "text")]
    addresses += ["run?id=no-edge", "compare?one=handled&other=built", "compare?workflow=moving&one=0.0&other=0.1"]
    addresses += ["repair?workflow=fulfil&status=COMPLETED", "repair?workflow=lost&status=ERROR"]
    for address in addresses:
        show(page, served, address)
        main = page.locator("main")
        tooltips = main.locator("[title]").evaluate_all("all => all.map(one => one.title)")
        assert GENERATED.search(" ".join([main.text_content(), main.aria_snapshot(), *tooltips])) is None, address


@pytest.mark.slow
def test_the_diagram_on_a_phone_and_by_keyboard(page: Any, served: Dashboard) -> None:
    """The failing step of a child is in view, keys select and open steps, and axe finds nothing."""
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python")
    show(page, served, "run?id=child-failed&view=diagram")
    pane = page.get_by_role("group", name="Diagram of child-failed")

    def is_in_view(part: Any) -> bool:
        return contains(area(pane.bounding_box()), area(part.bounding_box()))

    assert is_in_view(pane.get_by_role("button", name="charge, failed"))
    assert not page.evaluate("document.documentElement.scrollWidth > innerWidth")
    assert "WfRun" not in page.locator("main").inner_text()
    assert axe.Axe().run(page, options={"resultTypes": ["violations"]}).violations_count == 0
    for width in (1280, 320):  # as when a phone is turned
        page.set_viewport_size({"width": width, "height": 800})
        eventually(lambda: is_in_view(pane.get_by_role("button", name="charge, failed")), "the step stays in view")
    pane.focus()
    for key in ("ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    page.locator(".panel").get_by_role("heading", name="charge").wait_for()
    page.keyboard.press("0")
    eventually(lambda: is_in_view(page.locator(".diagram .sheet")), "the whole diagram is in view")
    pane.get_by_role("button", name="Steps of payment").press("Enter")
    page.locator("[aria-expanded=false]:focus").wait_for()
    assert pane.get_by_role("button", name="charge, failed").count() == 0
