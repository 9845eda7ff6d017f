"""A purchase goes through the dashboard: its offer is uploaded, and an operator looks after the signed run."""

import hashlib
import random
import zipfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.client import Client
from littlehorse.durable import File, ask_signed, receive, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import open_form
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.chromium import chromium

pytestmark = pytest.mark.slow

OFFER = b"%PDF-" + random.Random(0).randbytes((800 << 10) - 5)
"""In base64, it is larger than the body of a request without files may be."""
SCAN = b"%PDF-" + bytes(range(256))


@dataclass
class Consent:
    approved: bool


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


@workflow
async def tender(offer: File) -> list[str]:
    return [offer.name, digest(offer.content)]


@workflow
async def delivery_note() -> str:
    return digest(await receive("scanned", bytes))


@task(retries=0)
async def mail_supplier() -> None:
    raise ConnectionError("the mail server is down")


@workflow
async def mailed_purchase(euros: int) -> int:
    await ask_signed(Consent, group="finance")
    await mail_supplier()
    return euros


@workflow
async def yearly_contract(year: int) -> None:
    await ask_signed(Consent, group=f"finance-{year}")
    yearly_contract.continue_as_new(year + 1)


@workflow
async def board_decision() -> None:
    await ask_signed(Consent, group="board")


@workflow
async def large_purchase() -> None:
    await board_decision()


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = tender, delivery_note, mailed_purchase, yearly_contract, large_purchase
    with served(lh_server_of_session, *workflows) as client:
        yield client


@pytest.fixture(scope="module")
def url(lh_server_of_session: Server) -> Iterator[str]:
    with closing(serve_with(WebSettings(ServerTarget(lh_server_of_session.address), "127.0.0.1:0"))) as web:
        yield web.url


@pytest.fixture
def page() -> Iterator[Any]:
    with chromium() as browser:
        yield browser.new_page()


def upload(page: Any, name: str, content: bytes) -> None:
    page.locator("input[type=file]").set_input_files({"name": name, "mimeType": "application/pdf", "buffer": content})
    page.get_by_text(f"{name}, ").wait_for()


def start(client: Client, page: Any) -> object:
    """Submits the start form, and returns the result of the run."""
    page.get_by_role("button", name="Start", exact=True).click()
    page.wait_for_url("**/run?id=*")
    return client.run_by_id(page.url.rpartition("id=")[2]).result(timeout=DEADLINE_SECONDS)


def test_a_run_starts_with_a_large_file_and_another_with_the_same(client: Client, url: str, page: Any) -> None:
    """06/E-5740."""
    page.goto(f"{url}#/workflow?name=tender")
    upload(page, "Angebot März.pdf", OFFER)
    assert start(client, page) == ["Angebot März.pdf", digest(OFFER)]
    page.get_by_role("link", name="Start another run with the same input").click()
    page.get_by_text("Angebot März.pdf: PDF, 800 KiB").wait_for()
    assert page.locator("form.start a[download]").count() == 0
    assert start(client, page) == ["Angebot März.pdf", digest(OFFER)]


def test_an_event_is_sent_with_a_file(client: Client, url: str, page: Any) -> None:
    """06/E-5740."""
    run = client.start(delivery_note)
    page.goto(f"{url}#/run?id={run.id}")
    page.get_by_role("button", name="Send").first.click()
    upload(page, "scan.pdf", SCAN)
    page.get_by_role("button", name="Send").last.click()
    assert run.result(timeout=DEADLINE_SECONDS) == digest(SCAN)


def test_a_skip_can_override_the_signatures_once_it_was_refused(client: Client, url: str, page: Any) -> None:
    """06/E-5710."""
    run = client.start(mailed_purchase, 900)
    open_form(run, "finance").complete("ann", Consent(True))
    eventually(lambda: run.status() == "ERROR", "the mail has failed")
    page.goto(f"{url}#/run?id={run.id}")

    def skip() -> None:
        page.get_by_role("button", name="Skip the step").click()
        page.locator(".question").get_by_role("button", name="Skip the step").click()

    skip()
    page.get_by_label("Override the signatures").check()
    assert run.status() == "ERROR"
    skip()
    eventually(lambda: run.status() == "COMPLETED", "the mail is skipped")


def test_the_page_of_a_run_points_to_signatures_that_only_the_export_has(client: Client, url: str, page: Any) -> None:
    renewed, parent = client.start(yearly_contract, 1), client.start(large_purchase)
    for group in ("finance-1", "board"):
        eventually(lambda group=group: list(client.user_tasks(group=group)), "the form is open")
        next(client.user_tasks(group=group)).complete("ann", Consent(True))
    eventually(lambda: list(client.user_tasks(group="finance-2")), "the run has continued as new")
    for run in (renewed, parent):
        page.goto("about:blank")
        page.goto(f"{url}#/run?id={run.id}")
        page.get_by_text("The export has further signatures").wait_for()


def test_a_case_is_held_exported_and_released_on_its_page(client: Client, url: str, page: Any) -> None:
    """07/E-8170, E-8180."""
    run = client.start(delivery_note)
    page.goto(f"{url}#/run?id={run.id}")
    page.get_by_role("button", name="Place a legal hold").click()
    page.get_by_label("Reason").fill("<b>lawsuit</b>")
    page.get_by_role("button", name="Place it").click()
    page.get_by_text("Under a legal hold").wait_for()
    with page.expect_download() as download:
        page.get_by_role("link", name="Export the case").click()
    with zipfile.ZipFile(download.value.path()) as archive:
        exported_page = archive.read("index.html").decode()
    page.get_by_role("button", name="Lift the hold").click()
    page.get_by_label("Reason").fill("settled")
    page.get_by_role("button", name="Lift it").click()
    page.get_by_text("Under a legal hold").wait_for(state="detached")
    assert [(it.reason, it.lift_reason) for it in run.holds()] == [("<b>lawsuit</b>", "settled")]
    page.goto("about:blank")
    page.set_content(exported_page)
    assert page.get_by_text("<b>lawsuit</b>").count() == 1
