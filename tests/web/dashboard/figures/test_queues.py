"""Queues behind limits and pauses, and tasks that keep failing."""

from __future__ import annotations

import threading
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._cli.main import main
from littlehorse._runs import unserved_queues
from littlehorse.client import Client
from littlehorse.durable import Backoff, Limit, deploy, task, workflow
from littlehorse.testing import Server, until
from littlehorse.worker import Workers
from tests.server.notifications.receiver import receiver
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.figures.conftest import Pages

BANK = Limit("bank", running=2)
outage: list[str] = []


@task(limits=BANK)
async def charge() -> None: ...


@task(limits=BANK)
async def refund() -> None: ...


POST = Limit("post", starts="1/1h")


@task(limits=POST)
async def send_letter() -> None: ...


@task(limits=POST)
async def send_parcel() -> None: ...


def call_bank(order: int) -> None:
    if outage:
        raise ConnectionError(f"the bank does not answer about order {order}")


@task(retries=3, backoff=Backoff(3600))
async def debit(order: int) -> None:
    call_bank(order)


@task(retries=3, backoff=Backoff(3600))
async def credit(order: int) -> None:
    call_bank(order)


has_begun, may_end = threading.Event(), threading.Event()


@task
def audit() -> None:
    has_begun.set()
    may_end.wait(DEADLINE_SECONDS)


@workflow
async def transfer(order: int, retries: int = 3) -> None:
    await debit.with_options(retries=retries)(order)


def queues(pages: Pages) -> dict[str, Any]:
    return {it["name"]: (it["waiting"], it["heldBy"]) for it in pages.view("tasks")["queues"] if it["waiting"]}


def test_a_queue_counts_its_tasks_behind_a_limit(pages: Pages, client: Client) -> None:
    """04/E-8201: also after a pause, which lets two refunds take the places of two charges."""
    deploy(charge, refund)
    for function in [charge] * 5 + [refund] * 4:
        client.run_task(function)
    held = {count: [{"limit": "bank", "tasks": count}] for count in (2, 3, 4)}
    until(lambda: queues(pages) == {"charge": (5, held[3]), "refund": (4, held[4])}, seconds=DEADLINE_SECONDS)
    client.queue(charge).pause()
    until(lambda: queues(pages) == {"charge": (5, []), "refund": (4, held[2])}, seconds=DEADLINE_SECONDS)


@pytest.mark.parametrize("is_queued_before", [False, True])
def test_a_paused_task_holds_no_place(lh_server: Server, client: Client, is_queued_before: bool) -> None:
    """04/E-8200: no worker polls the paused task, so no claim takes its attempts out of the queue."""
    deploy(charge, refund)
    paused = [client.run_task(charge) for _ in range(2 * is_queued_before)]
    lh_server.skip()
    client.queue(charge).pause()
    paused += [client.run_task(charge) for _ in range(2)]
    with lh_server.workers(refund):
        assert [client.run_task(refund).wait(DEADLINE_SECONDS) for _ in range(3)] == ["COMPLETED"] * 3
    client.queue(charge).resume()
    with lh_server.workers(charge):
        assert {run.wait(DEADLINE_SECONDS) for run in paused} == {"COMPLETED"}


def test_one_outage_is_one_cause(lh_server: Server, pages: Pages, client: Client) -> None:
    """04/E-8220, E-8221: in two tasks, and whether its runs retry or have failed. Its acknowledgement ends with it."""

    def begin_outage() -> list[Any]:
        outage[:] = ["down"]
        runs = [client.start(transfer, order) for order in range(6)]
        runs += [client.run_task(credit, order) for order in range(6)]
        lh_server.skip(seconds=31)
        return runs

    with lh_server.workers(transfer, credit), receiver() as (url, messages):
        runs = begin_outage()
        assert client.start(transfer, 7, retries=0).wait(DEADLINE_SECONDS) == "ERROR"
        now = pages.view("now")
        [card] = now["failing"]
        assert (sorted(card["retried"]), card["calls"], card["acknowledged"]) == (["credit", "debit"], 12, None)
        assert [it["outage"] for it in now["failures"]] == [0]
        for failing in card["tasks"]:
            pages.press("AcknowledgeCause", status="RUNNING", step=failing["name"], cause=failing["cause"])
        assert pages.view("now")["failing"][0]["acknowledged"]["by"] == "anonymous"
        assert main(["notifications", "put", "on-call", url]) == 0
        until(lambda: messages, seconds=DEADLINE_SECONDS)
        assert [it["title"] for it in messages[0]["problems"]] == ["debit in transfer fails"]
        outage.clear()
        for name in card["retried"]:
            pages.press("RetryTaskNow", task=name)
        assert {run.wait(DEADLINE_SECONDS) for run in runs} == {"COMPLETED"}
        begin_outage()
        assert [it["acknowledged"] for it in pages.view("now")["failing"]] == [None]


def unserved(pages: Pages) -> list[str]:
    """Returns the queues that both pages show without a worker."""
    names = [it["name"] for it in pages.view("tasks")["queues"] if it["isUnserved"]]
    assert [it["name"] for it in pages.view("now")["queues"]] == names
    return names


def test_a_worker_that_is_gone_is_missed_after_15_seconds(lh_server: Server, pages: Pages, client: Client) -> None:
    """08/E-8283: although the server still lists it."""
    with lh_server.workers(charge):
        client.run_task(charge).wait(DEADLINE_SECONDS)
    client.run_task(charge)
    assert unserved(pages) == []
    lh_server.skip(seconds=15)
    assert unserved(pages) == ["charge"]
    assert [len(it["workers"]) for it in pages.view("now")["queues"]] == [1]


def test_a_busy_worker_is_not_missed(pages: Pages, client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-8283: however long the other tasks have waited."""
    monkeypatch.setattr(unserved_queues, "UNSERVED_MS", 0)
    deploy(audit)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(Workers([audit], concurrency=1)):
        client.run_task(audit)
        assert has_begun.wait(DEADLINE_SECONDS)
        for _ in range(5):
            client.run_task(audit)
        try:
            assert (list(queues(pages)), unserved(pages)) == (["audit"], [])
        finally:
            may_end.set()


@pytest.mark.slow
def test_the_next_outage_is_notified_again(lh_server: Server, pages: Pages, client: Client) -> None:
    """07/E-7902: after its cause was acknowledged, and all its runs were repaired."""
    with lh_server.workers(transfer), receiver() as (url, messages), receiver() as (other_url, _):
        for count, channel in enumerate([("on-call", url), ("other", other_url)], 1):
            outage[:] = ["down"]
            run = client.start(transfer, count, retries=0)
            assert run.wait(DEADLINE_SECONDS) == "ERROR"
            [cause] = pages.view("now")["failures"]
            # A new channel begins the next search at once.
            assert main(["notifications", "put", *channel]) == 0
            until(lambda count=count: sum(bool(it["problems"]) for it in messages) == count, seconds=DEADLINE_SECONDS)
            named = {"step": cause["step"], "failure_name": cause["failure"], "cause": cause["cause"]}
            pages.press("AcknowledgeCause", wf_spec="transfer", status="ERROR", **named)
            assert pages.view("now")["failures"] == []
            outage.clear()
            run.rescue()
            assert run.wait(DEADLINE_SECONDS) == "COMPLETED"
            lh_server.skip(hours=1)
