"""Lists show the searchable fields of a record beside its file and in older versions, and forms take such a file."""

from __future__ import annotations

import base64
import csv
from collections.abc import Iterator
from decimal import Decimal

import pytest
from pydantic import AliasChoices, BaseModel, Field

from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.durable import deploy, receive, workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import server
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.test_forms import submit

__all__ = ["server"]

PDF = b"%PDF-" + bytes(range(256)) * 400


class Bill(BaseModel):
    total: Decimal
    tags: list[str] = []
    clerk: str | None = None
    scan: bytes = b""


class LaterBill(BaseModel):
    gross: Decimal = Field(validation_alias=AliasChoices("gross", "total"))
    site: str = "north"
    scan: bytes = b""


@workflow(searchable=["bill.total", "bill.tags", "bill.clerk"])
async def scanned(bill: Bill) -> None:
    await receive("rescanned", Bill)


@workflow(searchable=["bill.total"])
async def renamed(bill: Bill) -> None:
    await receive("filed", bool)


@workflow(name="renamed", searchable=["bill.gross", "bill.site"])
async def later_renamed(bill: LaterBill) -> None:
    await receive("filed", bool)


@pytest.fixture(scope="module")
def browser(server: Server) -> Iterator[Browser]:
    deploy(scanned, renamed)
    with Client() as client:
        client.start(scanned, Bill(total=Decimal("9.50"), tags=["a", "b"], scan=PDF), key="large")
        client.start(renamed, Bill(total=Decimal("1.10")), key="old")
        deploy(later_renamed)
        client.start(later_renamed, LaterBill(gross=Decimal(2), site="south"), key="recent")
        assert client.count_runs(later_renamed) == 2  # a search flushes the stores
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield Browser(dashboard.url)
    dashboard.close()


def cell_texts(browser: Browser, workflow: str, run: str) -> dict[str, str | None]:
    row = next(it for it in browser.view("runs", workflow=workflow)["rows"] if it["id"] == run)
    return {name: None if cell["type"] == "null" else cell["text"] for name, cell in row["values"].items()}


def csv_row(browser: Browser, workflow: str, run: str) -> dict[str, str]:
    text = browser.request("GET", f"/api/download/runs?workflow={workflow}").body.decode("utf-8-sig")
    row = next(row for row in csv.DictReader(text.splitlines()) if row["run"] == run)
    return {name: cell.strip('="') for name, cell in row.items()}  # a formula keeps the digits of a text


def test_fields_beside_a_large_file_have_their_columns(browser: Browser) -> None:
    """07/E-6313."""
    assert cell_texts(browser, "scanned", "large") == {"bill.total": "9.50", "bill.tags": "a, b", "bill.clerk": None}
    assert csv_row(browser, "scanned", "large").items() >= {"bill.total": "9.50", "bill.clerk": ""}.items()


def test_an_older_run_has_the_columns_of_the_latest_version(browser: Browser) -> None:
    """07/E-6313."""
    expected = {"bill.gross": "1.10", "bill.site": "north"}
    assert cell_texts(browser, "renamed", "old") == expected
    assert csv_row(browser, "renamed", "old").items() >= expected.items()


def test_the_bytes_of_a_model_are_a_file_in_a_form(browser: Browser) -> None:
    """06/E-5740."""
    start = browser.view("start-form", name="scanned", version="0.0")["fields"][0]
    event = browser.view("event-form", name="rescanned", run="large")["field"]
    assert [field["parts"][-1]["type"] for field in (start, event)] == ["FILE", "FILE"]

    texts = {"bill/total": "1", "bill/scan": base64.b64encode(PDF[:300]).decode()}
    assert submit(browser, "RunWf", {"wfSpecName": "scanned", "id": "uploaded"}, texts=texts).status == 200
    with Client() as client:
        assert client.run("uploaded").variable("bill", Bill).scan == PDF[:300]
