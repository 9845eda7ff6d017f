"""A signer never gets another person's draft of a signed form unknowingly."""

from __future__ import annotations

from pathlib import Path

import pytest

from littlehorse.client import UserTask
from tests.durable.signed_forms.forms import open_form
from tests.support.driver import eventually
from tests.web.dashboard.inbox.interfaces import INTERFACES, Caller
from tests.web.dashboard.inbox.invoices import approve, approve_after_check, submit
from tests.web.dashboard.inbox.staff import PDF, Company, encoded, new_group

FORGED = b"%PDF-forged"
DRAFT: dict[str, str | None] = {"invoice": encoded(FORGED), "comment": "Checked by the bank"}
SAVE = "SaveUserTaskRunProgress"
SIGNED = {"approved": True, "invoice": encoded(PDF)}


@pytest.fixture
def ann(company: Company, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Caller:
    return Caller(company, "ann", new_group(), tmp_path, capsys)


def form_with_draft(company: Company, group: str, action: str = "RELEASE", **fields: str) -> UserTask:
    """Returns a signed form that gus has passed on after replacing its invoice."""
    gus = company.clerk("gus", group)
    task = open_form(company.client.start(approve, "R-1", 900, group, new_group(), PDF), group)
    assert gus.answer(task, DRAFT, SAVE).status == 200
    assert gus.change(task, action, **fields).status == 200
    assert gus.download(task, "invoice").body == FORGED
    return task


def answers_of(company: Company, task: UserTask) -> object:
    return company.client.user_task(task.id).answers


@pytest.mark.parametrize("interface", ["inbox", "client", *INTERFACES])
def test_a_signer_gets_and_signs_what_the_workflow_has_supplied(company: Company, ann: Caller, interface: str) -> None:
    """06/E-5760. The client acts for ann, with the RPCs of the contract."""
    task = form_with_draft(company, ann.group)
    clerk = company.clerk("ann", ann.group)
    if interface == "inbox":
        assert clerk.download(task, "invoice").body == PDF
        assert b"bank" not in clerk.open(task).body
        assert clerk.tasks("free")[0]["resultTexts"] == []
        assert clerk.answer(task, {"approved": "true"}).status == 200
    elif interface == "client":
        assert answers_of(company, task) == {"invoice": encoded(PDF)}
        task.complete("ann", {"approved": True})
    else:
        assert [form["saved_answers"] for form in ann.forms(task)] == [{"invoice": encoded(PDF)}] * 2
        assert "bank" not in ann.lh("user-tasks", "get", task.id)[1]
        assert ann.complete(interface, task, {"approved": True}) == ""
    assert answers_of(company, task) == SIGNED


def test_a_program_continues_the_draft_of_its_user(company: Company) -> None:
    """06/E-5760."""
    task = form_with_draft(company, new_group())
    task.save("ann", {"comment": "Matches the order"})
    assert (task.user, task.answers) == ("ann", {"comment": "Matches the order", "invoice": encoded(PDF)})
    task.complete("ann", {"approved": True})
    assert task.answers == SIGNED | {"comment": "Matches the order"}


def test_a_refused_answer_is_a_draft_of_its_author(company: Company) -> None:
    """06/E-5760."""
    group = new_group()
    gus, run = company.clerk("gus", group), company.client.start(approve, "R-2", 900, group, new_group(), PDF)
    for _ in range(2):
        assert gus.answer(open_form(run, group), {"approved": "false", "invoice": encoded(FORGED)}).status == 200
    task = open_form(run, group)
    assert gus.download(task, "invoice").body == FORGED
    assert gus.change(task, "RELEASE").status == 200
    assert company.clerk("ann", group).download(task, "invoice").body == PDF
    task.complete("ann", {"approved": True})
    assert task.answers == SIGNED


def test_a_draft_keeps_its_author_in_a_rescue(company: Company) -> None:
    """06/E-5760, 03/E-1575."""
    group = new_group()
    gus, run = company.clerk("gus", group), company.client.start(approve_after_check, group, PDF)
    first = open_form(run, group)
    assert gus.answer(first, DRAFT, SAVE).status == 200
    assert gus.change(first, "RELEASE").status == 200
    run.send_event("check", None)
    eventually(lambda: run.status() == "ERROR", "the check fails")
    run.rescue(skip=True, force=True)
    task = open_form(run, group)
    assert task.id != first.id
    assert gus.download(task, "invoice").body == FORGED
    assert company.clerk("ann", group).download(task, "invoice").body == PDF
    task.complete("ann", {"approved": True})
    assert task.answers == SIGNED


def test_the_inbox_marks_what_a_colleague_has_handed_over(company: Company) -> None:
    """06/E-5761."""
    group = new_group()
    ann, task = company.clerk("ann", group), form_with_draft(company, group, "HAND_OVER", colleague="ann")
    assert ann.download(task, "invoice").body == PDF
    assert {it["name"]: it["help"] for it in ann.open(task).json["fields"] if it["help"]} == {
        "comment": "Entered by gus."
    }
    assert ann.answer(task, {"approved": "true"}).status == 200
    assert answers_of(company, task) == SIGNED | {"comment": DRAFT["comment"]}


@pytest.mark.parametrize("interface", INTERFACES)
def test_a_program_must_repeat_what_was_handed_over(company: Company, ann: Caller, interface: str) -> None:
    """06/E-5761: the hand-over may have come after the signer has read the form."""
    task = form_with_draft(company, ann.group, "HAND_OVER", colleague="ann")
    sentence = "gus has entered comment"
    assert all(sentence in form["warnings"][0] for form in ann.forms(task))
    assert sentence in ann.lh("user-tasks", "get", task.id)[1]
    assert sentence in ann.complete(interface, task, {"approved": True})
    assert ann.complete(interface, task, {"approved": True, "comment": "Mine"}) == ""
    assert answers_of(company, task) == SIGNED | {"comment": "Mine"}


def test_the_draft_of_an_ordinary_form_is_shared(company: Company) -> None:
    """06/U-93."""
    group = new_group()
    gus, task = company.clerk("gus", group), open_form(company.client.start(submit, "R-3", group), group)
    assert gus.answer(task, {"invoice": encoded(PDF)}, SAVE).status == 200
    assert gus.change(task, "RELEASE").status == 200
    assert company.clerk("ann", group).download(task, "invoice").body == PDF
