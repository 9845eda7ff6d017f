"""Executes the plan of a rescue, previews one with the latest version, and dismisses failed handlers.

With `migrate`, a run of a Python workflow is replayed first. A run of a workflow from the builder cannot accept a
migration plan while it has failed. It gets the new options of its failed task with the rescue, and the plan afterwards.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    RescuePlan,
)
from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._connection.reads import Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import MIGRATION_SECONDS
from littlehorse._operations import replays
from littlehorse._operations.migrate import stored_plans
from littlehorse._operations.refusal import REFUSAL_CODES, OperationRefused
from littlehorse._operations.rescue.planning import Options, Plan
from littlehorse._operations.rescue.requests import (
    dismissing_request,
    further_requests,
    planned_request,
    replayed_runs,
    rescue_plan,
    supplying_request,
    with_options,
)
from littlehorse._runs.story.run_data import fetch_history
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    ERROR,
    EXCEPTION,
    RescueThreadRunRequest,
    WfRun,
    WfRunId,
)


@dataclass(frozen=True, slots=True)
class Outcome:
    """What a rescue has done."""

    run: WfRun
    """The run that the operator has named."""
    replay_statuses: list[ReplayStatus]
    """The replays that have been applied, or still wait for a worker."""
    newer_versions: str
    """Says that a run has kept its version although there is a newer one; empty otherwise."""


def execute(call: Call, plan: Plan) -> Outcome:
    """Executes a plan. Raises OperationRefused if it has a refusal, or if a run cannot move to the latest version."""
    if plan.refusal:
        raise OperationRefused(plan.refusal)
    options, failure, request = plan.options, plan.failure, plan.request
    if options.result is not None:
        request = supplying_request(call, failure, partial(options.result, failure))
    statuses: list[ReplayStatus] = []
    run = send_all(call, failure, request, options, statuses.append)
    if request.wf_run_id != plan.wf_run_id or failure.further or options.migrate:
        run = find(call, RPC.GetWfRun, plan.wf_run_id) or run
    return Outcome(
        run=run,
        replay_statuses=statuses,
        newer_versions="" if options.migrate else staying_runs(failure),
    )


def send_all(
    call: Call, failure: RescuePlan, request: RescueThreadRunRequest, options: Options, on_replay: replays.Listener
) -> WfRun:
    """Sends a request, with the migration plans and further rescues that it needs. Returns its response."""
    force, migrate, overrides = options.force, options.migrate, options.override_signatures
    outdated = failure.outdated if migrate else ()
    stored_plans.put_plans(call, outdated)
    may_replay = force or migrate or any(run.is_resumable for run in failure.outdated)  # it may have accepted a plan
    listener = on_replay if may_replay else None
    response = _send(call, with_options(request, force=force, migrate=migrate, override_signatures=overrides), listener)
    children = () if request.skip_current_node else failure.further
    for further in further_requests(children, partial(rescue_plan, call, migrate=migrate)):
        _send(call, with_options(further, force=False, migrate=migrate, override_signatures=overrides), listener)
    refusals = [stored_plans.apply_if_open(call, run, overrides) for run in outdated if not run.is_resumable]
    if refusal := next(filter(None, refusals), ""):
        raise OperationRefused(f"{refusal} It was rescued on its own version.")
    return response


def _send(call: Call, request: RescueThreadRunRequest, on_replay: replays.Listener | None) -> WfRun:
    """Sends a rescue. With a listener, it waits for any replay, and raises OperationRefused for a refusal."""
    earlier = None if on_replay is None else replays.latest_status(call, request.wf_run_id)
    run: WfRun = call(RPC.RescueThreadRun, request)
    if on_replay is not None and earlier is not None:
        status = replays.await_end(call, request.wf_run_id)
        if status.number > earlier.number:
            replays.require_applied(status, [])
            on_replay(status)
            run = find(call, RPC.GetWfRun, request.wf_run_id) or run
    return run


def preview_rescue(call: Call, id: WfRunId, *, force: bool = False) -> ReplayStatus:
    """Returns what a rescue with `migrate` would do, and leaves the run as it is. Raises OperationRefused."""
    plan = rescue_plan(call, id, force=force, migrate=True)
    if plan.refusal:
        raise OperationRefused(plan.refusal)
    request = with_options(planned_request(plan, skips=False), force=force, migrate=True, is_dry=True)
    stored_plans.put_plans(call, replayed_runs(plan, migrate=True))
    call(RPC.RescueThreadRun, request)
    status = replays.await_end(call, request.wf_run_id)
    if status.state == ReplayStatus.PENDING:
        raise OperationRefused(
            f"A dry run needs a worker of the workflow, and none has answered in {MIGRATION_SECONDS} s."
        )
    return status


def dismiss_handlers(call: Call, id: WfRunId) -> WfRun:
    """Gives up the failed handlers of a run. Raises OperationRefused if it has none, or has failed itself."""
    if not fetch_history(call, id).failed_handlers:
        raise OperationRefused(f"Run {run_name(id)} has no failed handlers of events.")
    try:
        response: WfRun = call(RPC.RescueThreadRun, dismissing_request(id))
    except grpc.RpcError as error:
        if error.code() in REFUSAL_CODES and call(RPC.GetWfRun, id).status == ERROR:
            raise OperationRefused(f"Run {run_name(id)} has failed itself. Rescue or cancel it first.") from error
        raise
    return response


def is_being_rescued(call: Call, id: WfRunId) -> bool:
    """Returns whether a run that was just seen failed waits for the replay of a rescue, or has continued since."""
    status = replays.latest_status(call, id)
    is_pending = bool(status.number) and status.state == ReplayStatus.PENDING and not status.is_dry
    return is_pending or call(RPC.GetWfRun, id).status not in (ERROR, EXCEPTION)


def staying_runs(plan: RescuePlan) -> str:
    """Says which version a rescue without `migrate` uses, although there is a newer one; nothing if there is none."""
    staying = stored_plans.version_pairs(run for run in plan.outdated if not run.is_moving)
    number = stored_plans.version_number
    return " ".join(
        f"The run has version {number(old)} of {old.name}, and version {number(new)} is the latest."
        for old, new in staying
    )
