"""Deputies, and the forms that no person can answer."""

from __future__ import annotations

import os
from unittest import mock

import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import SearchInboxRequest
from littlehorse._connection.admin.people_pb2 import Absence
from littlehorse.client import Client
from littlehorse.client.case_export.page import page_of
from littlehorse.config import LHConfig
from littlehorse.model import AssignUserTaskRunRequest, ServerACLs, VariableValue
from tests.durable.signed_forms.forms import exported
from tests.server.people.bank import HOUR_MS, Bank, id_of, summaries
from tests.server.people.loans import (
    SignOff,
    both,
    chased,
    checked,
    countersigned,
    level,
    levels,
    loan,
    named_pair,
    pair,
    question,
)
from tests.server.security.callers import ADMIN, acls
from tests.server.security.sign_in.office import refusal
from tests.support.driver import DEADLINE_SECONDS, eventually

NOT_YOURS = "PERMISSION_DENIED: The user task belongs neither"


def test_a_deputy_gets_the_forms_and_signs_for_the_period(bank: Bank) -> None:
    """06/E-9120, E-9121."""
    ann, bob = bank.sign_in("ann", "credit"), bank.sign_in("bob")
    earlier, done = bank.start(loan, ann, "Acme", 1000), bank.start(loan, ann, "Initech", 1000)
    bank.change(ann, done)
    bank.leave(ann, bob, hours=10, after_hours=1)
    assert summaries(bank.mails()) == [(ann, "Sign off is waiting for you"), (bob, f"You are the deputy of {ann}")]
    assert (bank.inbox(bob), refusal(bank.change, bob, earlier).startswith(NOT_YOURS)) == ([], True)
    assert [(mail.to[:3], mail.forms) for mail in bank.mails(hours=1)] == [("bob", [earlier])]
    later, offered = bank.start(loan, ann, "Globex", 1000), bank.start(loan, "group:credit", "Hooli", 1000)
    assert [(mail.to[:3], mail.forms) for mail in bank.mails()] == [("bob", [later])]
    assert bank.inbox(bob) == sorted([earlier, later])
    for form in (done, offered):
        assert refusal(bank.get, bob, form).startswith(NOT_YOURS)
        assert refusal(bank.change, bob, form).startswith(NOT_YOURS)
    assert all(refusal(bank.change, bob, later, it).startswith(NOT_YOURS) for it in ("CLAIM", "RELEASE", "HAND_OVER"))
    for _ in range(2):
        bank.change(bob, earlier)
    assert bank.get(bob, earlier).signature.actor == bob
    run = earlier.partition("/")[0]
    assert bank.client.run(run).result(timeout=DEADLINE_SECONDS) == f"granted by {bob}"
    with mock.patch.dict(os.environ, bank.settings):
        signatures = exported(run)
    assert [(it["signer"], it["actor"], it["is_by_deputy"]) for it in signatures] == [(ann, bob, True)]
    case = dict.fromkeys(("omissions", "holds", "documents", "runs", "exported_at", "exported_by"), ())
    page = page_of({**case, "case": run, "signatures": signatures}, mock.Mock())
    assert (f"{bob} as the deputy of {ann}" in page, "Actor" in page) == (True, False)
    assert [sorted(mail.forms) for mail in bank.mails(hours=10) if ann in mail.to] == [sorted([later, offered])]
    assert (bank.inbox(bob), refusal(bank.change, bob, later).startswith(NOT_YOURS)) == ([], True)


def test_drafts_stay_private_and_plain_answers_are_the_deputys_own(bank: Bank) -> None:
    """06/E-9121."""
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob")
    signed, plain = bank.start(loan, ann, "Acme", 1000), bank.start(question, ann, "Acme")
    bank.change(ann, signed, "SAVE", results={"remark": VariableValue(str="of ann")})
    bank.leave(ann, bob)
    assert "of ann" not in str(bank.get(bob, signed))
    bank.change(bob, signed, "SAVE", results={"remark": VariableValue(str="of bob")})
    assert ("of bob" in str(bank.get(bob, signed)), "of bob" in str(bank.get(ann, signed))) == (True, False)
    assert bank.get(ann, signed).task.user_id == ann
    with mock.patch.dict(os.environ, bank.settings | {"LHC_OAUTH_CLIENT_ID": bob}), Client(LHConfig()) as client:
        for form in (signed, plain):
            client.user_task(form).complete(bob, SignOff(True))
    assert [bank.get(ADMIN, form).task.user_id for form in (signed, plain)] == [ann, bob]


@pytest.mark.parametrize("is_deputy_first", [False, True])
def test_one_person_never_gives_two_signatures(bank: Bank, is_deputy_first: bool) -> None:
    """06/E-9121, E-9130: neither for oneself and as a deputy, nor as the deputy of two people."""
    ann, bob, cem = bank.sign_in("ann"), bank.sign_in("bob", "spare"), bank.sign_in("cem")
    bank.leave(ann, bob)
    bank.leave(cem, bob)
    bank.change(bob, first := bank.start(pair, cem if is_deputy_first else bob, ann))
    [second] = bank.open_forms(first)
    assert refusal(bank.change, bob, second).startswith(f"PERMISSION_DENIED: {bob} has answered a related form")
    assert (bank.inbox(bob), bank.get(bob, second).refusal != "") == ([], True)
    assert f"{ann} is absent, and the deputy {bob} has answered a related form" in bank.reports()


def test_the_absent_signer_counts_under_every_name(bank: Bank) -> None:
    """06/E-9121: a person for whom a deputy has signed cannot sign again, and the reverse."""
    ann, bob = bank.sign_in("ann", "spare"), bank.sign_in("bob", "spare")
    renamed = bank.sign_in("married", "spare", sub=f"id-{ann}")
    bank.leave(ann, bob)
    bank.change(bob, first := bank.start(pair, ann, renamed))
    [second] = bank.open_forms(first)
    assert "has answered a related form" in refusal(bank.change, renamed, second)
    bank.change(renamed, first := bank.start(pair, renamed, ann))
    [second] = bank.open_forms(first)
    assert bank.inbox(bob) == []
    for action in ("SAVE", "COMPLETE"):
        assert f"{ann} has answered a related form" in refusal(bank.change, bob, second, action)


def test_a_deputy_gains_nothing_that_the_rules_or_a_hand_over_deny(bank: Bank) -> None:
    """06/E-9120, E-9121."""
    ann, bob, eve = bank.sign_in("ann", "credit"), bank.sign_in("bob", "applicants"), bank.sign_in("eve")
    bank.leave(eve, bob)
    handed = bank.start(loan, "group:credit", "Acme", 1000)
    bank.change(ann, handed, "HAND_OVER", colleague=eve)
    assert all(refusal(call, bob, handed).startswith(NOT_YOURS) for call in (bank.get, bank.change))
    own = bank.request(bob, "loan", holder=eve, customer="Acme", hours=1000)
    assert refusal(bank.change, bob, own) == f"PERMISSION_DENIED: {bob} is excluded from this form."
    assert bank.inbox(bob) == []


def test_only_a_member_stands_in_for_the_form_of_a_group(bank: Bank) -> None:
    """06/E-9120, E-9130."""
    ann, bob, dan = bank.sign_in("ann", "credit"), bank.sign_in("bob", "credit"), bank.sign_in("dan")
    bank.change(ann, form := bank.start(loan, "group:credit", "Acme", 1000), "CLAIM")
    bank.leave(ann, dan)
    assert bank.inbox(dan) == []
    assert all(refusal(call, dan, form).startswith(NOT_YOURS) for call in (bank.get, bank.change))
    assert f"the deputy {dan} lacks the right to answer for the group credit" in bank.reports()
    bank.leave(ann, bob)
    assert bank.inbox(bob) == [form]
    bank.change(bob, form)
    assert bank.get(bob, form).signature.actor == bob


def test_the_name_of_a_signer_excludes_the_deputy_of_that_signature(bank: Bank) -> None:
    """06/E-9121."""
    ann, bob, cem = bank.sign_in("ann"), bank.sign_in("bob"), bank.sign_in("cem")
    bank.leave(ann, bob)
    bank.leave(cem, bob)
    bank.change(bob, first := bank.start(checked, ann, cem))
    [second] = bank.open_forms(first)
    assert refusal(bank.change, bob, second) == f"PERMISSION_DENIED: {bob} is excluded from this form."
    assert bank.inbox(bob) == []


def next_form(bank: Bank, previous: str = "") -> str:
    """Waits for the only open form of the bank, in whichever run it is."""
    [form] = eventually(
        lambda: [it.id for it in bank.client.user_tasks() if it.is_open and it.id != previous], "it opens"
    )
    return form


@pytest.mark.parametrize("by_result", [True, False])
def test_a_name_bars_the_deputy_in_all_runs_of_the_tree(bank: Bank, by_result: bool) -> None:
    """06/E-9123, E-9124."""
    ann, cat, dan = bank.sign_in("ann"), bank.sign_in("cat"), bank.sign_in("dan")
    bank.leave(ann, cat)
    for way in ("to child", "from child", "renewed", "same run"):
        run = bank.client.start(levels, [ann, cat], way, by_result, [])
        bank.change(cat, first := next_form(bank))
        second = next_form(bank, first)
        assert refusal(bank.change, cat, second) == f"PERMISSION_DENIED: {cat} is excluded from this form.", way
        assert bank.inbox(cat) == []
        request = AssignUserTaskRunRequest(user_task_run_id=id_of(second), user_id=dan, override_claim=True)
        bank.call(ADMIN, "AssignUserTaskRun", request)
        bank.change(dan, second)
        assert run.result(timeout=DEADLINE_SECONDS) == dan


def test_the_result_names_the_deputy_as_its_user_and_excludes_both(bank: Bank) -> None:
    """06/E-9123: the name may leave the tree, for example through a database."""
    ann, cat = bank.sign_in("ann", "spare"), bank.sign_in("cat", "spare")
    bank.leave(ann, cat)
    run = bank.client.start(level, ann, [])
    bank.change(cat, next_form(bank))
    signed = run.result(timeout=DEADLINE_SECONDS)
    assert (signed.user, signed.actor, signed.absent_user) == (cat, None, ann)
    bank.client.start(countersigned, ann, ann)
    bank.change(cat, first := next_form(bank))
    second = next_form(bank, first)
    for name in (ann, cat):
        assert refusal(bank.change, name, second) == f"PERMISSION_DENIED: {name} is excluded from this form."


def test_the_own_form_of_a_deputy_opens_and_is_reported(bank: Bank) -> None:
    """06/E-9124."""
    ann, cat, dan = bank.sign_in("ann"), bank.sign_in("cat"), bank.sign_in("dan")
    bank.leave(ann, cat)
    run = bank.client.start(named_pair, ann, cat)
    bank.change(cat, first := next_form(bank))
    second = next_form(bank, first)
    assert "has answered a related form" in refusal(bank.change, cat, second)
    assert f"{cat} has answered a related form, so this form needs another person.\r\n{second}" in bank.reports()
    bank.client.user_task(second).assign(user=dan)
    bank.change(dan, second)
    run.result(timeout=DEADLINE_SECONDS)
    bank.change(dan, first := bank.start(named_pair, dan, dan))
    with pytest.raises(Exception, match="It has no group that could answer instead"):
        bank.client.run(first.partition("/")[0]).result(timeout=DEADLINE_SECONDS)


def test_a_deputy_finds_the_signed_form_among_the_done_ones(bank: Bank) -> None:
    """06/E-9120: for as long as the deputy may open it."""
    ann, cat = bank.sign_in("ann", "credit"), bank.sign_in("cat", "credit")
    bank.change(ann, claimed := bank.start(loan, "group:credit", "Acme", 1000), "CLAIM")
    bank.leave(ann, cat)
    for form in (claimed, bank.start(loan, ann, "Acme", 1000)):
        bank.change(cat, form)
    done = SearchInboxRequest(list="DONE")
    assert [len(bank.call(name, "SearchInbox", done).tasks) for name in (ann, cat)] == [2, 2]
    bank.site.token(
        token := f"{cat}-later", username=cat, sub=f"id-{cat}", groups=["staff"], scope="openid", client_id="dashboard"
    )
    assert [it.task.user_group for it in bank.call(token, "SearchInbox", done).tasks] == [""]


def test_lh_says_why_staff_may_not_answer(bank: Bank, capfd: pytest.CaptureFixture[str]) -> None:
    """06/E-5321."""
    rita = bank.sign_in("rita", "applicants", "credit")
    for holder, reason in ("group:credit", f"{rita} is excluded"), ("group:legal", f"belongs neither to {rita}"):
        form = bank.request(rita, "loan", holder=holder, customer="Acme", hours=1000)
        with mock.patch.dict(os.environ, bank.settings | {"LHC_OAUTH_CLIENT_ID": rita}):
            assert main(["user-tasks", "complete", form, "--user", rita, "--result", "approved=true"]) == 1
        assert reason in capfd.readouterr().err


def test_a_reassignment_to_a_barred_user_is_reported(bank: Bank) -> None:
    """06/E-9131."""
    ann, bob, dan = bank.sign_in("ann"), bank.sign_in("bob"), bank.sign_in("dan")
    form = bank.start(chased, ann, bob)
    assert form not in bank.reports()
    bank.site.skip(hours=1)
    eventually(
        lambda: f"on to {bob}, whom the form's rules bar. Assign it.\r\n{form}" in bank.reports(), "it is reported"
    )
    assert bank.inbox(ann) == [form]
    bank.client.user_task(form).assign(user=dan)
    assert f"of {dan} could not be reassigned" not in bank.reports()


def test_an_address_without_any_principal_is_reported_and_gets_no_mail(bank: Bank) -> None:
    """06/E-9103, E-9130: no group could give the right at a first sign-in."""
    callers, staff = bank.site.callers, acls(("ACL_USER_TASK", "RUN"), name="inbox/")
    callers.put(ADMIN, "group:staff", ServerACLs())
    try:
        callers.put(ADMIN, known := bank.name("known"), staff)
        names = [known, bank.name("unknown")]
        for name in names:
            bank.put(ADMIN, name=name, address=f"{name}@example.com")
        forms = [bank.start(question, name, "Acme") for name in names]
        text = bank.reports()
    finally:
        callers.put(ADMIN, "group:staff", staff)
    assert (f"{names[1]} lacks the right to answer.\r\n{forms[1]}" in text, forms[0] in text) == (True, False)
    assert [len(bank.post.to(name)) for name in names] == [1, 0]


def test_neither_a_chain_nor_a_circle_passes_forms_on(bank: Bank) -> None:
    """06/E-9122, E-9130."""
    ann, bob, cem = bank.sign_in("ann"), bank.sign_in("bob"), bank.sign_in("cem")
    bank.leave(bob, cem)
    assert "absent for some of this time too" in bank.leave(ann, bob).warnings[0]
    form = bank.start(question, ann, "Acme")
    for _ in ("chain", "circle"):
        assert (bank.inbox(cem), refusal(bank.change, cem, form).startswith(NOT_YOURS)) == ([], True)
        assert bank.reports().count(f"{ann} is absent, and so is the deputy {bob}.\r\n{form}") == 1
        bank.leave(cem, ann)
    bank.put(ADMIN, name=bob, absence=Absence())
    assert [mail.forms for mail in bank.mails() if bob in mail.to] == [[form]]
    bank.change(bob, form)


def test_an_absence_is_checked(bank: Bank) -> None:
    """06/E-9120."""
    ann = bank.sign_in("ann")
    for deputy, hours in ((ann.upper(), 1), ("group:credit", 1), ("anonymous", 1), ("bob", -1), ("bob", 24 * 800)):
        assert refusal(bank.leave, ann, deputy, hours).startswith("INVALID_ARGUMENT")
    assert "knows no typo" in bank.leave(ann, "typo").warnings[0]
    forged = Absence(person={"name": "boss"}, until_ms=bank.now_ms + HOUR_MS, deputy="bob")
    assert bank.put(ann, absence=forged).absence.person.name == ann


def test_forms_that_reach_no_person_are_reported(bank: Bank) -> None:
    """06/E-9130."""
    ann, bob, cem = bank.sign_in("ann", "credit", "legal"), bank.sign_in("bob", "risk"), bank.sign_in("cem")
    bank.leave(bob)
    bank.post.refused.add(f"{cem}@example.com")
    first, second = bank.open_forms(bank.client.start(both, "credit", "legal").id, 2)
    bank.change(ann, first)
    fine = bank.start(loan, ann, "Acme", 1000)
    stuck = [bank.start(loan, holder, "Acme", 1000) for holder in (bob, "group:risk", "group:empty", "typo", cem)]
    bank.mails(), bank.mails()
    text = bank.reports()
    assert [form for form in (second, *stuck, fine) if form in text] == [second, *stuck]
    for reason in ("has signed", "has no deputy", "may answer is absent", "put typo --address", f"to {cem} fail"):
        assert reason in text


def test_without_messages_to_people_only_absences_and_rules_are_reported(bank: Bank) -> None:
    """06/E-9130."""
    bank.put_channel(topics=[])
    bank.leave(bob := bank.sign_in("bob"))
    forms = [bank.start(question, holder, "Acme") for holder in (bob, "unknown")]
    text = bank.reports()
    assert [form in text for form in forms] == [True, False]
