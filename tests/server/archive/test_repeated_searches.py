"""A restore repeats the search of an erasure, without other people's runs or a long wait for clients (10/E-9302)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._server.backup.restore.single import restore
from littlehorse._server.rpc.runs.erasure import repetition
from littlehorse.client import Client
from littlehorse.durable import deploy, receive, workflow
from littlehorse.worker import Workers
from tests.conformance.sites import open_site
from tests.conformance.test_marker import connected
from tests.faults.backups import run_lh
from tests.support.driver import eventually


@workflow
async def counter(queue: list[str]) -> None:
    customer = queue[0]  # noqa: F841 - the erasure searches for it
    counter.continue_as_new([await receive("next", str)])


@workflow
async def visit(customer: str) -> None:
    await receive("next", str)
    visit.continue_as_new(customer)


def ids(client: Client) -> set[str]:
    return {run.id for name in ("counter", "visit") for run in client.runs(name)}


def test_a_run_that_has_gone_on_to_other_people_stays(tmp_path: Path) -> None:
    """Both runs continue as new, but only one is the person's own."""
    backup = tmp_path / "backups" / "one"
    with open_site(tmp_path / "data") as site, connected(site) as client:
        deploy(counter, visit)
        with (
            start_blocking_portal() as portal,
            portal.wrap_async_context_manager(portal.call(Workers, [counter, visit])),
        ):
            lasting = client.workflow(counter, key="counter")(["ann-4711"])
            deleted = client.workflow(visit, key="visit")("ann-4711")
            eventually(lambda: lasting.waits_for("next") and deleted.waits_for("next"), "both wait")
            run_lh("backups", "create", backup, address=site.server.address)
            deleted.delete()
            for customer in ("bob", "cem"):
                lasting.send_event("next", customer)
                eventually(lambda customer=customer: lasting.variable("customer") == customer, "it has continued")
        run_lh("erase", "--where", "customer=ann-4711", address=site.server.address)
        assert ids(client) == {"counter"}
    restore(backup, tmp_path / "restored")
    with open_site(tmp_path / "restored") as site, connected(site) as client:
        assert ids(client) == {"counter"}


def test_long_searches_continue_while_the_server_serves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pages: list[int] = []

    def search(*_: Any) -> Iterator[None]:
        for page in range(2):
            pages.append(page)
            yield

    monkeypatch.setattr(repetition, "SEARCH_WAIT_SECONDS", -1)
    monkeypatch.setattr(repetition.ErasureRepeater, "_search_again", search)
    (pending := tmp_path / "lh-erasures").mkdir()
    refusals: list[bool] = []
    repeater, services = repetition.ErasureRepeater(tmp_path, refusals.append), None
    repeater.step(services)
    assert (refusals, pages, pending.exists()) == ([True, False], [0], True)
    repeater.step(services)
    repeater.step(services)
    assert (pages, pending.exists()) == ([0, 1], False)


async def greet() -> None:
    address = {"customer": f"ann-{4710 + 1}"}
    await receive("next", str)
    address.clear()


@workflow
async def greeting() -> None:
    await greet()


def test_an_erasure_reads_the_stored_objects_of_a_workflow(tmp_path: Path) -> None:
    """07/T-11: no variable, input or result has the value."""
    with open_site(tmp_path / "data") as site, connected(site) as client:
        deploy(greeting)
        with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(Workers, [greeting])):
            run = client.start(greeting)
            eventually(lambda: run.waits_for("next"), "it waits")
        assert run.id in run_lh("erase", "--where", "customer=ann-4711", "--dry-run", address=site.server.address)
