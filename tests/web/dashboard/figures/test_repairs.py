"""A repair changes the runs that its page has shown, and each of them once."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._web.dashboard.response import RequestError
from littlehorse.client import Client, Conflict
from littlehorse.durable import task, workflow
from littlehorse.testing import Server, until
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.figures.conftest import Pages

bills: list[str] = []
outage: list[str] = []


@task(retries=0)
async def bill(customer: str) -> None:
    if outage:
        raise ConnectionError(f"no answer about {customer}")
    bills.append(customer)


@workflow(searchable=["customer"])
async def order(customer: str, parts: int = 1) -> float:
    await bill(customer)
    return 1 / parts


@task(retries=0)
async def quote() -> int:
    raise ConnectionError("no quote")


@workflow
async def offer(way: str) -> int:
    if way == "raises":
        raise ValueError("no such way")
    try:
        price = await quote()
    except ConnectionError as error:
        if way == "wraps":
            raise RuntimeError("no offer") from error
        if way == "passes on":
            raise
        price = 0
    return 1 // price


@pytest.fixture(autouse=True)
def workers(lh_server: Server) -> Iterator[None]:
    bills.clear()
    outage.clear()
    with lh_server.workers(order, offer):
        yield


def ended(pages: Pages, id: str) -> Any:
    """Lets a repair go on after its trial, and returns it once it has ended."""

    def has_ended() -> bool:
        repair = pages.view("repair", id=id)
        if repair["state"] == "tried":
            pages.press("ChangeRepair", id=id, state="works")
        return repair["state"] in ("done", "stopped") and not repair["open"]

    until(has_ended, seconds=DEADLINE_SECONDS)
    return pages.view("repair", id=id)


def test_a_second_rerun_repeats_no_bill(pages: Pages, client: Client) -> None:
    """07/E-1459, E-8250: the plan counts what the server then does."""
    for customer in "abc":
        client.start(order, customer).wait(DEADLINE_SECONDS)
    selection = {"workflow": "order", "status": "COMPLETED"}
    nodes = pages.view("workflow", name="order")["workflow"]["threads"]
    step = next(it["name"] for thread in nodes for it in thread["nodes"] if it["title"] == "bill")
    for force, expected, left_out, billed in ((False, 3, 0, 6), (False, 0, 3, 6), (True, 3, 0, 9)):
        plan = pages.view("repair-plan", selection, does="rerun", force="1" * force)
        created = pages.press("CreateRepair", does="rerun", filter=selection, step=step, force=force, texts={})
        repair = ended(pages, created["id"])
        until(lambda: not client.count_runs(order, status="RUNNING"), seconds=DEADLINE_SECONDS)
        assert (plan["count"], plan["wereRerun"], repair["good"], len(bills)) == (expected, left_out, expected, billed)


@pytest.mark.parametrize("narrowed", [{"title": "ann5"}, {"var.customer": "ANN5"}, {"error": "about ann"}], ids=str)
def test_a_repair_takes_the_runs_of_the_list(pages: Pages, client: Client, narrowed: dict[str, str]) -> None:
    """07/E-8251"""
    outage.append("down")
    for customer in ("ann5", "bob", "ann5"):
        client.start(order, customer).wait(DEADLINE_SECONDS)
    outage.clear()
    selection = {"workflow": "order", "status": "ERROR", **narrowed}
    plan = pages.view("repair-plan", selection)
    assert sorted(plan["runs"]) == sorted(row["id"] for row in pages.view("runs", selection)["rows"])
    repair = ended(pages, pages.press("CreateRepair", does="rescue", filter=selection, runs=plan["runs"])["id"])
    assert (repair["good"], bills) == (2, ["ann5", "ann5"])


def test_a_repair_names_its_cause_in_words(pages: Pages, client: Client) -> None:
    """Also once no run has that cause any more."""
    outage.append("down")
    client.start(order, "ann").wait(DEADLINE_SECONDS)
    outage.clear()
    [cause] = pages.view("now")["failures"]
    selection = {"workflow": "order", "status": "ERROR", "cause": cause["causeId"]}
    repair = ended(pages, pages.press("CreateRepair", does="rescue", filter=selection)["id"])
    assert (repair["good"], repair["cause"]) == (1, "ConnectionError")


@pytest.mark.parametrize("way", ["divides", "raises", "catches", "needs the result"])
def test_an_error_in_the_code_cannot_be_skipped(pages: Pages, client: Client, way: str) -> None:
    """03/E-8280: the code would only raise it again."""
    if way == "divides":
        run = client.start(order, "ann", parts=0)
    else:
        run = client.start(offer, "passes on" if way == "needs the result" else way)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    if way == "needs the result":
        run.rescue(skip=True)
        assert run.wait(DEADLINE_SECONDS) == "ERROR"
    assert not pages.view("run", id=run.id)["rescue"]["canSkip"]
    with pytest.raises(RequestError, match="in the workflow's own code"):
        pages.press("RescueThreadRun", wfRunId={"id": run.id}, skipsOrigin=True)
    with pytest.raises(Conflict, match="in the workflow's own code"):
        run.rescue(skip="own")


@pytest.mark.parametrize("way", ["passes on", "wraps"])
def test_a_step_behind_an_error_can_be_skipped(pages: Pages, client: Client, way: str) -> None:
    """03/E-8280: also if the code has raised another exception in its place."""
    run = client.start(offer, way)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    assert pages.view("run", id=run.id)["rescue"]["canSkip"]


def test_a_repair_offers_a_skip_only_if_a_run_has_a_step_for_it(pages: Pages, client: Client) -> None:
    """03/E-8280"""
    offered = []
    for way in ("raises", "passes on", "raises"):
        client.start(offer, way).wait(DEADLINE_SECONDS)
        offered.append(not pages.view("repair-plan", workflow="offer", status="ERROR")["hasNothingToSkip"])
    assert offered == [False, True, True]
