"""Claims, reassignments, validators and masks of signed forms, on a server without authentication."""

from collections.abc import Iterator
from datetime import timedelta

import pytest

from littlehorse._connection.admin.admin_pb2 import SearchInboxRequest
from littlehorse.client import Client, Conflict, NotAllowed, RunFailed
from littlehorse.model import CompleteUserTaskRunRequest, ListUserTaskRunRequest, VariableValue
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import (
    GROUPS,
    Consent,
    Vote,
    board,
    chain,
    deputized,
    escalated,
    reminded,
    secret,
    starter_name,
)
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, board, chain, deputized, escalated, reminded, secret, starter_name) as client:
        yield client


def offered(server: Server, run: str, user: str) -> list[str]:
    """Returns the groups of the forms of a run in the inbox of a user."""
    with Callers(server.address) as callers:
        found = callers.call("anonymous", "SearchInbox", SearchInboxRequest(user_id=user, text=run))
    assert found.matches == len(found.tasks)
    return sorted(row.task.user_group for row in found.tasks)


def test_a_result_has_its_types_and_excludes_its_signer(client: Client, lh_server_of_session: Server) -> None:
    """06/E-4700."""
    began = lh_server_of_session.now() - timedelta(milliseconds=1)
    run = client.start(chain)
    open_form(run, "a").complete("ann", Consent(True))
    with pytest.raises(NotAllowed, match="ann is excluded"):
        open_form(run, "b").complete("ann", Consent(True))
    open_form(run, "b").complete("bob", Consent(False))
    first, second = run.result(timeout=DEADLINE_SECONDS)
    assert (first.answer, first.user, first.actor, second.answer) == (Consent(True), "ann", None, Consent(False))
    assert began <= first.time <= second.time <= lh_server_of_session.now()


def test_a_person_holds_one_related_form_at_a_time(client: Client, lh_server_of_session: Server) -> None:
    """06/E-4701, E-4704. The requester's accent is encoded differently."""
    run = client.start(board, "rene\u0301")
    first, second, _ = (open_form(run, group) for group in GROUPS)
    first.claim("ann")
    for user, groups in (("ren\u00e9", []), ("ann", ["a"])):
        assert offered(lh_server_of_session, run.id, user) == groups
        for assign in (second.claim, second.assign):
            with pytest.raises(NotAllowed):
                assign(user)
        for fill_in in (second.save, second.complete):
            with pytest.raises(NotAllowed):
                fill_in(user, {"amount": 1})
    with pytest.raises(Conflict, match="claimed by ann"):
        first.complete("bob", Vote(1))
    first.assign(group="a")
    assert offered(lh_server_of_session, run.id, "ann") == ["a", "b", "c"]
    second.complete("ann", Vote(1))
    assert [offered(lh_server_of_session, run.id, user) for user in ("ann", "bob")] == [[], ["a", "c"]]


def test_a_run_has_no_starter_without_authentication(client: Client, lh_server_of_session: Server) -> None:
    """06/E-5720."""
    run = client.start(starter_name)
    assert run.result(timeout=DEADLINE_SECONDS) == "anonymous"
    with Callers(lh_server_of_session.address) as callers:
        assert not callers.call("rita", "GetWfRunHistory", run.wf_run_id).HasField("starter")


def test_only_the_same_answer_can_be_repeated(client: Client, lh_server_of_session: Server) -> None:
    """06/E-4707."""
    run = client.start(chain)
    form = open_form(run, "a")
    form.complete("ann", Consent(True))
    form.complete("ann", Consent(True))
    with pytest.raises(Conflict):
        form.complete("ann", Consent(False))
    with Callers(lh_server_of_session.address) as callers:
        id = callers.call("bob", "ListUserTaskRuns", ListUserTaskRunRequest(wf_run_id=run.wf_run_id)).results[0].id
        late = CompleteUserTaskRunRequest(
            user_task_run_id=id, user_id="bob", results={"given": VariableValue(bool=True)}
        )
        assert callers.code("bob", "CompleteUserTaskRun", request=late) == "FAILED_PRECONDITION"


def test_a_person_may_correct_an_answer_that_a_validator_has_refused(client: Client) -> None:
    run = client.start(board, "rita")
    open_form(run, "a").complete("ann", {"amount": -1})
    again = open_form(run, "a")
    assert "negative" in again.notes
    again.assign(group="a")  # it has returned to Ann (06/E-5755)
    for form, user in ((again, "rita"), (open_form(run, "b"), "ann")):
        with pytest.raises(NotAllowed):
            form.complete(user, Vote(1))
    again.complete("ann", Vote(1))


def test_the_server_never_assigns_a_form_to_an_excluded_person(client: Client, lh_server_of_session: Server) -> None:
    """06/E-4702."""
    cases = [("rita", "a", "bob"), ("ann", "a", "rita"), ("ann", None, "rita"), ("ann", None, "bob")]
    forms = [open_form(client.start(deputized, *case), case[1] or "") for case in cases]
    assert [form.user for form in forms] == ["", "ann", "ann", "ann"]
    lh_server_of_session.skip(days=1, seconds=1)
    assert [client.user_task(form.id).user for form in forms] == ["bob", "", "ann", "bob"]
    with pytest.raises(RunFailed, match=r"rita is excluded from this form\. It has no group"):
        client.start(deputized, "rita", None, "bob").result(timeout=DEADLINE_SECONDS)


def test_timedeltas_remind_and_escalate(client: Client, lh_server_of_session: Server) -> None:
    plain = client.start(reminded)
    signed = client.start(escalated)
    assert open_form(plain, "").user == open_form(signed, "").user == "ann"
    lh_server_of_session.skip(days=1, seconds=1)
    assert [len(list(run.events("due"))) for run in (plain, signed)] == [2, 1]
    assert open_form(plain, "").user == "bob"
    open_form(signed, "a").complete("ann", Consent(True))
    assert signed.result(timeout=DEADLINE_SECONDS) == "ann"


def test_masks_hide_the_answer_and_the_excluded_person(client: Client) -> None:
    run = client.start(secret, "whistleblower")
    form = open_form(run, "a")
    with pytest.raises(NotAllowed):
        form.complete("whistleblower", Consent(True))
    form.complete("ann", Consent(True))
    run.result(timeout=DEADLINE_SECONDS)
    assert form.answers == {"given": "*****"}
    assert "whistleblower" not in repr(run.story())
