"""Files, notes, hand-overs and refused answers in Chromium, on a phone."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from littlehorse.client import UserTask
from littlehorse.client.catalog.files import FILES_BYTES_MAX
from tests.durable.signed_forms.forms import asked_again, open_form
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.inbox.invoices import approve, approve_on_delivery, correct, submit
from tests.web.dashboard.inbox.office import PHONE
from tests.web.dashboard.inbox.staff import PDF, Clerk, Company, fields_of, new_group

Visit = Callable[[Clerk, UserTask | None], Any]


@pytest.fixture
def visit(company: Company, running: Any) -> Iterator[Visit]:
    """Opens the inbox of a clerk. Its page must log nothing, raise nothing, and load nothing from another host."""
    problems: list[str] = []
    windows = []

    def open_inbox(clerk: Clerk, task: UserTask | None) -> Any:
        url = company.url
        windows.append(running.new_context(viewport=PHONE))
        name, _, value = clerk.cookie.partition("=")
        windows[-1].add_cookies([{"name": name, "value": value, "url": url}])
        page = windows[-1].new_page()
        page.on("console", lambda message: problems.append(message.text))
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("request", lambda request: None if request.url.startswith(url) else problems.append(request.url))
        page.goto(f"{url}#/inbox?{urlencode(fields_of(task) if task else {})}")
        return page

    yield open_inbox
    for window in windows:
        window.close()
    assert not problems


def upload(page: Any, name: str, content: bytes) -> None:
    page.get_by_label("Invoice").set_input_files({"name": name, "mimeType": "application/pdf", "buffer": content})


def press(page: Any, name: str) -> None:
    page.locator("article").get_by_role("button", name=name, exact=True).click()


def test_an_invoice_is_uploaded_refused_and_corrected(company: Company, visit: Visit) -> None:
    """06/E-5740, E-5741, E-5755, E-5756."""
    group = new_group()
    run = company.client.start(submit, "R-1", group)
    page = visit(company.clerk("ann", group), open_form(run, group))
    page.get_by_text("At most 2 MiB.").wait_for()
    upload(page, "large.pdf", b"1" * (FILES_BYTES_MAX + 1))
    page.get_by_text("large.pdf is larger than 2 MiB.").wait_for()
    upload(page, "acme.pdf", PDF)
    page.get_by_text("acme.pdf, 10 KiB").wait_for()
    page.get_by_label("Euros").fill("9000")
    with company.without_workers():
        press(page, "Done")
        page.locator(".saved").get_by_text("is sent, but not checked yet").wait_for()
    page.locator(".news .trouble").get_by_role("link", name="Open it").click()
    page.locator(".returned").get_by_text("need an order number").wait_for()
    with page.expect_download() as download:
        page.get_by_role("link", name="Download Invoice").click()
    assert (download.value.suggested_filename[-4:], Path(download.value.path()).read_bytes()) == (".pdf", PDF)
    page.get_by_label("Euros").fill("900")
    press(page, "Done")
    page.locator(".saved").get_by_text("is done.").wait_for()
    assert run.result(timeout=DEADLINE_SECONDS) == [len(PDF)]


def test_notes_have_links_but_no_html(company: Company, visit: Visit) -> None:
    """06/E-5745, E-5746."""
    group = new_group()
    html = "<img src=x onerror=alert(1)> [a](javascript:alert(1))"
    notes = f"**Pay** [bank.example](https://other.example/pay) ![scan](https://other.example/scan.png)\n\n{html}"
    page = visit(company.clerk("ann", group), open_form(company.client.start(submit, "R-2", group, notes), group))
    shown = page.locator("article .notes")
    shown.wait_for()
    assert shown.locator("p").all_inner_texts() == ["Pay bank.example (other.example) scan (other.example)", html]
    assert set(shown.locator("*").evaluate_all("all => all.map(it => it.localName)")) == {"p", "strong", "a", "bdi"}
    link = shown.get_by_role("link", name="bank.example")
    attributes = [link.get_attribute(name) for name in ("href", "target", "rel")]
    assert attributes == ["https://other.example/pay", "_blank", "noopener noreferrer"]


def test_a_colleague_sees_the_first_signature_and_the_changed_amount(company: Company, visit: Visit) -> None:
    """06/E-5748, E-5749, E-5750."""
    finance, legal = new_group(), new_group()
    run = company.client.start(approve, "R-3", 900, finance, legal, PDF)
    texts: dict[str, str | None] = {"approved": "true", "comment": "Matches the order"}
    assert company.clerk("ann", finance).answer(open_form(run, finance), texts).status == 200
    task = open_form(run, legal)
    run.set_variable("euros", 90_000, force=True)
    task = asked_again(run, task)
    bob = visit(company.clerk("bob", legal), task)
    bob.get_by_label("Comment (optional)").fill("Please look at the amount")
    press(bob, "Hand over")
    bob.get_by_label("Colleague").fill("cem")
    bob.get_by_label("Colleague").press("Enter")
    press(bob, "Hand it to cem anyway")  # cem has answered nothing yet
    bob.get_by_text("You have handed it to cem.").wait_for()
    cem = visit(company.clerk("cem", legal), task)
    cem.get_by_text("bob has handed this task to you.").wait_for()
    assert cem.get_by_label("Comment (optional)").input_value() == "Please look at the amount"
    assert all(text in cem.locator(".signatures").inner_text() for text in ("Signed by ann", "Matches the order"))
    warning = cem.locator(".changed-values").inner_text()
    assert all(text in warning for text in ("after an earlier signature", "Euros from 900 to 90000"))
    assert cem.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    press(bob, "Take it back")
    bob.get_by_role("button", name="Give it back").wait_for()


def test_a_signer_sees_a_correction_from_before_the_form(company: Company, visit: Visit) -> None:
    """06/E-5717."""
    group = new_group()
    run = company.client.start(approve_on_delivery, 900, group, PDF)
    eventually(lambda: run.waits_for("delivered"), "the run waits")
    run.set_variable("euros", 90_000)
    run.send_event("delivered")
    page = visit(company.clerk("ann", group), open_form(run, group))
    warning = page.locator(".changed-values").inner_text()
    assert all(text in warning for text in ("Values were changed before the signing began", "Euros from 900 to 90000"))
    assert "by force" not in warning


def test_no_two_cards_of_a_run_look_alike(company: Company, visit: Visit) -> None:
    """06/E-5753."""
    group = new_group()
    run = company.client.start(correct, "March", group)
    eventually(lambda: len(list(run.user_tasks())) == 5, "the forms open")
    page = visit(company.clerk("dora", group), None)
    page.get_by_text("5 tasks").wait_for()
    lines = page.locator(".tasks .about, .tasks .detail").all_inner_texts()
    assert {"Check D-1", "Check D-2", "Acme", "No. 4-1 · Bolt", "No. 5-1 · Bolt"} == set(filter(None, lines))
