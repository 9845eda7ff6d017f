"""Lists are complete or continue, and their numbers are true."""

from __future__ import annotations

import asyncio
import contextlib
import csv
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal

import pytest

from littlehorse._cli.main import main
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.views import overview, servers
from littlehorse.client import Client
from littlehorse.durable import File, deploy, receive, workflow
from littlehorse.testing import Server, until
from tests.connection.admin.statuses import group, view
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.figures.conftest import Pages


@dataclass
class Basket:
    email: str
    total: Decimal


@workflow(searchable=["basket.email", "basket.total", "fee"], retention=timedelta(hours=1))
async def buy(basket: Basket, fee: Decimal) -> None: ...


@workflow
async def trip() -> None:
    try:
        await receive("paid", int, key="trip")
    finally:
        await receive("refunded")


@workflow
async def claim(receipt: File) -> None: ...


@workflow
async def pack(is_large: bool) -> None:
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(receive("packed"), 60 if is_large else 1)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(receive("labelled"), 10)


def test_a_table_has_numbers_and_the_visible_columns(pages: Pages, client: Client) -> None:
    deploy(buy)
    client.start(buy, Basket("ann@example.com", Decimal("201.93")), Decimal("-0.50"))
    [row] = csv.DictReader(pages.download("runs", workflow="buy", hidden="basket.email").splitlines())
    assert (row["basket.total"], row["fee"], "basket.email" in row) == ("201.93", "-0.50", False)


def test_a_list_that_is_filtered_by_value_has_its_total(pages: Pages, client: Client) -> None:
    """07/V-20: also if it matches in another case."""
    deploy(buy)
    client.start_many(
        client.workflow(buy).prepare(Basket(f"user{number % 2}@example.com", Decimal(1)), Decimal(1))
        for number in range(111)
    )
    found = pages.view("runs", {"workflow": "buy", "var.basket.email": "User1@example.com "})
    assert (len(found["rows"]), found["total"], found["inOtherCase"]) == (50, 55, ["basket.email"])


@pytest.mark.parametrize("typed", ["User5@example.com", "user5@example.com "])
def test_lh_finds_what_the_list_finds(
    pages: Pages, client: Client, capsys: pytest.CaptureFixture[str], typed: str
) -> None:
    """07/V-20: a word with a digit matches in another case too."""
    deploy(buy)
    run, other = (client.start(buy, Basket(f"user{it}@example.com", Decimal(1)), Decimal(1)) for it in (5, 6))
    assert [row["id"] for row in pages.view("runs", {"workflow": "buy", "var.basket.email": typed})["rows"]] == [run.id]
    assert main(["runs", "list", "buy", "--var", f"basket.email={typed}", "--output", "json"]) == 0
    listed = capsys.readouterr().out
    assert (run.id in listed, other.id in listed) == (True, False)


def test_a_burst_decides_the_slowest_step(lh_server: Server, pages: Pages, client: Client) -> None:
    """08/E-8240: its runs are most of all, although the others took up most of the period."""
    with lh_server.workers(pack):
        client.start_many(client.workflow(pack).prepare(True) for _ in range(150))
        for _ in range(10):
            lh_server.skip(seconds=100)
            client.start_many(client.workflow(pack).prepare(False) for _ in range(3))
        lh_server.skip(seconds=100)
    steps = pages.view("steps", name="pack")
    assert (steps["isSample"], round(steps["cards"][steps["slowest"]]["usual"] / 60_000)) == (True, 1)


def test_deleted_runs_count_for_a_month(lh_server: Server, pages: Pages, client: Client) -> None:
    """07/E-8210"""

    def started() -> list[str]:
        return [row["completed"] for row in csv.DictReader(pages.download("numbers").splitlines())]

    lh_server.skip(days=32)  # the server still counts the runs of earlier tests
    with lh_server.workers(buy):
        client.workflow(buy, key="one shard")(Basket("ann", Decimal(1)), Decimal(1)).wait(DEADLINE_SECONDS)
        lh_server.skip(days=2)
        [counted] = pages.view("numbers")["workflows"]
        assert (pages.view("runs")["total"], counted["started"], counted["completed"]) == (0, 1, 1)
        lh_server.skip(days=27)
        assert started() == ["1"]
        lh_server.skip(days=3)
        # A shard notices the new day with its next command.
        client.workflow(buy, key="one shard")(Basket("ann", Decimal(1)), Decimal(1)).wait(DEADLINE_SECONDS)
        assert started() == ["1"]


def test_all_unreceived_events_can_be_found(pages: Pages, client: Client) -> None:
    """05/E-8230: three of one key, and more keys than a page has."""
    deploy(trip)
    sent = [("many", number) for number in range(3)] + [(f"key-{number}", 0) for number in range(60)]
    for key, content in sent:
        client.send_event("paid", key, content)
    first = pages.view("events")
    [more] = first["more"]
    second = pages.view("events", more)
    found = [(row["key"], int(row["content"]["text"])) for row in first["loose"] + second["loose"]]
    assert (sorted(found), second["more"]) == (sorted(sent), [])


def test_a_run_that_cleans_up_is_cancelling(lh_server: Server, pages: Pages, client: Client) -> None:
    with lh_server.workers(trip):
        run = client.start(trip)
        until(lambda: run.waits_for("paid"), seconds=DEADLINE_SECONDS)
        assert not pages.view("run", id=run.id)["isCancelling"]
        run.cancel()
        until(lambda: run.waits_for("refunded"), seconds=DEADLINE_SECONDS)
        assert pages.view("run", id=run.id)["isCancelling"]
        run.send_event("refunded")
        run.wait(DEADLINE_SECONDS)
        assert not pages.view("run", id=run.id)["isCancelling"]


def test_rights_have_the_words_of_lh(pages: Pages, capsys: pytest.CaptureFixture[str]) -> None:
    rights = [f"--acl={it}" for it in ("code", "requester:purchase", "user-task:write")]
    assert main(["principals", "put", "eve", *rights]) == 0
    [[granted]] = [it["rights"] for it in pages.view("access")["principals"] if it["name"] == "eve"]
    assert main(["applications", "grant", "shop", "--on-call", "fay"]) == 0
    [roles] = [it["rights"] for it in pages.view("access")["principals"] if it["name"] == "fay"]
    assert {"deploy the code of workflows", "start workflows named purchase as a requester"} < set(granted["may"])
    assert "read, cancel and rescue the runs of the application shop" in roles[-1]["may"]
    capsys.readouterr()
    assert main(["principals", "get", "eve"]) == 0
    assert "; ".join(granted["may"]) in " ".join(capsys.readouterr().out.split())


def test_a_missing_file_is_one_field(pages: Pages) -> None:
    deploy(claim)
    with pytest.raises(RequestError, match=r"^“Receipt” is needed\.$") as refused:
        pages.submit("RunWf", {"wfSpecName": "claim"})
    assert list(refused.value.fields) == ["receipt"]


def test_now_says_at_once_that_work_has_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    """It makes no other call, which would wait for a leader."""
    monkeypatch.setattr(servers, "fetch", lambda _client: view({1: group(0)}))
    now = overview.view(None, Query({}))
    assert now["hasStopped"]
    assert now["servers"][0]["text"].startswith("WORK HAS STOPPED")
