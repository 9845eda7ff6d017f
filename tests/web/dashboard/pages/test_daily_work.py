"""An operator finds an order, reads which bug has ended runs, and pauses and purges a queue."""

import inspect
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse._web.dashboard.search.recent_runs import RECENT
from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.durable import deploy, task, workflow
from littlehorse.testing import Server, until
from tests.web.dashboard.conftest import Browser, wait_until_loaded

SECONDS = 60


@dataclass
class Customer:
    name: str
    email: str
    country: str


@dataclass
class Order:
    number: str
    customer: Customer


@task
def charge(rate: int) -> None:
    pass


@task
def parse(text: str) -> None:
    json.loads(text)


@workflow(searchable="order")
async def checkout(order: Order) -> None:
    await charge({"DE": 19}[order.customer.country])


@workflow
async def refund(cents: int) -> None:
    raise ValueError("no refunds")


@dataclass
class Site:
    client: Client
    url: str
    page: Any

    def open(self, address: str) -> Any:
        self.page.goto(f"{self.url}#/{address}")
        wait_until_loaded(self.page)
        return self.page

    def order(self, number: int, name: str, country: str = "DE") -> Any:
        return self.client.start(checkout, Order(f"SO-{number}", Customer(name, f"c={number}@example.com", country)))


@pytest.fixture
def site(lh_server: Server, running: Any) -> Iterator[Site]:
    dashboard = serve("127.0.0.1:0", lh_server.address)
    assert dashboard is not None
    with Client() as client, closing(dashboard), running.new_context() as window:
        yield Site(client, dashboard.url, window.new_page())


def test_each_value_of_a_title_finds_its_run_as_a_row(site: Site) -> None:
    """07/E-3240: the whole record is searchable, and the run is not among the recent ones."""
    deploy(checkout)
    old = site.order(1, "Jürgen Müller")
    for number in range(RECENT + 1):
        site.order(1000 + number, "Ada Lovelace" if number > RECENT - 3 else "Other")
    list(site.client.runs(checkout))  # a search flushes the stores
    title = "SO-1 · Jürgen Müller · c=1@example.com"
    for text in (title, *title.split(" · ")):
        first = Browser(site.url).view("find", text=text)["rows"][0]
        assert (first["id"], first["about"][0]["value"]["text"]) == (old.id, title)
    table = site.open("found?text=lovelace").get_by_role("table", name="Runs")
    assert table.get_by_role("row").filter(has_text="Ada Lovelace").filter(has_text="running").count() == 3
    assert "{" not in site.page.locator("main").inner_text()


def test_the_start_page_names_a_bug_by_its_exception_and_line(site: Site, lh_server: Server) -> None:
    """A worker raises the first exception, and the server the second."""

    def fail() -> None:
        with lh_server.workers(checkout, refund):
            runs = [site.order(1, "Ada", "AT"), site.order(2, "Bob", "AT"), site.client.start(refund, 1)]
            assert {run.wait(SECONDS) for run in runs} == {"ERROR"}

    def place(definition: Any) -> str:
        return f"test_daily_work.py:{inspect.getsourcelines(definition.function)[1] + 2}"

    with ThreadPoolExecutor(1) as thread:  # the browser has the event loop of this thread
        thread.submit(fail).result()
    page = site.open("")
    page.get_by_role("heading", name=f"KeyError at {place(checkout)} has ended 2 runs of checkout since").wait_for()
    page.get_by_role("link", name=f"{place(refund)} in refund").wait_for()


def test_the_start_page_names_the_exception_and_line_of_failed_jobs(site: Site, lh_server: Server) -> None:
    """The line is that of the task, although a library has raised the exception."""

    def fail() -> None:
        with lh_server.workers(parse):
            jobs = [site.client.run_task(parse, "") for _ in range(2)]
            assert {job.wait(SECONDS) for job in jobs} == {"ERROR"}

    with ThreadPoolExecutor(1) as thread:  # the browser has the event loop of this thread
        thread.submit(fail).result()
    place = f"test_daily_work.py:{inspect.getsourcelines(parse.function)[1] + 2}"
    headline = site.open("").get_by_role("heading", name="parse since").inner_text()
    assert f"JSONDecodeError at {place} has ended 2 jobs of parse since" in headline


def test_a_queue_is_paused_purged_and_resumed(site: Site) -> None:
    """04/E-3200, E-3202."""
    jobs = [site.client.run_task(charge, rate) for rate in range(3)]
    page = site.open("tasks?name=charge")
    page.get_by_role("button", name="Pause").click()
    page.get_by_role("button", name="Resume").wait_for()
    jobs.append(site.client.run_task(charge, 3))
    page.get_by_role("row", name="charge paused 4").wait_for()
    page.get_by_role("button", name="Purge").click()
    page.get_by_role("group", name="Cancel all waiting jobs of charge").get_by_role("button", name="Purge").click()
    page.get_by_text("Cancelled 4 jobs.").wait_for()
    assert {job.status() for job in jobs} == {"EXCEPTION"}
    site.open("").get_by_role("heading", name="charge is paused").wait_for()
    page.get_by_role("button", name="Resume").click()
    until(lambda: not site.client.queue(charge).is_paused(), seconds=SECONDS)
