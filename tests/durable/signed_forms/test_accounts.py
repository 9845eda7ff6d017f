"""An account is one person under all its names, and a run knows the account that has started it."""

from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import FindWfRunsByValueRequest, SearchInboxRequest
from littlehorse._connection.admin.signed_forms_pb2 import Account
from littlehorse.client import NotAllowed, NotFound, Run, UserTask
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import Consent, Vote, consent, consents, own_board, starter_name, starter_names
from tests.durable.signed_forms.staff import ISSUER, Staff, staff_of
from tests.support.driver import DEADLINE_SECONDS, eventually

YES = Consent(True)


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    with staff_of(tmp_path_factory.mktemp("staff"), own_board, consents, consent, starter_names, starter_name) as staff:
        for name in ("ann", "bob", "rita"):
            staff.register(f"{name}-married", f"subject-of-{name}")
        yield staff


def test_an_account_signs_once_under_any_name(staff: Staff) -> None:
    """06/E-5700: the inbox agrees with the machine."""
    run = staff.client("rita").start(own_board)
    first, second = open_form(run, "a"), open_form(run, "b")
    staff.answer("ann", first, Vote(1))
    assert staff.shown("ann", first).signature.account == Account(name="ann", issuer=ISSUER, subject="subject-of-ann")
    for name, reason in (("ann-married", "has answered a related form"), ("rita-married", "is excluded")):
        for user in (name, "cem"):
            with pytest.raises(NotAllowed, match=f"{name} {reason}"):
                staff.answer(name, second, Vote(1), user)
        assert reason in staff.shown(name, second).refusal
        assert staff.call(name, "SearchInbox", SearchInboxRequest(text=run.id)).matches == 0
    staff.register("partner", "subject-of-ann", issuer="https://partner.example")
    assert staff.call("partner", "SearchInbox", SearchInboxRequest(text=run.id)).matches == 2
    staff.answer("partner", second, Vote(1))


def test_an_account_may_correct_its_refused_answer_and_stays_barred_from_the_others(staff: Staff) -> None:
    """06/E-5700."""
    run = staff.client("rita").start(own_board)
    staff.answer("ann", open_form(run, "a"), {"amount": -1})
    again = open_form(run, "a")
    with pytest.raises(NotAllowed):
        staff.answer("ann-married", open_form(run, "b"), Vote(1))
    staff.answer("ann", again, Vote(1))


def form_of_child(staff: Staff, parent: Run[Any]) -> UserTask:
    def forms() -> list[UserTask]:
        return [form for form in staff.client("ops").user_tasks(group="a") if form.id.startswith(f"{parent.id}_")]

    return eventually(forms, "a child asks")[0]


def test_excluded_names_stand_for_their_accounts_in_the_whole_tree(staff: Staff) -> None:
    """06/E-5701: a result passes from a child to its sibling, and to its parent."""
    run = staff.client("rita").start(consents)
    first = form_of_child(staff, run)
    with pytest.raises(NotAllowed, match="excluded"):
        staff.answer("rita-married", first, YES)
    staff.answer("ann", first, YES)
    second = form_of_child(staff, run)
    with pytest.raises(NotAllowed, match="excluded"):
        staff.answer("ann-married", second, YES)
    staff.answer("bob", second, YES)
    with pytest.raises(NotAllowed, match="excluded"):
        staff.answer("bob-married", open_form(run, "b"), YES)
    staff.answer("ann-married", open_form(run, "b"), YES)
    assert run.result(timeout=DEADLINE_SECONDS) == ["ann", "bob", "ann-married"]


def test_the_starter_passes_to_all_runs_that_derive_from_a_run(staff: Staff) -> None:
    """06/E-5720, E-5721."""
    rita = staff.client("rita")
    run = rita.start(starter_names.with_options(key="with-key"))
    own, of_child, started = run.result(timeout=DEADLINE_SECONDS)
    assert [own, of_child, rita.run_by_id(started).result(timeout=DEADLINE_SECONDS)] == ["rita"] * 3
    rerun = staff.client("ops").run_by_id(run.id).rerun("starter-name")
    assert rerun.result(timeout=DEADLINE_SECONDS)[:2] == ["rita"] * 2
    assert staff.call("ops", "GetWfRunHistory", rerun.wf_run_id).starter.subject == "subject-of-rita"
    assert rita.start(starter_name).result(timeout=DEADLINE_SECONDS) == "rita"


def test_erasing_a_person_erases_the_subject(staff: Staff) -> None:
    """06/E-5725: a run that the person has only signed is a mention."""
    started = staff.client("zoe").start(consent, [])
    signed = staff.client("rita").start(consent, [])
    staff.answer("ann", open_form(started, "a"), YES)
    staff.answer("zoe", open_form(signed, "a"), YES)

    def runs_with_subject() -> set[str]:
        found = staff.call("ops", "FindWfRunsByValue", FindWfRunsByValueRequest(variable="x", value="subject-of-zoe"))
        return {mention.wf_run.id for mention in found.mentions}

    assert runs_with_subject() == {started.id, signed.id}
    assert staff.lh("ops", "erase", "--where", "started_by=zoe", "--override-signatures") == 0
    with pytest.raises(NotFound):
        started.status()
    assert runs_with_subject() == {signed.id}
    assert staff.lh("ops", "erase", "--where", "started_by=zoe", "--mentions", "--override-signatures") == 0
    assert runs_with_subject() == set()
