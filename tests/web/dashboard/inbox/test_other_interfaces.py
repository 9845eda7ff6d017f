"""The HTTP API, `lh` and the assistant tools show a signer what the inbox shows, and take the same files."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest

from tests.durable.signed_forms.forms import asked_again, open_form
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.inbox.interfaces import INTERFACES, Caller
from tests.web.dashboard.inbox.invoices import approve, submit
from tests.web.dashboard.inbox.staff import PDF, Company, encoded, new_group
from tests.web.dashboard.inbox.test_files import LARGEST


@pytest.fixture
def ann(company: Company, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Caller:
    return Caller(company, "ann", new_group(), tmp_path, capsys)


def test_a_signer_sees_the_values_and_their_changes(company: Company, ann: Caller) -> None:
    """06/E-5758."""
    run = company.client.start(approve, "R-1", 900, ann.group, ann.group, PDF)
    task = open_form(run, ann.group)
    for form in ann.forms(task):
        assert (form["values"]["number"], form["values"]["euros"]) == ("R-1", 900)
        assert (form["changed_values"], form["forced_changes"], form["warnings"]) == ({}, [], [])

    run.set_variable("euros", 77_777, force=True)
    task = asked_again(run, task)
    sentence = "changed euros from 900 to 77777"
    for form in ann.forms(task):
        assert (form["values"]["euros"], form["changed_values"]) == (77_777, {})
        assert [(it["name"], it["before"], it["value"]) for it in form["forced_changes"]] == [("euros", 900, 77_777)]
        assert sentence in " ".join(form["warnings"])
    _, output = ann.lh("user-tasks", "get", task.id)
    assert ["euros", "77777"] in [line.split() for line in output.splitlines()]
    assert sentence in output
    [details] = json.loads(ann.lh("user-tasks", "get", task.id, "--output", "json")[1])["details"]
    assert details["forcedChanges"][0]["value"]["int"] == "77777"


def test_an_ordinary_form_has_no_signed_values(company: Company, ann: Caller) -> None:
    """06/E-5758."""
    task = open_form(company.client.start(submit, "R-2", ann.group), ann.group)
    assert not any("values" in form for form in ann.forms(task))
    assert "details" not in json.loads(ann.lh("user-tasks", "get", task.id, "--output", "json")[1])


@pytest.mark.parametrize("interface", INTERFACES)
def test_files_have_the_same_maximum_everywhere(company: Company, ann: Caller, interface: str) -> None:
    """06/E-5744."""
    run = company.client.start(submit, "R-3", ann.group)
    task = open_form(run, ann.group)
    assert "2 MiB" in ann.complete(interface, task, {"euros": 1, "invoice": LARGEST + b"1"})
    assert "2 MiB" in ann.complete(interface, task, {"euros": 1, "invoice": LARGEST, "receipts": [encoded(b"1")]})
    assert ann.complete(interface, task, {"euros": 1, "invoice": LARGEST}) == ""
    assert run.result(timeout=DEADLINE_SECONDS) == [len(LARGEST)]


def test_lh_refuses_what_is_no_file(company: Company, ann: Caller) -> None:
    """06/E-5744."""
    task = open_form(company.client.start(submit, "R-4", ann.group), ann.group)
    assert "takes no file" in ann.complete("lh", task, {"euros": b"1"})
    status, output = ann.lh("user-tasks", "save", task.id, "--user", "ann", "--file", f"invoice={ann.folder}/none")
    assert (status, "cannot be read" in output) == (1, True)


def test_only_the_answers_of_a_known_caller_may_be_large(company: Company, ann: Caller) -> None:
    """06/E-5744. A body in chunks has no length."""
    task = open_form(company.client.start(submit, "R-5", ann.group), ann.group)
    path, body = f"/user-tasks/{task.id}", json.dumps({"answers": {"invoice": encoded(LARGEST)}}).encode()
    assert ann.http("POST", f"{path}/save", content=iter([body])).status_code == 204
    for other in (f"{path}/save", "/workflows/submit/runs", "/runs/any/events/paid", "/events/paid"):
        assert "at most 3 MiB" in ann.http("POST", other, content=body * 2).text
    for other in (f"{path}/comment", "/runs/any/cancel", "/webhooks/complete"):
        assert "at most 1 MiB" in ann.http("POST", other, content=body).text
    # A body of this size would get 413 if the server did not check the caller first.
    body *= 2
    ann.token = company.expired_token()
    refusals = [ann.http("POST", f"{path}/save", content=content) for content in (body, iter([body]))]
    refusals.append(httpx.post(refusals[0].url, content=body))
    assert [(it.status_code, it.headers["WWW-Authenticate"]) for it in refusals] == [(401, "Bearer")] * 3
