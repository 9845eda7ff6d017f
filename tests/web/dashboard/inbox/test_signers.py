"""What signers see of each other, hand-overs, and answers that a validator refuses."""

from __future__ import annotations

import pytest

from littlehorse.client import Conflict
from littlehorse.testing import World
from tests.durable.signed_forms.forms import asked_again, open_form
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.inbox.invoices import Approval, approve, correct, hire, personal, submit
from tests.web.dashboard.inbox.staff import PDF, Company, encoded, fields_of, new_group

YES: dict[str, str | None] = {"approved": "true"}


def test_the_second_signer_sees_the_first_signature_and_its_comments(company: Company) -> None:
    """06/E-5748. A refused answer is no signature."""
    finance, legal = new_group(), new_group()
    ann, bob = company.clerk("ann", finance), company.clerk("bob", legal)
    run = company.client.start(approve, "R-1", 900, finance, legal, PDF)
    assert ann.answer(open_form(run, finance), {"approved": "false"}).status == 200
    first = open_form(run, finance)
    assert ann.open(first).json["signatures"] == []
    assert ann.change(first, "COMMENT", comment="I called Acme").status == 200
    assert ann.answer(first, YES | {"comment": "Matches the order"}).status == 200
    second = open_form(run, legal)
    [signature] = bob.open(second).json["signatures"]
    assert (signature["user"], signature["group"]) == ("ann", finance)
    answers = {field["name"]: field["value"]["text"] for field in signature["fields"]}
    assert answers == {"approved": "true", "comment": "Matches the order"}
    assert [comment["text"] for comment in signature["comments"]] == ["I called Acme"]
    assert bob.open(first).status == 403
    assert bob.answer(second, YES).status == 200
    assert ann.open(first).json["signatures"] == []


@pytest.mark.parametrize("is_tied", [False, True])
def test_another_kind_of_form_is_shown_only_if_the_workflow_ties_them(company: Company, is_tied: bool) -> None:
    """06/E-5748."""
    group = new_group()
    run = company.client.start(hire, group, is_tied)
    assert company.clerk("ann", group).answer(open_form(run, group), {"euros": "81234"}).status == 200
    shown = company.clerk("bob", group).open(open_form(run, group)).json["signatures"]
    assert [signature["fields"][0]["value"]["text"] for signature in shown] == ["81234"] * is_tied


def test_both_signers_learn_of_a_forced_change(company: Company) -> None:
    """06/E-5749."""
    finance, legal = new_group(), new_group()
    ann, bob = company.clerk("ann", finance), company.clerk("bob", legal)
    run = company.client.start(approve, "R-2", 900, finance, legal, PDF)
    first = open_form(run, finance)
    assert ann.answer(first, YES).status == 200
    second = open_form(run, legal)
    assert bob.open(second).json["forcedChanges"] == []
    run.set_variable("euros", 90_000, force=True)
    signed, waiting = ann.open(first).json, bob.open(asked_again(run, second)).json
    for form, euros in ((signed, "900"), (waiting, "90000")):
        assert {it["name"]: it["value"]["text"] for it in form["about"]}["euros"] == euros
        assert [(it["name"], it["before"], it["after"]) for it in form["forcedChanges"]] == [("euros", "900", "90000")]
    assert signed["hasRecordedValues"]
    assert signed["signedAt"] <= signed["forcedChanges"][0]["time"]
    withdrawn = bob.open(second).json
    assert (withdrawn["status"], withdrawn["forcedChanges"]) == ("CANCELLED", waiting["forcedChanges"])


def test_a_colleague_gets_the_form_with_its_draft(company: Company) -> None:
    """06/E-5750, E-5752."""
    group = new_group()
    ann, bob, cem = (company.clerk(name, group) for name in ("ann", "bob", "cem"))
    run = company.client.start(submit, "R-3", group)
    task = open_form(run, group)
    assert ann.answer(task, {"invoice": encoded(PDF)}, "SaveUserTaskRunProgress").status == 200
    assert cem.change(task, "HAND_OVER", colleague="bob").status == 409
    assert [ann.change(task, "HAND_OVER", colleague=name).status for name in (" ", "ann", "b" * 321)] == [400] * 3
    for _ in range(2):  # the response to the first request may have been lost
        assert ann.change(task, "HAND_OVER", colleague="bob").status == 200
    assert ann.tasks("open", run.id) == cem.tasks("handed") == []
    for [card] in (ann.tasks("handed", run.id), bob.tasks("mine", run.id)):
        assert (card["user"], card["sender"]) == ("bob", "ann")
    assert (ann.answer(task, {"euros": "1"}).status, cem.change(task, "CLAIM").status) == (409, 409)
    assert bob.answer(task, {"euros": "900"}).status == 200
    assert run.result(timeout=DEADLINE_SECONDS) == [len(PDF)]
    assert (ann.tasks("handed", run.id), ann.change(task, "CLAIM").status) == ([], 409)


def test_a_hand_over_gives_no_right_to_answer(company: Company) -> None:
    """06/E-5751, E-5752: not to a person of another group, and not to the first signer."""
    group = new_group()
    ann, bob, eve = company.clerk("ann", group), company.clerk("bob", group), company.clerk("eve", new_group())
    run = company.client.start(approve, "R-4", 900, group, group, PDF)
    assert ann.answer(open_form(run, group), YES).status == 200
    task = open_form(run, group)
    refused = bob.change(task, "HAND_OVER", colleague="Ann")
    assert (refused.status, "has answered a related form" in refused.json["message"]) == (403, True)
    assert open_form(run, group).user == ""
    assert bob.change(task, "HAND_OVER", colleague="eve").status == 200
    assert eve.tasks("open", run.id) == []
    assert (eve.open(task).status, eve.download(task, "invoice").status) == (403, 403)
    assert [eve.change(task, action).status for action in ("CLAIM", "SAVE", "COMPLETE", "RELEASE")] == [403] * 4
    assert bob.change(task, "CLAIM").status == 200
    assert [card["sender"] for card in bob.tasks("mine", run.id)] == [""]
    assert bob.change(task, "HAND_OVER", colleague="eve").status == 200
    company.client.user_task(task.id).assign("eve", group=group)
    assert eve.answer(task, YES).status == 200


def test_a_form_without_a_group_cannot_be_handed_over(company: Company) -> None:
    """06/E-5750."""
    task = open_form(company.client.start(personal, "ann"), "")
    refused = company.clerk("ann").change(task, "HAND_OVER", colleague="bob")
    assert (refused.status, "no group" in refused.json["message"]) == (409, True)


def test_a_refused_answer_returns_to_its_author_with_the_reason(company: Company) -> None:
    """06/E-5755, E-5756."""
    group = new_group()
    ann, bob = company.clerk("ann", group), company.clerk("bob", group)
    run = company.client.start(submit, "R-5", group, "Enter **it**")
    task = open_form(run, group)
    assert ann.answer(task, {"euros": "9000", "invoice": encoded(PDF)}).status == 200
    again = open_form(run, group)
    assert (again.user, bob.tasks("open", run.id)) == ("ann", [])
    [card], [refused] = ann.tasks("mine", run.id), ann.tasks("done", run.id)
    assert (card["refusedAuthor"], card["hint"], refused["repeatedAs"]) == ("ann", "Enter it", fields_of(again)["task"])
    form = ann.open(again).json
    assert form["reason"] == "More than 5,000 euros need an order number."
    assert form["markdown"] == [{"tag": "p", "parts": ["Enter ", {"tag": "strong", "parts": ["it"]}]}]
    assert ann.change(again, "RELEASE").status == 200
    assert bob.answer(again, {"euros": "8000"}).status == 200
    last = open_form(run, group)
    assert last.user == "bob"
    assert bob.answer(last, {"euros": "900"}).status == 200
    run.result(timeout=DEADLINE_SECONDS)
    assert (bob.open(last).json["repeatedAs"], bob.open(last).json["isUnchecked"]) == ("", False)


def test_an_answer_is_unchecked_until_the_workflow_has_read_it(company: Company) -> None:
    """06/E-5756."""
    group = new_group()
    ann, run = company.clerk("ann", group), company.client.start(approve, "R-6", 900, group, group, PDF)
    task = open_form(run, group)
    with company.without_workers():
        assert ann.answer(task, YES).status == 200
        assert ann.open(task).json["isUnchecked"]
    open_form(run, group)
    assert not ann.open(task).json["isUnchecked"]


def test_a_world_returns_a_refused_signature_as_the_server_does(company: Company) -> None:
    """06/E-5755."""
    group, refused = new_group(), Approval(True)
    refused.approved = False
    run = company.client.start(approve, "R-7", 900, group, group, PDF)
    open_form(run, group).complete("ann", {"approved": False})
    with pytest.raises(Conflict, match="claimed by ann"):
        open_form(run, group).complete("bob", Approval(True))
    with World() as world:
        simulated = world.start(approve, "R-7", 900, group, group, PDF)
        simulated.answer(refused, user="ann")
        simulated.answer(Approval(True), user="bob")
        simulated.answer(Approval(True), user="ann")
        assert simulated.result() == ["ann", "bob", "900"]


def test_cards_have_the_notes_and_the_first_values_of_their_forms(company: Company) -> None:
    """06/E-5753."""
    group = new_group()
    ann, run = company.clerk("ann", group), company.client.start(correct, "March", group)
    eventually(lambda: len(list(run.user_tasks())) == 5, "the forms open")
    assert sorted((card["hint"], card["resultTexts"]) for card in ann.tasks("open", run.id)) == [
        ("", ["Acme"]), ("", ["Bolt"]), ("", ["Bolt"]), ("Check D-1", []), ("Check D-2", []),
    ]  # fmt: skip


def test_a_clerk_learns_only_the_colleagues_of_the_own_group(company: Company) -> None:
    """06/E-8282"""
    group = new_group()
    ann, eve = company.clerk("ann", group), company.clerk("eve", new_group())
    run = company.client.start(approve, "R-9", 900, group, group, PDF)
    assert company.clerk("will", group).answer(open_form(run, group), YES).status == 200
    task = fields_of(open_form(run, group))
    assert [ann.get("view/colleague", **task, name=it).json["known"] for it in ("WILL", "eve")] == ["will", ""]
    assert eve.get("view/colleague", **task, name="will").status == 403
