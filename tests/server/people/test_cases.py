"""The person who has started a case follows it."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import SearchInboxRequest
from littlehorse._connection.admin.people_pb2 import ListCasesRequest
from littlehorse._runs.cases import holder_text, state_text
from littlehorse.model import WfRunId
from tests.server.people.bank import DASHBOARD, Bank, summaries
from tests.server.people.loans import question
from tests.server.security.callers import ADMIN
from tests.server.security.sign_in.office import refusal
from tests.support.driver import DEADLINE_SECONDS, eventually


def cases(bank: Bank, caller: str) -> list[tuple[str, list[str], str]]:
    """Returns the state, the holders and the outcome of each case, which it reads in pages of one."""
    found, request = [], ListCasesRequest(limit=1)
    while True:
        page = bank.call(caller, "ListCases", request)
        found += [(state_text(it), [holder_text(form) for form in it.forms], it.outcome) for it in page.cases]
        if not page.bookmark:
            return found
        request.bookmark = page.bookmark


def test_a_requester_sees_the_holders_and_gets_the_outcome(bank: Bank) -> None:
    """06/E-9140, E-9141, E-9142: also if a child run has the form."""
    rita, tom = bank.sign_in("rita", role="applicants"), bank.sign_in("tom", role="applicants")
    ann, bob = bank.sign_in("ann", "credit"), bank.sign_in("bob", "credit")
    bank.change(ann, bank.request(rita, "question", user=ann, customer="Acme"))
    eventually(lambda: cases(bank, rita) == [("completed", [], "yes")], "it ends")
    bank.mails()
    bank.put(rita, wants_outcomes=True)
    run = bank.request(rita, "application", waits=False, holder="group:credit")
    eventually(lambda: cases(bank, rita)[0] == ("waiting for people", ["the group credit"], ""), "the form opens")
    [listed] = bank.call(ann, "SearchInbox", SearchInboxRequest()).tasks
    form = f"{run}_{listed.task.id.wf_run_id.id}/{listed.task.id.user_task_guid}"
    bank.change(ann, form, "CLAIM")
    bank.leave(ann, bob)
    assert cases(bank, rita) == [("waiting for people", [f"{bob}, the deputy of {ann}"], ""), ("completed", [], "yes")]
    assert (cases(bank, tom), cases(bank, bank.sign_in("other", role="applicants", username=rita))) == ([], [])
    bank.sign_in("rita", role="applicants")
    assert refusal(bank.call, rita, "GetWfRun", WfRunId(id=run)).startswith("PERMISSION_DENIED")
    bank.change(bob, form)
    bank.client.run(run).result(timeout=DEADLINE_SECONDS)
    [mail] = [mail for mail in bank.mails() if rita in mail.to]
    assert summaries([mail]) == [(rita, f"Application {run}: completed")]
    assert (f"Outcome: granted by {bob}" in mail.text, mail.links) == (
        True,
        [f"{DASHBOARD}#/cases?tenant={bank.tenant}"],
    )
    assert bank.mails(days=40) == []


def test_a_barred_deputy_is_no_holder(bank: Bank) -> None:
    """06/E-9141."""
    rita, ann = bank.sign_in("rita", "applicants"), bank.sign_in("ann")
    bank.leave(ann, rita)
    bank.request(rita, "loan", holder=ann, customer="Acme", hours=1000)
    assert cases(bank, rita) == [("waiting for people", [ann], "")]


def test_a_run_that_the_workflow_has_started_is_no_case(bank: Bank) -> None:
    """06/E-9140."""
    rita, ann = bank.sign_in("rita", role="applicants"), bank.sign_in("ann")
    audit = bank.client.run(bank.request(rita, "with-audit", waits=False, auditor=ann)).result(timeout=DEADLINE_SECONDS)
    bank.open_forms(audit)
    assert cases(bank, rita) == [("completed", [], audit)]


def test_a_masked_result_is_not_shown(bank: Bank) -> None:
    """06/E-9141."""
    rita, ann = bank.sign_in("rita", role="applicants"), bank.sign_in("ann")
    bank.put(rita, wants_outcomes=True)
    bank.change(ann, bank.request(rita, "confidential", user=ann, customer="Acme", iban="DE02-SECRET"))
    cancelled = bank.request(rita, "question", user=ann, customer="Acme").partition("/")[0]
    bank.client.run(cancelled).cancel()
    ended = [("completed", [], ""), ("ended early", [], "cancelled")]
    eventually(lambda: sorted(cases(bank, rita)) == ended, "both end")
    [mail] = bank.mails()
    assert (mail.subject, "DE02" in mail.text) == ("2 of your cases have ended", False)


def test_the_runs_of_programs_are_no_cases(bank: Bank) -> None:
    """06/E-9140."""
    bank.start(question, "ann", "Acme")
    assert cases(bank, ADMIN) == []
    assert refusal(bank.call, ADMIN, "ListCases", ListCasesRequest(bookmark=b"ox")).startswith("INVALID_ARGUMENT")
