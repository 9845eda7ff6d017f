"""The tree also shows what is no finished step: interventions, answers, timeouts and calls that fail by themselves."""

from __future__ import annotations

from datetime import timedelta

import pytest

from littlehorse._runs.calls.long_waits import long_waits
from littlehorse._runs.calls.model import Period
from littlehorse.client import Client
from littlehorse.testing import Server
from tests.runs.calls import shapes
from tests.runs.calls.conftest import Lh, ended, tree_of, waiting
from tests.support.driver import eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import Browser

DAY = 86_400_000


def test_what_people_have_done_has_rows_among_the_steps(client: Client, browser: Browser, lh: Lh) -> None:
    """03/E-3400: the page is open throughout, so it must notice each change."""
    run = ended(client.start(shapes.reserve, -1))

    def rows() -> list[tuple[str, str, str]]:
        return [(row["name"], row["status"], row["summary"]) for row in browser.view("calls", id=run.id)["rows"][1:]]

    assert rows() == [("work", "ERROR", "")]
    run.set_variable("number", 1)
    eventually(lambda: rows()[-1] == ("correction", "COMPLETED", "number from -1 to 1"), "the correction is shown")
    run.rescue()
    waiting(run).cancel("ordered twice")
    eventually(lambda: rows()[-1][1] == "WAITING" and len(rows()) == 9, "the cleanup waits for its form")
    assert [row[:2] for row in rows()[2:8]] == [
        ("rescue", "COMPLETED"),
        ("work", "COMPLETED"),
        ("never", "CANCELLED"),
        ("timeout", "EXPIRED"),
        ("go", "CANCELLED"),
        ("cancellation", "PENDING"),
    ]
    [form] = run.user_tasks()
    form.complete("agent-7", shapes.Upgrade(is_offered=True))
    *_, cancellation, answered = tree_of(client, ended(run)).children
    assert cancellation.status == "COMPLETED"
    assert (answered.result, answered.note) == ("is_offered=True", "answered by agent-7")
    printed = lh(f"runs describe {run.id}").out
    for text in (
        "─ rescue",
        "─ correction",
        "ordered twice",
        "timeout  expired",
        "is_offered=True  answered by agent-7",
    ):
        assert text in printed


def test_a_correction_of_a_masked_variable_shows_no_value(client: Client) -> None:
    """03/E-3400, E-3401: nor does the error of a call that has computed with it."""
    run = ended(client.start(shapes.import_secrets, ["1", "hunter2"]))
    run.set_variable("prices", ["hunter3"])
    rows = list(tree_of(client, run).walk())
    assert [row.name for row in rows if "*****" in row.error + row.note] == ["import_row", "correction"]
    assert not [row for row in rows if "hunter" in row.error + row.note]


@pytest.mark.parametrize("at_once", [1, 3])
@pytest.mark.parametrize(
    "prices", [["x"], ["1", "x"], ["1", "2", "3", "4", "x"], ["1", "0"], ["1", "x\n" * 500]], ids=range(5)
)
def test_an_item_that_raises_has_the_failure_of_the_run(client: Client, prices: list[str], at_once: int) -> None:
    """03/E-3401: before its task or after it, and whether or not the run fails in the same activation."""
    [group] = tree_of(client, ended(client.start(shapes.import_rows, prices, at_once))).children
    assert [row.name for row in group.children] == ["import_row"] * len(prices)
    [failed] = [row for row in group.children if row.status != "COMPLETED"]
    error, line = ("ZeroDivisionError", "100 // cents") if "0" in prices else ("ValueError", "int(price)")
    assert (failed.error.partition(":")[0], failed.is_handled, group.failed) == (error, False, 1)
    assert failed.frame is not None
    assert line in failed.frame.text


def test_each_failed_item_of_a_gather_has_one_row(client: Client) -> None:
    """03/E-3401: only the first of them get a thread for their exception."""
    [group] = tree_of(client, ended(client.start(shapes.import_some, ["1", "0", *["x"] * 30]))).children
    assert (len(group.children), group.failed) == (32, 31)
    assert len({row.id for row in group.children}) == 32


@pytest.mark.parametrize(
    ("work", "end", "expected"),
    [
        ([(5, 50), (DAY, DAY + 50)], DAY + 50, [(50, DAY)]),
        ([(0, 50), (60_000, 60_050), (DAY, DAY + 50)], None, [(50, 60_000), (60_050, DAY), (DAY + 50, None)]),
        ([(0, DAY), (5, 50), (DAY + 5_000, DAY + 5_050)], DAY + 5_050, []),
        ([(0, 50), (60, None)], None, []),
        ([], None, []),
    ],
    ids=["one wait", "waits of several sizes", "a long task", "an open task", "nothing but a wait"],
)
def test_only_waits_that_dwarf_the_work_are_shortened(
    work: list[tuple[int, int | None]], end: int | None, expected: list[tuple[int, int | None]]
) -> None:
    """A slow task keeps its true length."""
    assert long_waits(Period(0, end), [Period(*times) for times in work], now=2 * DAY) == expected


def test_a_wait_of_a_day_leaves_room_for_the_other_bars(
    client: Client, browser: Browser, lh_server_of_session: Server
) -> None:
    """On a true axis, its bar would be as long as that of the run."""
    run = waiting(client.start(shapes.careless))
    lh_server_of_session.skip(timedelta(days=1))
    run.send_event("go", 1)
    view = browser.view("calls", id=ended(run).id)
    [event] = [row for row in view["rows"] if row["name"] == "go"]
    assert {"started": event["started"], "ended": event["ended"]} in view["longWaits"]
    with chromium() as running:
        page = running.new_page()
        page.goto(f"http://{browser.host}/#/run?id={run.id}")
        page.get_by_text("long waits are striped").wait_for()
        whole, wait = (page.get_by_role("treeitem", name=name).locator(".when span") for name in ("careless", "go"))
        assert wait.bounding_box()["width"] < 0.3 * whole.bounding_box()["width"]
