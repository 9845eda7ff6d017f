"""Reads what the server knows of a failure, and builds the requests that name its run and thread.

The server computes a `RescuePlan`, which may lead to a child thread or a child run. A rescue must be forced if the
workflow has already reacted to the failure, for example with later steps that the rescue cannot undo.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator, Sequence

from littlehorse._connection.admin.admin_pb2 import OutdatedRun, RescueOptions, RescuePlan, SuppliedResult, WfRunHistory
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.rerun.repeated_steps import counted_titles
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.run_data import find_run, list_node_runs
from littlehorse._text.run_ids import run_id_of
from littlehorse.model import (
    ERROR,
    GetLatestWfSpecRequest,
    RescueThreadRunRequest,
    TaskDef,
    TaskDefId,
    TypeDefinition,
    VariableValue,
    WfRun,
    WfRunId,
)

_SUPPLIED_RESULT_TAG = b"\xa2\x4c"
"""The protobuf tag of the field 1220, which extends the contract's request (rust/lh_proto/build.rs)."""


def rescue_plan(call: Call, wf_run_id: WfRunId, *, force: bool = False, migrate: bool = False) -> RescuePlan:
    """Returns how a run is rescued, or why it must not be (03/E-1200). A LittleHorse server gives no reasons."""
    with ignoring(UNIMPLEMENTED):
        history: WfRunHistory = call(RPC.GetWfRunHistory, wf_run_id)
        has_reacted = history.rescue.reason == RescuePlan.LATER_STEPS
        is_of_cleanup = has_reacted and outcome_of(call(RPC.GetWfRun, wf_run_id)).is_of_cleanup
        if (plan := plan_in(history, force=force, migrate=migrate, is_of_cleanup=is_of_cleanup)) is not None:
            return plan
        if any(handler.is_held for handler in history.failed_handlers):
            return _plan_of_handlers(call, wf_run_id)
    run, thread = rescue_target(call, wf_run_id)
    return RescuePlan(wf_run_id=run, thread_run_number=thread, origin_wf_run_id=run, origin_thread_run_number=thread)


def _plan_of_handlers(call: Call, wf_run_id: WfRunId) -> RescuePlan:
    """Returns the plan for an open run whose handlers wait at failed calls (03/E-2325)."""
    plan = RescuePlan(wf_run_id=wf_run_id, origin_wf_run_id=wf_run_id)
    run: WfRun = call(RPC.GetWfRun, wf_run_id)
    latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=run.wf_spec_id.name), *ABSENT_CODES)
    if latest is not None and latest.id != run.wf_spec_id:
        outdated = plan.outdated.add(
            wf_run_id=wf_run_id, wf_spec_id=run.wf_spec_id, latest=latest.id, is_resumable=True
        )
        outdated.is_moving = run.HasField("workflow_migration_plan_id")
    return plan


def plan_in(
    history: WfRunHistory, *, force: bool = False, migrate: bool = False, is_of_cleanup: bool = False
) -> RescuePlan | None:
    """Returns the plan in the history of a run, if it has any. A refusal says whether `force` would help.

    A history has `rescue` if the run is in ERROR, and `forced_rescue` if only force can continue the run. In the second
    case, the plan has a refusal that says what to confirm, unless `force` is set or a replay makes force unnecessary.
    `is_of_cleanup` says that the cleanup of a cancelled run has failed, for which a rerun is no remedy (03/E-8002).
    """
    if (
        is_of_cleanup
        and history.rescue.reason == RescuePlan.LATER_STEPS
        and not (force and history.HasField("forced_rescue"))
    ):
        plan = copy.copy(history.rescue)
        plan.refusal = _advice_for_cleanup(history)
        return plan
    if history.rescue.reason == RescuePlan.LATER_STEPS:
        plan = copy.copy(history.forced_rescue if history.HasField("forced_rescue") else history.rescue)
        # No force is needed, because the replay finds out whether the later steps matter to the new code.
        if any(run.wf_run_id == plan.wf_run_id for run in replayed_runs(plan, migrate=migrate)):
            for name in ("reason", "refusal", "forbids_skip"):
                plan.ClearField(name)
            return plan
    if not history.HasField("forced_rescue"):
        return history.rescue if history.HasField("rescue") else None
    if force:
        return history.forced_rescue
    plan = RescuePlan()
    plan.CopyFrom(history.rescue if history.HasField("rescue") else history.forced_rescue)
    plan.reason = RescuePlan.LATER_STEPS
    plan.forbids_skip |= not history.HasField("rescue")
    plan.refusal = _advice_to_force(history)
    return plan


def replayed_runs(plan: RescuePlan, *, migrate: bool) -> list[OutdatedRun]:
    """Returns the runs of a plan that a worker executes with the latest version before they continue (03/E-3000)."""
    return [run for run in plan.outdated if run.is_resumable and (migrate or run.is_moving)]


def _advice_for_cleanup(history: WfRunHistory) -> str:
    """Returns why a failed cleanup is not simply rescued, and what an operator can do instead."""
    steps = counted_titles(history.forced_rescue.later_steps or history.rescue.later_steps) or "other steps"
    reaction = f"Since its failure, the cleanup has gone on with {steps}, which a rescue cannot undo."
    if not history.HasField("forced_rescue"):
        return f"{reaction} Finish the cleanup by hand, and then force the cancellation."
    return (
        f"{reaction} If {node_title(history.forced_rescue.node_name)} may come after that, force the rescue: it keeps "
        "its idempotency key, and completed steps are not repeated. A forced cancellation gives the cleanup up."
    )


def _advice_to_force(history: WfRunHistory) -> str:
    """Returns why a run is only rescued with force, and what the operator must confirm."""
    failed = node_title(history.forced_rescue.node_name)
    steps = history.forced_rescue.later_steps or history.rescue.later_steps
    if not history.HasField("rescue"):
        after = f", after it had begun {counted_titles(steps)}" if steps else ""
        reaction = f"The workflow has turned the error of {failed} into an exception of its own{after}."
    else:
        titles = counted_titles(steps)
        reaction = f"Since its failure, the workflow has begun or cancelled {titles}, which a rescue cannot undo."
    if not steps:
        return f"{reaction} If you force the rescue, {failed} is retried with its idempotency key."
    return (
        f"{reaction} If that has undone nothing that the run still needs, force the rescue: {failed} keeps its "
        "idempotency key, and completed steps are not repeated. Otherwise start a rerun from the first step that was "
        f"undone. Its tasks get new keys, so check first whether {failed} has had its effect."
    )


def with_options(
    request: RescueThreadRunRequest,
    *,
    force: bool,
    migrate: bool,
    override_signatures: bool = False,
    is_dry: bool = False,
    own_workflows: Iterable[str] = (),
) -> RescueThreadRunRequest:
    """Returns a request with the choices that the contract lacks."""
    options = RescueOptions(is_forced=force, uses_latest=migrate, is_dry=is_dry, own_workflows=" ".join(own_workflows))
    options.overrides_signatures = override_signatures
    return RescueThreadRunRequest.FromString(request.SerializeToString() + options.SerializeToString())


def planned_request(plan: RescuePlan, skips: bool) -> RescueThreadRunRequest:
    """Returns the request that retries or skips the step at which a failure began."""
    if not skips:
        return RescueThreadRunRequest(wf_run_id=plan.wf_run_id, thread_run_number=plan.thread_run_number)
    run, thread = plan.origin_wf_run_id, plan.origin_thread_run_number
    return RescueThreadRunRequest(wf_run_id=run, thread_run_number=thread, skip_current_node=True)


def supplying_request(
    call: Call, plan: RescuePlan, write: Callable[[TypeDefinition], VariableValue]
) -> RescueThreadRunRequest:
    """Returns the request that gives the failed task of a plan a result, which `write` converts (03/E-2230)."""
    task_def: TaskDef = call(RPC.GetTaskDef, TaskDefId(name=plan.task_def))
    supplied = SuppliedResult()
    supplied.value.CopyFrom(write(task_def.return_type.return_type))
    supplied.value.SetInParent()
    # The generated class lacks the field. Serializing a bytes field and dropping its one-byte tag yields the length
    # prefix and the content, which are then appended under the right tag.
    length_and_content = VariableValue(bytes=supplied.SerializeToString()).SerializeToString()[1:]
    request = planned_request(plan, skips=True)
    request.MergeFromString(_SUPPLIED_RESULT_TAG + length_and_content)
    return request


def dismissing_request(wf_run_id: WfRunId) -> RescueThreadRunRequest:
    """Returns the request that dismisses the failed handlers of a run, and never skips a step (03/E-2322).

    The server takes a plain skip for that of the failed step if the run has failed, which it may do at any moment.
    So the request supplies a result that cannot be decoded: a dismissal ignores it, and any other rescue is refused.
    """
    request = RescueThreadRunRequest(wf_run_id=wf_run_id, skip_current_node=True)
    request.MergeFromString(_SUPPLIED_RESULT_TAG + b"\x01\x00")
    return request


def refusal_of_result(plan: RescuePlan) -> str:
    """Returns why no result can be supplied for the failed step of a plan; nothing if one can."""
    if plan.task_def:
        return refusal_of_request(plan, planned_request(plan, skips=True))
    return (
        "A result can be supplied only for a task that has failed its run. For another kind of step, correct the "
        "variable and skip the step. If the run has gone on after a skip, correct the variable and rescue the run."
    )


def further_requests(
    children: Sequence[WfRunId], plan_of: Callable[[WfRunId], RescuePlan]
) -> Iterator[RescueThreadRunRequest]:
    """Yields the exact rescues of failed children (03/E-1410). Each must be sent before the next one is planned."""
    refused = []
    for child in children:
        if (plan := plan_of(child)).refusal:
            refused.append(child)
        elif plan.node_name:  # otherwise it is no longer failed
            yield planned_request(plan, skips=False)
            yield from further_requests([it for it in plan.further if it != child], plan_of)
    if len(refused) < len(children):  # the threads that wait for them may have been halted until now
        yield from further_requests(refused, plan_of)


def refusal_of_request(plan: RescuePlan, request: RescueThreadRunRequest) -> str:
    """Returns why a request for the run of a plan must not be sent; nothing if it may."""
    is_at_origin = request == planned_request(plan, skips=True) and plan.reason != plan.CHILD_DELETED
    return plan.refusal if not request.skip_current_node or plan.forbids_skip or is_at_origin else ""


def rescue_target(call: Call, wf_run_id: WfRunId) -> tuple[WfRunId, int]:
    """Returns the run and the number of the thread whose failure ended a run.

    Threads and runs that wait for it are rescued with it (03/E-735, E-736). Without a known failure, it is the first
    thread of the run.
    """
    run: WfRun = call(RPC.GetWfRun, wf_run_id)
    outcome = outcome_of(run)
    if run.status == ERROR and not outcome.path:
        outcome = outcome_of(run, list_node_runs(call, run.id))
    child = find_run(call, run_id_of(outcome.child)) if outcome.child else None
    if child is not None and child.status == ERROR:
        return rescue_target(call, child.id)
    return wf_run_id, outcome.failed_thread
