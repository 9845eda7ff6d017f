"""Lists of runs with columns for variables, and as a file for spreadsheets."""

from __future__ import annotations

import csv
import io
from collections.abc import Callable
from datetime import UTC, date, datetime
from typing import Any
from urllib.parse import urlencode

import pytest

from littlehorse._text.csv_table import Cell, csv_table
from littlehorse._web.dashboard.downloads import run_table
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser


@pytest.mark.parametrize(
    "text", ["007", "1E5", "3-4", "12/2026", "1,500", "+49 30 1234", "=1+1", "@SUM(A1)", "-5", "TRUE", "1 Mar", 10**15]
)
def test_text_stays_text_in_spreadsheets(text: Cell) -> None:
    """They would convert it to a number or date, or execute it."""
    [[cell]] = csv.reader(io.StringIO(csv_table([], [[text]]).partition("\r\n")[2]))
    assert cell == f'="{text}"'


@pytest.mark.parametrize(
    ("value", "cell"),
    [
        ("order-4711", "order-4711"),
        ("Tea, 2 tins", "Tea, 2 tins"),
        ("v0.10", "v0.10"),
        (4711, "4711"),
        (19.9, "19.9"),
        (None, ""),
        (date(2026, 12, 24), "2026-12-24"),
        (datetime(2026, 12, 24, 14, 30, tzinfo=UTC), "2026-12-24 14:30:00"),
        ('=HYPERLINK("x")', '="=HYPERLINK(""x"")"'),
        ("=" + "x" * 300, "'=" + "x" * 300),
        ("=1\n+1", "'=1\n'+1"),
        ("Ann;=1+1", '="Ann;"&"=1+1"'),
        ("3f2a9c0e5b7d4e1f8a6c2b4d9e0f1a3c", "3f2a9c0e5b7d4e1f8a6c2b4d9e0f1a3c"),
    ],
)
def test_other_cells_stay_as_they_are(value: Cell, cell: str) -> None:
    """Programs can read them, too. Text that is too long for a formula gets an apostrophe."""
    assert next(csv.reader(io.StringIO(csv_table([], [[value]]).partition("\r\n")[2], newline="")), [""]) == [cell]


def test_runs_can_be_saved_as_a_table(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """With the filters of the page, the values of titles and of chosen columns, and the reason of a failure."""

    def table(**fields: str) -> list[dict[str, str]]:
        response = browser.request("GET", f"/api/download/runs?{urlencode(fields)}")
        assert response.status == 200, response.body
        return list(csv.DictReader(io.StringIO(response.body.decode("utf-8-sig"))))

    listed = browser.view("runs", workflow="order", status="ERROR")["rows"]
    rows = table(workflow="order", status="ERROR", columns="quantity")
    assert [row["run"] for row in rows] == [row["id"] for row in listed]
    assert (rows[0]["item"], rows[0]["quantity"], rows[0]["failed at"]) == ("coffee", "2", "charge-card")
    assert "insufficient funds" in rows[0]["error"]
    assert table(workflow="order", status="ERROR", step="ship") == []
    monkeypatch.setattr(run_table, "ROWS_MAX", 2)
    assert [row["run"] for row in table(workflow="order")][2:] == [
        "Older runs are missing: this file has the newest 2. Filter by time for the others."
    ]


def test_variables_get_columns(open_page: Callable[..., Any], shop: Client) -> None:
    """A click on a value filters by it, and keeps the columns."""
    page = open_page("runs?workflow=order")
    page.get_by_text("Columns", exact=True).click()
    page.get_by_label("item", exact=True).check()
    page.get_by_label("quantity", exact=True).check()
    table = page.get_by_role("table", name="Runs, newest first")
    table.get_by_role("columnheader", name="quantity").wait_for()
    page.keyboard.press("Escape")
    page.get_by_label("quantity", exact=True).wait_for(state="hidden")
    table.get_by_role("link", name="tea", exact=True).first.click()
    page.get_by_role("button", name="No longer filter by item").wait_for()
    eventually(lambda: table.get_by_role("link", name="cocoa", exact=True).count() == 0, "the others are filtered out")
    table.get_by_role("columnheader", name="quantity").wait_for()
    with page.expect_download() as download:
        page.get_by_role("link", name="Save as CSV").click()
    assert download.value.suggested_filename == "runs.csv"
