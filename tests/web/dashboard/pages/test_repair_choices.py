"""The pages rescue runs with the latest version or after a reaction, clean up, and select runs by a task."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client, Run
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.activation import handler_programs
from tests.durable.changes.company import PRELUDE, WORLD, Edits
from tests.durable.changes.test_cleanup import TRAINING
from tests.durable.changes.test_forced_rescue import PAYMENT, WRAPPED
from tests.durable.changes.test_rescue_with_fix import FIX, ORDER
from tests.durable.changes.test_touched_runs import PRICING
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

OpenPage = Callable[..., Any]


class Program:
    """Deploys and serves the releases of a program on the dashboard's server."""

    def __init__(self, shop: Shop, client: Client) -> None:
        self._shop = shop
        self._client = client
        self.number = shop.number
        self.workflow = f"main-{shop.number}"

    @contextlib.contextmanager
    def released(self, text: str, edits: Edits | None = None) -> Iterator[None]:
        definitions = self._shop.load(edits, PRELUDE + text)
        deploy(*definitions)
        with start_blocking_portal() as portal, portal.wrap_async_context_manager(Workers(definitions)):
            yield

    def ended_run(self, **inputs: Any) -> Run[Any]:
        run = self._client.start(self.workflow, inputs=inputs)
        run.wait(DEADLINE_SECONDS)
        return run


@pytest.fixture
def program(server: ServerProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Program]:
    host, _, port = server.address.rpartition(":")
    for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, "XDG_CONFIG_HOME": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    WORLD.reset()
    with Client() as client:
        yield Program(Shop(tmp_path, monkeypatch), client)


def until_completed(run: Run[Any]) -> Any:
    eventually(lambda: run.status() == "COMPLETED" or None, "the run completes")
    return run.result()


def test_runs_are_rescued_with_the_latest_version(open_page: OpenPage, program: Program) -> None:
    with program.released(ORDER):
        first, second = (program.ended_run(cents=100) for _ in range(2))
    with program.released(ORDER, FIX):
        page = open_page(f"run?id={first.id}")
        page.get_by_role("button", name="Rescue the run with the latest version").click()
        page.get_by_text("The run completes without a further step.").wait_for()
        assert first.status() == "ERROR"
        page.get_by_role("button", name="Continue", exact=True).click()
        assert until_completed(first) == 10
        page = open_page(f"repair?workflow={program.workflow}&status=ERROR")
        page.get_by_label("with the latest version").check()
        page.get_by_role("button", name="Rescue it").click()
        assert until_completed(second) == 10


def test_a_failed_trial_offers_the_latest_version(open_page: OpenPage, program: Program) -> None:
    """07/E-8252"""
    with program.released(ORDER):
        run = program.ended_run(cents=100)
    with program.released(ORDER, FIX):
        page = open_page(f"repair?workflow={program.workflow}&status=ERROR")
        page.get_by_role("button", name="Rescue it").click()
        page.get_by_role("button", name="Try one with the latest version").click()
        assert until_completed(run) == 10
        page.get_by_role("heading", name="1 run rescued").wait_for()


@pytest.mark.slow
def test_a_wrapped_outage_is_rescued_after_a_confirmation(open_page: OpenPage, program: Program) -> None:
    WORLD.down.add("bank")
    with program.released(PAYMENT, WRAPPED):
        first, second = (program.ended_run(cents=100) for _ in range(2))
        WORLD.down.clear()
        page = open_page(f"run?id={first.id}")
        page.get_by_text(f"after it had begun alert-{program.number}").wait_for()
        for _ in range(2):
            page.get_by_role("button", name="Rescue it anyway").click()
        until_completed(first)
        page = open_page("now")
        page.get_by_role("listitem").filter(has_text=program.workflow).get_by_role("link", name="Repair them").click()
        page.get_by_label("even if they have reacted to their failure").check()
        page.get_by_role("button", name="Rescue it").click()
        until_completed(second)
    assert len(WORLD.keys["bank"]) == 2


def test_a_failed_run_cleans_up(open_page: OpenPage, program: Program) -> None:
    WORLD.down.add("storage")
    with program.released(TRAINING):
        page = open_page(f"run?id={program.ended_run().id}")
        page.get_by_role("button", name="Cancel the run").click()
        page.get_by_role("button", name="Cancel it for good").click()
        eventually(lambda: WORLD.subjects("give back") or None, "the machine is returned")


@pytest.mark.slow
def test_a_rerun_by_task_lists_what_it_would_repeat(open_page: OpenPage, program: Program) -> None:
    with program.released(PRICING):
        for currency in ("EUR", "USD"):
            program.ended_run(name=currency, currency=currency)
        page = open_page(f"repair?workflow={program.workflow}&status=COMPLETED")
        page.get_by_text("Only runs that a task has touched").click()
        page.get_by_role("textbox", name="Task").fill(f"price-{program.number}")
        page.get_by_label("Condition").fill("input.item.currency=USD")
        page.get_by_role("button", name="Find these runs").click()
        repeats = f"would run again: quote-{program.number} in 1 run."
        page.get_by_text(f"{repeats} Steps after the chosen one get new idempotency keys").wait_for()
        assert len(WORLD.subjects("mail")) == 2
        page.get_by_role("button", name="Try it with one").click()
        eventually(lambda: WORLD.subjects("mail")[2:] or None, "the run is rerun")
    assert WORLD.subjects("mail")[2:] == [("USD", 500)]


@pytest.mark.usefixtures("program")
def test_a_run_shows_its_failed_handlers_and_retries_them(open_page: OpenPage, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-2320, E-2321: a failed handler is shown until it is dismissed or retried."""
    account = handler_programs.account
    monkeypatch.setattr(handler_programs, "is_down", True)
    deploy(account)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(Workers([account])), Client() as client:
        run = client.start(account, [])
        run.send_event("paid", "by a bug")
        page = open_page(f"run?id={run.id}")
        failures = page.get_by_role("region", name="Failed handlers of events")
        failures.get_by_text("ZeroDivisionError").wait_for()
        failures.get_by_role("button", name="Dismiss").click()
        failures.get_by_role("group").get_by_role("button", name="Dismiss").click()
        failures.wait_for(state="detached")
        run.send_event("paid", "plain")
        failures.get_by_role("listitem").filter(has_text="the bank is down").wait_for()
        handler_programs.is_down = False
        failures.get_by_role("button", name="Retry 1 failed call").click()
        failures.wait_for(state="detached")
        run.send_event("close", "finish")
        assert run.result(timeout=DEADLINE_SECONDS) == ["book"]
