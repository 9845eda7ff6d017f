"""People are told about their forms."""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime
from typing import Any

import pytest

from littlehorse._connection.admin.people_pb2 import ListPeopleRequest, Person, PersonName, RecordSignInRequest
from littlehorse._server.definitions import Kind
from littlehorse._server.notifications.people import mailbox
from littlehorse._server.search.inbox import listing
from littlehorse._server.search.people import survey
from littlehorse.model import PutUserTaskDefRequest, RegisterTaskWorkerRequest, RunWfRequest, ServerACLs, VariableValue
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.notifications.receiver import endpoint
from tests.server.people.bank import DASHBOARD, Bank, summaries
from tests.server.people.loans import confidential, loan, question
from tests.server.security.callers import ADMIN, ALL_PERMISSIONS
from tests.server.security.sign_in.office import refusal


def assign_many(bank: Bank, users: list[str]) -> None:
    """Opens a form for each name, without workers."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.assign_user_task("check", user_id=thread.declare_str("user"))

    bank.call(ADMIN, "PutUserTaskDef", PutUserTaskDefRequest(name="check"))
    bank.call(ADMIN, "PutWfSpec", Workflow("many", entrypoint).compile())
    for user in users:
        bank.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="many", variables={"user": VariableValue(str=user)}))


def test_the_assignee_and_the_group_get_one_message(bank: Bank) -> None:
    """06/E-9100, E-9110: a claim is no news, but a hand-over is."""
    ann, bob, _ = bank.sign_in("ann", "credit"), bank.sign_in("bob", "credit"), bank.sign_in("eve", "sales")
    own = bank.start(loan, ann, "Acme", 1000)
    [mail] = bank.mails()
    assert summaries([mail]) == [(ann, "Sign off is waiting for you")]
    assert mail.links == [f"{DASHBOARD}#/inbox?run={own.replace('/', '&task=')}&tenant={bank.tenant}"]
    offered = bank.start(loan, "group:credit", "Acme", 1000)
    assert [(mail.to[:3], mail.forms) for mail in bank.mails()] == [("ann", [offered]), ("bob", [offered])]
    bank.change(ann, offered, "CLAIM")
    assert bank.mails() == []
    bank.change(ann, offered, "HAND_OVER", colleague=bob)
    assert [(mail.to[:3], mail.forms) for mail in bank.mails()] == [("bob", [offered])]
    assert bank.mails(days=3) == []


def test_an_admin_gives_addresses_without_a_sign_in(bank: Bank) -> None:
    """06/E-9101, E-9115: a chat and a list get no values."""
    with endpoint() as chat:
        bank.put(ADMIN, name="carl", address="carl@example.com")
        bank.put(ADMIN, name="group:legal", address="legal@example.com")
        assert bank.put(ADMIN, name="group:risk", address=chat.url).address.endswith("/*****")
        forms = [bank.start(loan, holder, "Acme", 1000) for holder in ("carl", "group:legal", "group:risk")]
        mails = bank.mails()
    assert summaries(mails) == [("carl", "Sign off is waiting for you"), ("legal", "Sign off is waiting for legal")]
    [posted] = chat.messages
    assert (posted["recipient"], forms[2].partition("/")[0] in posted["text"]) == ("group:risk", True)
    assert "Acme" not in f"{mails} {posted}"
    assert "/alerts" not in (bank.site.folder / "audit.log").read_text()


def test_a_program_passes_messages_on(bank: Bank) -> None:
    """06/E-9101."""
    ann = bank.sign_in("ann")
    with endpoint() as bot:
        bank.put_channel(target=bot.url, smtp="")
        bank.start(loan, ann, "Acme", 1000)
        assert bank.mails() == []
    [posted] = [it for it in bot.messages if "recipient" in it]
    assert (posted["recipient"], posted["address"], "Acme" in str(posted)) == (ann, f"{ann}@example.com", False)


def test_people_get_nothing_unless_the_channel_says_so(bank: Bank) -> None:
    """06/E-9110."""
    bank.put_channel(topics=[])
    bank.start(loan, bank.sign_in("ann"), "Acme", 1000)
    assert bank.mails() == []


def test_a_message_shows_only_what_its_reader_may_see(bank: Bank) -> None:
    """06/E-9115."""
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob", "credit")
    bank.start(confidential, ann, "Acme", "DE02-SECRET")
    bank.start(question, ann, "Globex")
    bank.start(loan, "group:credit", "Initech", 1000)
    bank.start(loan, bank.sign_in("eve", role="applicants"), "Hooli", 1000)
    mails = bank.mails()
    assert summaries(mails) == [(ann, "2 forms are waiting for you"), (bob, "Sign off is waiting for you")]
    assert "Customer: Acme" in mails[0].text
    assert [word for word in ("DE02", "***", "bank\r", "Globex", "Initech", "Hooli") if word in str(mails)] == []


def test_a_reminder_comes_before_the_deadline_and_never_for_a_closed_form(bank: Bank) -> None:
    """06/E-9112."""
    ann = bank.sign_in("ann")
    waiting, answered = bank.start(loan, ann, "Acme", 8), bank.start(loan, ann, "Globex", 8)
    assert len(bank.mails()) == 1
    bank.change(ann, answered)
    assert bank.mails(hours=5, minutes=50) == []
    [mail] = bank.mails(minutes=10)
    assert (mail.subject, mail.forms) == ("Reminder: Sign off is waiting for you", [waiting])
    assert bank.mails(hours=1) == bank.mails(hours=2) == []


def test_a_form_that_closes_after_the_survey_is_left_out(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    """06/E-9112: on a busy server, a survey is used for some time."""
    ann = bank.sign_in("ann")
    waiting, answered = bank.start(loan, ann, "Acme", 1000), bank.start(loan, ann, "Globex", 1000)
    with monkeypatch.context() as patch:
        patch.setattr(survey, "COST_FACTOR", 10**9)
        bank.site.flush()
        bank.site.services.surveys.of_tenant(bank.site.services, bank.site.services.inbox_summaries, bank.tenant)
    bank.change(ann, answered)
    assert [mail.forms for mail in bank.mails()] == [[waiting]]


def test_two_hundred_forms_give_one_message(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    """06/E-9111, E-9114: also beyond the maximum of marks."""
    monkeypatch.setattr(mailbox, "MARKS_MAX", 50)
    ann = bank.sign_in("ann")
    assign_many(bank, [ann] * 200)
    [mail] = bank.mails()
    assert (mail.subject, len(mail.forms), "180 more:" in mail.text) == ("200 forms are waiting for you", 20, True)
    stored = bank.site.services.definitions.get(Kind.MAILBOX, bank.tenant, ann)
    assert stored is not None
    assert len(mailbox.Mailbox.from_json(stored).marks) <= 50
    later = bank.start(question, ann, "Acme")
    assert [mail.forms for mail in bank.mails()] == [[later]]


def test_each_person_chooses_between_at_once_daily_and_none(bank: Bank) -> None:
    """06/E-9113: a deadline before the next summary still causes a reminder."""
    bank.mails(hours=24 + 12 - datetime.fromtimestamp(bank.now_ms / 1000, UTC).hour)
    ann, bob, cem = (bank.sign_in(name, "credit") for name in ("ann", "bob", "cem"))
    bank.put(bob, messages=Person.DAILY)
    bank.put(cem, messages=Person.NONE)
    patient, urgent = bank.start(loan, "group:credit", "Acme", 1000), bank.start(loan, bob, "Globex", 4)
    assert summaries(bank.mails()) == [(ann, "Sign off is waiting for you")]
    assert [(mail.to[:3], mail.forms) for mail in bank.mails(hours=3)] == [("bob", [urgent])]
    assert bank.mails(hours=12) == []
    for hours in (5, 24):
        [summary] = bank.mails(hours=hours)
        assert summaries([summary]) == [(bob, "Daily summary: Sign off is waiting for you")]
        assert (summary.forms, bank.mails(hours=1)) == ([patient], [])
    bank.change(ann, patient)
    assert bank.mails(days=1) == []


def test_a_restart_loses_and_repeats_no_message(bank: Bank) -> None:
    """06/E-9114."""
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob")
    bank.post.refused.add(f"{bob}@example.com")
    forms = [bank.start(question, name, "Acme") for name in (ann, bob)]
    assert [mail.forms for mail in bank.mails()] == [forms[:1]]
    assert "451" in bank.call(ADMIN, "GetPerson", PersonName(name=bob)).error
    assert "451" not in bank.call(bob, "GetPerson", PersonName()).error
    forms.append(bank.start(question, ann, "Globex"))
    bank.restart()
    bank.post.refused.clear()
    assert [mail.forms for mail in bank.mails()] == [forms[2:], forms[1:2]]


def test_only_an_admin_reads_and_changes_other_people(bank: Bank) -> None:
    """06/E-9102."""
    ann, eve, unknown = bank.sign_in("ann"), bank.sign_in("eve"), bank.sign_in("tom", role="visitors")
    absence = {"until_ms": bank.now_ms + 10**7, "deputy": eve}
    attempts: list[dict[str, Any]] = [{"address": "eve@example.com"}, {"messages": "NONE"}, {"absence": absence}]
    for name in (ann, "group:credit", ann.upper()):
        assert all(refusal(bank.put, eve, name=name, **it).startswith("PERMISSION_DENIED") for it in attempts)
    for rpc, request in (
        ("GetPerson", PersonName(name=ann)),
        ("DeletePerson", PersonName()),
        ("ListPeople", ListPeopleRequest()),
    ):
        assert refusal(bank.call, eve, rpc, request).startswith("PERMISSION_DENIED")
    assert refusal(bank.put, eve, address="http://chat.invalid/hook").startswith("PERMISSION_DENIED")
    assert refusal(bank.put, unknown, address="tom@example.com").startswith("PERMISSION_DENIED")
    assert refusal(bank.leave, bank.sign_in("rita", role="applicants"), eve).startswith("PERMISSION_DENIED")
    assert refusal(bank.put, eve, address="a@example.com, b@example.com").startswith("INVALID_ARGUMENT")
    local = bank.site.token(bank.name("local"), client_id=bank.name("local"), scope="lh")
    bank.site.callers.put(ADMIN, local, ServerACLs(), **{bank.tenant: ALL_PERMISSIONS})
    assert bank.put(local, name=ann, absence=absence).absence.deputy == eve
    assert refusal(bank.put, local, name=ann, address="http://chat.invalid/hook").startswith("PERMISSION_DENIED")
    names = {person.name for person in bank.call(ADMIN, "ListPeople", ListPeopleRequest()).people}
    assert (ann in names, unknown in names) == (True, False)


def test_the_address_follows_the_sign_in(bank: Bank) -> None:
    """06/E-9100, E-9103."""
    ann, bob = bank.sign_in("ann", "credit", email_verified=False), bank.sign_in("bob", "credit")
    assert bank.call(ann, "GetPerson", PersonName()).sign_in.email == ""
    bank.call(ann, "RecordSignIn", RecordSignInRequest(email="id-token@example.com"))
    bank.put(bob, address="private@example.com")
    bank.start(loan, "group:credit", "Acme", 10_000)
    assert [mail.to for mail in bank.mails()] == ["id-token@example.com", "private@example.com"]
    bank.call(ADMIN, "DeletePerson", PersonName(name=bob))
    bank.start(loan, "group:credit", "Acme", 10_000)
    assert [mail.to for mail in bank.mails()] == ["id-token@example.com"]
    bank.site.skip(days=181)
    bank.start(loan, "group:credit", "Acme", 10_000)
    assert bank.mails() == []


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("forms", "people"), [(100, 5), pytest.param(10_000, 500, marks=pytest.mark.slow)])
def test_open_forms_add_no_work_to_an_idle_server(
    bank: Bank, monkeypatch: pytest.MonkeyPatch, forms: int, people: int
) -> None:
    """06/E-9116: the jobs read no form, person or mailbox, and write nothing."""
    assign_many(bank, [bank.sign_in(f"clerk{number}-") for number in range(people)] * (forms // people))
    with monkeypatch.context() as patch:  # otherwise each delivery is followed by a survey
        patch.setattr(survey, "COST_FACTOR", 10**9)
        assert len(bank.mails()) == people
    bank.site.services.surveys._entries.clear()
    assert bank.mails() == []
    work: Counter[str] = Counter()

    def count(owner: Any, name: str) -> None:
        function = getattr(owner, name)

        def counting(*arguments: Any, **named: Any) -> Any:
            if not isinstance(arguments[0], Kind) or arguments[0] >= Kind.PERSON:
                work[name] += 1
            return function(*arguments, **named)

        monkeypatch.setattr(owner, name, counting)

    count(listing, "entries")
    for name in ("get", "all", "write"):
        count(bank.site.services.definitions, name)
    for _ in range(10):
        heartbeat = RegisterTaskWorkerRequest(task_worker_id="idle", task_def_id={"name": "anything"})
        bank.call(ADMIN, "RegisterTaskWorker", heartbeat)
        assert bank.mails(hours=3) == []
    assert work == {}
    bank.start(question, bank.name("clerk0-"), "Acme")
    assert (len(bank.mails()), work.keys()) == (1, {"entries", "get", "all", "write"})
