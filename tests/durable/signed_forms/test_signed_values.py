"""Once a signed form has opened, a change of the run's values is refused, or is forced and shown."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import (
    ChangeRepairRequest,
    CreateRepairRequest,
    GetRepairRequest,
    Repair,
    SetVariableRequest,
    TitleValue,
)
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._operations.rescue.requests import supplying_request, with_options
from littlehorse._values.notes.messages import data_of_message
from littlehorse.client import ClientError, Conflict, NotAllowed, Run, RunFailed
from littlehorse.model import (
    ApplyWorkflowMigrationPlanRequest,
    PutWorkflowMigrationPlanRequest,
    RescueThreadRunRequest,
    VariableValue,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.signed_forms.forms import asked_again, open_form
from tests.durable.signed_forms.programs import (
    Consent,
    after_lapse,
    consent,
    delegated,
    drifting,
    handed_on,
    lapsing,
    late_consent,
    payment,
    payout,
    prompt,
    side_by_side,
    with_vat,
)
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.support.driver import DEADLINE_SECONDS, eventually

YES = Consent(True)
REFUSAL = "A signed form covers the values"
RIGHTS = {
    "ops": "all:read,workflow:all,task:all,user-task:all,external-event:all",
    "boss": "all:read,workflow:run,override-signatures",
    "clerk": "inbox:b",
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("staff")


@pytest.fixture(scope="module")
def staff(folder: Path) -> Iterator[Staff]:
    workflows = payout, delegated, consent, payment, handed_on, drifting, prompt, side_by_side, late_consent, with_vat
    with staff_of(folder, *workflows, lapsing, after_lapse) as staff:
        for name, rights in RIGHTS.items():
            assert staff.lh("admin", "principals", "put", name, "--acl", rights) == 0
        yield staff


def signed_payout(staff: Staff, account: str = "shop") -> Run[str]:
    """Returns a payout of 900 euros that two people have signed."""
    run = staff.client("rita").start(payout, 900, account)
    staff.answer("ann", open_form(run, "a"), YES)
    staff.answer("bob", open_form(run, "b"), YES)
    return run


def force(staff: Staff, run_id: str, change: Callable[..., Any]) -> Any:
    """Checks that a change needs both the right and `force`, and then makes it."""
    for name in ("ops", "boss", "admin"):
        with pytest.raises(Conflict, match=REFUSAL):
            change(staff.client(name).run_by_id(run_id), force=False)
    with pytest.raises(NotAllowed, match="override-signatures"):
        change(staff.client("ops").run_by_id(run_id), force=True)
    assert changes_of(staff, staff.client("ops").run_by_id(run_id)) == []
    return change(staff.client("boss").run_by_id(run_id), force=True)


def setting_euros(run: Run[Any], force: bool) -> object:
    return run.set_variable("euros", 90_000, force=force)


def summary(change: ForcedChange) -> tuple[object, ...]:
    values = [data_of_message(getattr(change, name)) for name in ("before", "value") if change.HasField(name)]
    return ForcedChange.Kind.Name(change.kind), change.principal, change.name, *values


def changes_of(staff: Staff, run: Run[Any]) -> list[tuple[object, ...]]:
    return [summary(change) for change in staff.call("ops", "GetWfRunHistory", run.wf_run_id).forced_changes]


def plain(values: Any) -> dict[str, object]:
    titles: list[TitleValue] = list(values)
    return {title.name: data_of_message(title.value) for title in titles}


def test_a_correction_between_two_signatures(staff: Staff, folder: Path) -> None:
    """06/E-5705, E-5710 to E-5713."""
    run = staff.client("rita").start(payout, 900, "shop")
    first, second = open_form(run, "a"), open_form(run, "b")
    staff.answer("ann", first, YES)
    force(staff, run.id, setting_euros)
    second = asked_again(run, second)
    assert staff.lh("ops", "variables", "set", run.id, "cost_centre", "legal", "--force") != 0
    assert staff.lh("boss", "variables", "set", run.id, "cost_centre", "legal", "--force") == 0
    second = asked_again(run, second)
    staff.client("admin").run_by_id(run.id).set_variable("pin", "9876", force=True)
    second = asked_again(run, second)
    changes = [
        ("CORRECTION", "boss", "euros", 900, 90_000),
        ("CORRECTION", "boss", "cost_centre", "sales", "legal"),
        ("CORRECTION", "admin", "pin", "*****", "*****"),
    ]
    assert changes_of(staff, run) == changes
    shown = {"euros": 900, "account": "shop", "pin": "*****", "cost_centre": "sales"}
    answered, waiting = staff.shown("ops", first), staff.shown("clerk", second)
    assert plain(answered.title_values) == shown
    assert plain(waiting.title_values) == shown | {"euros": 90_000, "cost_centre": "legal"}
    assert answered.has_recorded_values
    assert list(map(summary, answered.forced_changes)) == changes
    assert list(map(summary, waiting.forced_changes)) == changes
    assert answered.signature.time_ms <= answered.forced_changes[0].time_ms
    staff.answer("bob", second, YES)
    assert run.result(timeout=DEADLINE_SECONDS) == "90000 to shop"
    eventually(lambda: '"isForced":true' in (folder / "audit.log").read_text(), "the audit log has the correction")


def test_an_open_form_is_enough_and_a_run_without_one_needs_nothing(staff: Staff) -> None:
    """06/E-5710."""
    unsigned = staff.client("ops").start(payment, 900)
    unsigned.set_variable("euros", 5)
    unsigned.set_variable("euros", 6, force=True)
    assert changes_of(staff, unsigned) == []
    run = staff.client("ops").start(payout, 900, "shop")
    open_form(run, "a")
    force(staff, run.id, setting_euros)


def test_a_form_that_excludes_the_starter_excludes_the_author_of_a_correction(staff: Staff) -> None:
    """06/E-5722: the correction needs no force, because it comes before the first form."""
    client = staff.client("ops")
    run = staff.client("rita").start(late_consent, 900)
    client.run_by_id(run.id).set_variable("euros", 90_000)
    run.send_event("go")
    (form,) = eventually(lambda: [it for it in client.user_tasks(group="a") if run.id in it.id], "the child asks")
    with pytest.raises(NotAllowed, match="ops is excluded"):
        staff.answer("ops", form, YES)
    staff.answer("ann", form, YES)
    staff.answer("ops", open_form(run, "b"), YES)
    run.result(timeout=DEADLINE_SECONDS)


def test_a_form_is_asked_again_when_its_values_change(staff: Staff) -> None:
    """06/E-5705, E-8110."""
    run = staff.client("rita").start(drifting, 900)
    first = open_form(run, "a")
    run.send_event("amount", 5)
    second = asked_again(run, first)
    assert second.notes == "This form is asked again after a change of euros."
    with pytest.raises(Conflict):
        staff.answer("ann", first, YES)
    staff.answer("ann", second, YES)
    run.result(timeout=DEADLINE_SECONDS)
    assert [plain(staff.shown("ann", form).title_values) for form in (first, second)] == [{"euros": 900}, {"euros": 5}]


def test_a_rerun_with_other_values_that_keeps_a_signature(staff: Staff) -> None:
    """06/E-5710, E-5712."""
    run = signed_payout(staff)
    run.result(timeout=DEADLINE_SECONDS)
    assert staff.lh("boss", "runs", "rerun", run.id, "--from", "pay", "--var", "euros=1", "--dry-run") != 0
    rerun = force(staff, run.id, lambda run, force: run.rerun("pay", variables={"euros": 70_000}, force=force))
    assert rerun.result(timeout=DEADLINE_SECONDS) == "70000 to shop"
    changes = [("RERUN", "boss", "euros", 900, 70_000), ("RERUN", "boss", "pay")]
    assert changes_of(staff, run) == changes_of(staff, rerun) == changes
    copied = staff.shown("ops", next(rerun.user_tasks()))
    assert (plain(copied.title_values)["euros"], list(map(summary, copied.forced_changes))) == (900, changes)
    with pytest.raises(Conflict, match=REFUSAL):
        rerun.rerun("pay", variables={"euros": 1})
    assert staff.lh("boss", "runs", "rerun", run.id, "--from", "pay", "--var", "euros=1", "--force") == 0


def test_a_signature_is_used_once(staff: Staff) -> None:
    """06/E-8130."""
    run = signed_payout(staff)
    run.result(timeout=DEADLINE_SECONDS)
    with pytest.raises(Conflict, match="already used its signatures for pay"):
        run.rerun("pay")
    rerun = force(staff, run.id, lambda run, force: run.rerun("pay", override_signatures=force))
    assert rerun.result(timeout=DEADLINE_SECONDS) == "900 to shop"
    assert changes_of(staff, run) == changes_of(staff, rerun) == [("RERUN", "boss", "pay")]


def test_a_rerun_of_a_failed_step_needs_no_override(staff: Staff) -> None:
    """06/E-8130."""
    run = signed_payout(staff, "closed")
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    assert changes_of(staff, staff.client("ops").run_by_id(run.id).rerun("pay")) == []


@pytest.mark.parametrize("begins_at_form", [False, True])
def test_a_rerun_from_before_the_forms_needs_force_and_asks_again(staff: Staff, begins_at_form: bool) -> None:
    """06/E-5710, E-5715: it would keep whatever the old run has computed from the old amount."""
    run = staff.client("ops").run_by_id(signed_payout(staff).id)
    run.result(timeout=DEADLINE_SECONDS)
    first, _ = (form.id.partition("/")[2].replace("-", ":") for form in run.user_tasks())
    step = first if begins_at_form else "check"
    rerun = force(staff, run.id, lambda run, force: run.rerun(step, variables={"euros": 7}, force=force))
    for name, group in (("bob", "a"), ("ann", "b")):
        form = open_form(rerun, group)
        assert (form.notes, plain(staff.shown(name, form).title_values)["euros"]) == ("Pay 7", 7)
        staff.answer(name, form, YES)
    assert rerun.result(timeout=DEADLINE_SECONDS) == "7 to shop"
    assert changes_of(staff, run) == changes_of(staff, rerun) == [("RERUN", "boss", "euros", 900, 7)]
    assert changes_of(staff, run.rerun("check")) == []


def test_a_forced_rerun_computes_the_notes_again(staff: Staff) -> None:
    """06/E-5715: in `side_by_side`, that would repeat a task."""
    client = staff.client("admin")
    run = client.start(prompt, 900)
    first = open_form(run, "a")
    assert first.notes == "Pay 900"
    rerun = run.rerun(first.form, variables={"euros": 7}, force=True)
    assert open_form(rerun, "a").notes == "Pay 7"
    again = rerun.rerun(first.form, variables={"euros": 8}, force=True)
    assert open_form(again, "a").notes == "Pay 8"
    run = client.start(side_by_side, 900)
    for step in (open_form(run, "a").form, "check"):
        with pytest.raises(Conflict, match=REFUSAL):
            run.rerun(step, variables={"euros": 7})


def test_a_rerun_gets_a_value_that_was_computed_before_the_form(staff: Staff) -> None:
    """06/E-5710, E-5715."""
    run = staff.client("rita").start(with_vat, 90_000)
    step, values = open_form(run, "a").form, {"euros": 900, "gross": 1080}
    rerun = force(staff, run.id, lambda run, force: run.rerun(step, variables=values, force=force))
    staff.answer("ann", open_form(rerun, "a"), YES)
    assert rerun.result(timeout=DEADLINE_SECONDS) == "1080 to shop"


def test_the_author_of_a_rerun_cannot_set_a_hidden_value_unseen_or_sign_it(staff: Staff) -> None:
    """06/E-5710, E-5722: `gross` is no title value."""
    run = staff.client("rita").start(with_vat, 900)
    step = open_form(run, "a").form
    rerun = force(staff, run.id, lambda run, force: run.rerun(step, variables={"gross": 90_000}, force=force))
    form = open_form(rerun, "a")
    assert [change.name for change in staff.shown("ann", form).forced_changes] == ["gross"]
    assert staff.shown("boss", form).refusal == "boss is excluded from this form."


def test_a_migration_cannot_set_a_signed_value(staff: Staff) -> None:
    """06/E-5716: only the WfSpecs of the builder have migration variables."""
    for statements in (1, 2):

        def build(thread: WorkflowThread, statements: int = statements) -> None:
            thread.declare_int("euros")
            child = thread.run_wf("prompt", inputs={"euros": 900})
            for _ in range(statements):
                thread.wait_for_child_wf(child)

        spec = staff.call("admin", "PutWfSpec", Workflow("built", build).compile())
        if statements == 1:
            old, run = spec.id, staff.client("admin").start("built")
    eventually(lambda: [it for it in staff.client("ops").user_tasks(group="a") if run.id in it.id], "the child asks")
    plan = PutWorkflowMigrationPlanRequest(
        name="built-plan", old_wfSpec=old, major_version=spec.id.major_version, revision=spec.id.revision
    )
    migration = plan.thread_migrations["entrypoint"]
    migration.new_thread_name = "entrypoint"
    request = ApplyWorkflowMigrationPlanRequest(
        id=staff.call("admin", "PutWorkflowMigrationPlan", plan).workflow_migration_plan_id, wfRun_id=run.wf_run_id
    )
    request.migration_vars_by_thread["entrypoint"].var_assignment_by_var_name["euros"].literal_value.int = 7
    with pytest.raises(grpc.RpcError, match="A migration cannot set its variable euros"):
        staff.call("admin", "ApplyWorkflowMigrationPlan", request)


def test_a_rerun_that_undoes_a_correction_is_a_change(staff: Staff) -> None:
    """06/E-5710."""
    run = signed_payout(staff, "closed")
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    run.set_variable("euros", 5, force=True)
    with pytest.raises(Conflict, match=REFUSAL):
        run.rerun("pay")
    assert changes_of(staff, run.rerun("pay", force=True))[1:] == [("RERUN", "rita", "euros", 5, 900)]


def test_a_rescue_with_a_result(staff: Staff) -> None:
    """06/E-5710, E-5711: a client cannot claim the right in its request."""
    run = signed_payout(staff, "closed")
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    plan = staff.call("ops", "GetWfRunHistory", run.wf_run_id).rescue
    request = supplying_request(lambda rpc, id: staff.call("ops", rpc, id), plan, lambda _: VariableValue(str="paid"))
    claimed = with_options(request, force=True, migrate=False).SerializeToString() + b"\x92\x62\x04boss"  # field 1570
    with pytest.raises(grpc.RpcError, match="override-signatures"):
        staff.call("ops", "RescueThreadRun", RescueThreadRunRequest.FromString(claimed))
    force(staff, run.id, lambda run, force: run.rescue(result="paid", force=force))
    assert run.result(timeout=DEADLINE_SECONDS) == "paid"
    assert changes_of(staff, run) == [("SUPPLIED_RESULT", "boss", "pay", "*****")]


def test_a_skip_counts_as_a_supplied_result(staff: Staff) -> None:
    """06/E-5710: the skipped step might be an approval or a check."""
    run = signed_payout(staff, "closed")
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    force(staff, run.id, lambda run, force: run.rescue(skip=True, force=force))
    [(kind, principal, step, value)] = changes_of(staff, run)
    assert (kind, principal, value) == ("SUPPLIED_RESULT", "boss", None)
    assert "pay" in str(step)


def test_a_refused_skip_does_not_advise_a_new_run(staff: Staff) -> None:
    """A new run would repeat the finished steps, such as a payment."""
    run = signed_payout(staff, "closed")
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    with pytest.raises(Conflict, match="Retry the step instead, or override the signatures"):
        staff.client("ops").run_by_id(run.id).rescue(skip=True)


def test_a_skip_after_the_unanswered_form_of_a_child_needs_force(staff: Staff) -> None:
    """06/E-5710."""
    run = staff.client("rita").start(after_lapse, 900)
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    force(staff, run.id, lambda run, force: run.rescue(skip=True, force=force))
    assert [change[:2] for change in changes_of(staff, run)] == [("SUPPLIED_RESULT", "boss")]


@pytest.mark.parametrize(
    ("name", "is_forced", "result"), [("boss", False, "refused"), ("ops", True, "refused"), ("boss", True, "good")]
)
def test_a_bulk_repair(staff: Staff, name: str, is_forced: bool, result: str) -> None:
    """06/E-5714."""
    run = signed_payout(staff)
    run.result(timeout=DEADLINE_SECONDS)
    variables = {"euros": VariableValue(int=7)}
    request = CreateRepairRequest(does="rerun", runs=[run.id], step="pay", variables=variables, force=is_forced)
    id = staff.call(name, "CreateRepair", request).id
    (found,) = eventually(lambda: staff.call(name, "GetRepair", GetRepairRequest(id=id)).results, "it has a result")
    assert (found.result, REFUSAL in found.text) == (result, result == "refused")
    assert changes_of(staff, run) == (
        [("RERUN", "boss", "euros", 900, 7), ("RERUN", "boss", "pay")] if result == "good" else []
    )


def test_continuing_a_forced_repair_needs_the_right_too(staff: Staff) -> None:
    """06/E-5714."""
    variables = {"euros": VariableValue(int=7)}
    request = CreateRepairRequest(does="rerun", wf_spec="payout", step="pay", variables=variables, force=True)
    request.previews = True
    request.search.status = "COMPLETED"
    repair: Repair = staff.call("boss", "CreateRepair", request)
    with pytest.raises(grpc.RpcError, match="override-signatures"):
        staff.call("ops", "ChangeRepair", ChangeRepairRequest(id=repair.id, state="works"))
    assert staff.call("ops", "ChangeRepair", ChangeRepairRequest(id=repair.id, state="done")).state == "done"


def test_the_form_of_a_child_covers_its_parent_and_its_siblings(staff: Staff) -> None:
    """06/E-5710, E-5713."""
    client = staff.client("ops")
    run = staff.client("rita").start(delegated, 900)
    (form,) = eventually(lambda: [it for it in client.user_tasks(group="a") if run.id in it.id], "the child asks")
    with pytest.raises(Conflict, match=REFUSAL):
        run.set_variable("euros", 1)
    staff.answer("ann", form, YES)
    paying = client.run_by_id(f"{run.id}_payment")
    eventually(lambda: any(it.id == paying.id for it in client.runs(payment)), "the payment has started")
    force(staff, paying.id, setting_euros)
    changes = [("CORRECTION", "boss", "euros", 900, 90_000)]
    assert changes_of(staff, run) == list(map(summary, staff.shown("ops", form).forced_changes)) == changes
    paying.send_event("go")
    assert run.result(timeout=DEADLINE_SECONDS) == "90000 to shop"
    for step in ("payment", "consent"):
        with pytest.raises(Conflict, match=REFUSAL):
            run.rerun(step, variables={"euros": 1})


def test_later_generations_and_started_runs_stay_covered(staff: Staff) -> None:
    """06/E-5710."""
    run = staff.client("rita").start(handed_on, 900)
    staff.answer("ann", open_form(run, "a"), YES)
    eventually(lambda: list(run.events("renewed")), "it has continued as new")
    force(staff, run.id, setting_euros)
    run.send_event("go")
    force(staff, run.result(timeout=DEADLINE_SECONDS), setting_euros)


def test_forced_changes_are_limited_and_never_dropped(staff: Staff) -> None:
    """06/E-5712."""
    run = staff.client("admin").start(payout, 900, "shop")
    open_form(run, "a")
    run.set_variable("account", "x" * 100_000, force=True)
    request = SetVariableRequest(wf_run_id=run.wf_run_id, name="euros", value=VariableValue(int=1), is_forced=True)
    for _ in range(99):
        staff.call("admin", "SetVariable", request)
    with pytest.raises(ClientError, match="At most 100 changes"):
        run.set_variable("euros", 1, force=True)
    changes = changes_of(staff, run)
    assert len(changes) == 100
    assert len(str(changes[0])) < 2_000
