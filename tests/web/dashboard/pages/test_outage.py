"""An operator lives through the outage of a bank, during which no run fails."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.testing import Server, until
from tests.client.retries.bank import CARD, SECONDS, bank, payment, pending_charges, subscription
from tests.server.notifications.receiver import receiver

ORDERS = range(200)


@pytest.fixture
def page(lh_server: Server, running: Any) -> Iterator[Any]:
    bank.reset()
    dashboard = serve("127.0.0.1:0", lh_server.address)
    assert dashboard is not None
    with closing(dashboard), running.new_context(base_url=dashboard.url) as window, ThreadPoolExecutor(1) as pool:
        workers = ExitStack()
        pool.submit(workers.enter_context, lh_server.workers(subscription)).result()
        yield window.new_page()
        pool.submit(workers.close).result()


def skip(server: Server, seconds: int) -> None:
    """Uses another thread, because Playwright has an event loop in this thread."""
    with ThreadPoolExecutor(1) as pool:
        pool.submit(server.skip, seconds=seconds, patience=SECONDS).result()


@pytest.mark.timeout(400)
def test_the_outage_is_noticed_and_each_order_is_paid_once(lh_server: Server, page: Any) -> None:
    """04/E-4800 to E-4802, E-4810: the next attempts would follow after an hour."""
    bank.refused |= set(ORDERS)
    with Client() as client, receiver() as (url, messages):
        runs = client.start_many(client.workflow(payment).prepare(order) for order in ORDERS)
        skip(lh_server, 31)
        assert pending_charges(client) == len(ORDERS)
        page.goto("#/now")
        assert "charge has been failing since" in page.locator("main h1").inner_text()
        card = page.locator(".card.bad").inner_text()
        assert all(text in card for text in ("200", "ConnectionError: the bank does not answer", "payment", "Began"))
        assert main(["notifications", "put", "on-call", url]) == 0
        until(lambda: messages, seconds=SECONDS)
        assert [problem["title"] for problem in messages[0]["problems"]] == ["charge keeps failing (200 calls)"]
        assert CARD not in page.content() + str(messages)
        page.get_by_role("button", name="Acknowledge").click()
        page.get_by_role("heading", name="No new problem").wait_for()
        bank.refused.clear()
        page.get_by_role("button", name="Retry now").click()
        page.get_by_role("group", name="Retry all waiting calls").get_by_role("button", name="Retry now").click()
        assert {run.wait(SECONDS) for run in runs} == {"COMPLETED"}
        page.get_by_role("heading", name="Everything is fine").wait_for()
        skip(lh_server, 7200)
    assert (sorted(bank.paid), set(bank.attempts.values())) == (list(ORDERS), {2})


def test_a_young_outage_is_not_called_fine(lh_server: Server, page: Any) -> None:
    """04/E-4803, 08/E-8270: from the first failed attempt on."""
    bank.refused.add(1)
    with Client() as client:
        run = client.start(payment, 1)
        skip(lh_server, 0)
        assert pending_charges(client) == 1
        page.goto("#/now")
        assert page.locator("main h1").inner_text() == "charge is being retried"
        bank.refused.clear()
        run.retry_now()
        assert run.wait(SECONDS) == "COMPLETED"
        page.reload()
        page.get_by_role("heading", name="Everything is fine").wait_for()


def test_a_parent_says_what_its_child_waits_for(lh_server: Server, page: Any) -> None:
    """08/E-4840."""
    bank.refused.add(1)
    with Client() as client:
        run = client.start(subscription, 1)
        skip(lh_server, 0)
        page.goto(f"#/run?id={run.id}")
        page.get_by_role("heading", name="Waits for checkout → payment: charge failed once; the next").wait_for()
        assert page.get_by_role("link", name="Open the waiting run").get_attribute("href").count("_") == 2
        bank.refused.clear()
        page.get_by_role("button", name="Retry now").click()
        assert (run.wait(SECONDS), bank.paid) == ("COMPLETED", [1])
