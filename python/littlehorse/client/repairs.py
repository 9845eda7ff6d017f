"""Rescues and cancels a failed run with all options, for the client, `lh`, the dashboard and the HTTP API.

With `migrate`, the run continues on the latest version. A worker first *replays* a run of a Python workflow: it
executes the new code against the run's recorded steps (03/E-3000), and these functions wait for its answer. A run of a
workflow from the builder cannot accept a migration plan while it has failed. It gets the new options of its failed task
with the rescue, and the plan afterwards.

A `RescuePlan` says which step a rescue retries. All other plans in this module are migration plans.
"""

from __future__ import annotations

import copy
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial

import grpc

from littlehorse.client.errors import Conflict, InvalidRequest
from littlehorse.client.migration import fetch_migration
from littlehorse.client.other_versions import adapt_result
from littlehorse.client.values import to_request_value
from littlehorse.client.waiting import poll_delay
from littlehorse.connection.admin.admin_pb2 import (
    CancelWfRunRequest,
    CountWfRunsRequest,
    OutdatedRun,
    RerunWfRunRequest,
    RescuePlan,
)
from littlehorse.connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse.connection.reads import ABSENT_CODES, Call, find, ignoring
from littlehorse.definitions.spec_extensions import MIGRATION_SECONDS, is_resumable
from littlehorse.model import (
    ERROR,
    EXCEPTION,
    GetLatestWfSpecRequest,
    RescueThreadRunRequest,
    SearchWfRunRequest,
    TypeDefinition,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpecId,
)
from littlehorse.runs.fallback.names import with_titles
from littlehorse.runs.replays import AWAITS_WORKER, lines_of, refusal_of
from littlehorse.runs.story.rescue_target import (
    dismissing_request,
    further_requests,
    plan_request,
    planned_request,
    refusal_of_request,
    refusal_of_result,
    replayed_runs,
    rescue_plan,
    supplying_request,
    with_options,
)
from littlehorse.runs.story.run_data import fetch_history
from littlehorse.runs.versions import Version, version_of_rerun
from littlehorse.text.run_ids import run_name

_log = logging.getLogger("littlehorse.client")

_FAILED_CHILDREN_MAX = 50
"""Maximum number of failed child runs that are examined for pending `finally` blocks. Each takes a call."""

_REFUSALS = (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.INVALID_ARGUMENT)

UNRETRIED_HANDLERS = "Its failed handlers of events were not retried. A second rescue retries those that are waiting."

ReplayListener = Callable[[ReplayStatus], None]
"""Gets the status of a replay that has been applied, or still waits for a worker."""


def _warn_if_pending(status: ReplayStatus) -> None:
    if status.state == ReplayStatus.PENDING:
        _log.warning(AWAITS_WORKER)


def rescue_run(
    call: Call, id: WfRunId, *, skip: bool = False, result: object = ..., force: bool = False, migrate: bool = False
) -> None:
    """Retries or skips the step at which the failure of a run began, or gives it a result; `...` stands for none.

    Raises Conflict if that is refused.
    """
    if skip and result is not ...:
        raise InvalidRequest("A rescue either skips the failed step or supplies its result")
    plan = rescue_plan(call, id, force=force, migrate=migrate)
    if result is ...:
        request = planned_request(plan, skip)
        if not force and (refusal := refusal_of_request(plan, request)):
            raise Conflict(refusal)
        execute_rescue(call, plan, request, force=force, migrate=migrate)
    else:
        write = partial(to_request_value, result, "The result")
        supply_result(call, plan, write, force=force, migrate=migrate, given=result)
    if has_unretried_handlers(call, id, plan):
        _log.warning("Run %s was rescued. %s", run_name(id), UNRETRIED_HANDLERS)
    if not migrate and (versions := staying_runs(plan)):
        _log.warning("Run %s was rescued. %s To continue with that one, pass migrate=True", run_name(id), versions)


def has_unretried_handlers(call: Call, id: WfRunId, plan: RescuePlan) -> bool:
    """Returns whether a server of an earlier release has rescued a failed run without its failed handlers.

    We send no second rescue for them: if the run had failed again by then, it would repeat the run's own step.
    """
    with ignoring(*ABSENT_CODES):
        history = fetch_history(call, id)
        return bool(plan.node_name and history.failed_handlers and not history.has_replays)
    return False


def dismiss_handlers(call: Call, id: WfRunId) -> WfRun:
    """Gives up the failed handlers of a run. Raises Conflict if it has none, or has failed itself."""
    if not fetch_history(call, id).failed_handlers:
        raise Conflict(f"Run {run_name(id)} has no failed handlers of events.")
    try:
        response: WfRun = call("RescueThreadRun", dismissing_request(id))
    except grpc.RpcError as error:
        if error.code() in _REFUSALS and call("GetWfRun", id).status == ERROR:
            raise Conflict(f"Run {run_name(id)} has failed itself. Rescue or cancel it first.") from error
        raise
    return response


def supply_result(
    call: Call,
    plan: RescuePlan,
    write: Callable[[TypeDefinition], VariableValue],
    *,
    force: bool,
    migrate: bool,
    given: object = None,
) -> None:
    """Continues after the failed task of a plan with the result that `write` converts from `given`, or from text.

    Raises Conflict, and InvalidRequest for a field that the run would drop.
    """

    def write_for_run(declared: TypeDefinition) -> VariableValue:
        written = copy.deepcopy(write(declared))  # a VariableValue of the caller must stay as it is
        adapt_result(call, plan.origin_wf_run_id, plan.task_def, written, given, migrate)
        return written

    if refusal := refusal_of_result(plan):
        raise Conflict(refusal)
    execute_rescue(call, plan, supplying_request(call, plan, write_for_run), force=force, migrate=migrate)


def execute_rescue(
    call: Call,
    plan: RescuePlan,
    request: RescueThreadRunRequest,
    *,
    force: bool = False,
    migrate: bool = False,
    on_replay: ReplayListener = _warn_if_pending,
) -> WfRun:
    """Sends the request of a rescue plan, with the migration plans and further rescues that it needs.

    Returns the response. Raises Conflict if a run cannot move; a run of a Python workflow then stays as it is.
    """
    outdated = plan.outdated if migrate else ()
    _put_plans(call, outdated)
    if any(run.is_resumable for run in outdated):
        _require_replays(call, request.wf_run_id)
    may_replay = force or migrate or any(run.is_resumable for run in plan.outdated)  # it may have accepted a plan
    response = _send(call, with_options(request, force=force, migrate=migrate), on_replay if may_replay else None)
    children = () if request.skip_current_node else plan.further
    for further in further_requests(children, partial(rescue_plan, call, migrate=migrate)):
        _send(call, with_options(further, force=False, migrate=migrate), on_replay if may_replay else None)
    refusals = [_apply_plan_if_open(call, run) for run in outdated if not run.is_resumable]
    if refusal := next(filter(None, refusals), ""):
        raise Conflict(f"{refusal} It was rescued on its own version.")
    return response


def preview_rescue(call: Call, id: WfRunId, *, force: bool = False) -> ReplayStatus:
    """Returns what a rescue with `migrate` would do, and leaves the run as it is. Raises Conflict."""
    plan = rescue_plan(call, id, force=force, migrate=True)
    if plan.refusal:
        raise Conflict(plan.refusal)
    request = with_options(planned_request(plan, skips=False), force=force, migrate=True, is_dry=True)
    _require_replays(call, request.wf_run_id)
    _put_plans(call, replayed_runs(plan, migrate=True))
    call("RescueThreadRun", request)
    status = _await_replay(call, request.wf_run_id)
    if status.state == ReplayStatus.PENDING:
        raise Conflict(f"A dry run needs a worker of the workflow, and none has answered in {MIGRATION_SECONDS} s.")
    return status


def start_rerun(call: Call, request: RerunWfRunRequest, on_replay: ReplayListener = _warn_if_pending) -> WfRun:
    """Starts a rerun, and returns it. Raises Conflict if it cannot use the latest version although it must."""
    if request.uses_latest:
        _require_replays(call, request.wf_run_id)
        own: WfSpecId = call("GetWfRun", request.wf_run_id).wf_spec_id
        latest: WfSpecId = call("GetLatestWfSpec", GetLatestWfSpecRequest(name=own.name)).id
        if latest != own:
            _put_plans(call, [OutdatedRun(wf_spec_id=own, latest=latest, is_resumable=True)])
    run: WfRun = call("RerunWfRun", request)
    if request.uses_latest and (status := _await_replay(call, run.id)).number:
        advice = f"The rerun has executed nothing. To force it: lh runs rescue {run_name(run.id)} --migrate --force"
        _require_applied(status, [advice] if any(report.needs_force for report in status.reports) else [])
        on_replay(status)
        run = call("GetWfRun", run.id)
    return run


def _put_plans(call: Call, runs: Sequence[OutdatedRun]) -> None:
    """Stores the migration plans of these runs. Raises Conflict if the steps of a run cannot be paired.

    That is not an error for a replayed run: it needs no plan, or uses the one that an operator has stored.
    """
    for old, new in _version_pairs(runs):
        try:
            put_plan(call, old, new)
        except ValueError as error:
            if any(run.wf_spec_id == old and not run.is_resumable for run in runs):
                raise Conflict(f"{error}. Name the pair with `lh runs migrate --step`, and add --rescue") from error
            _log.debug("The replay of %s has no new plan: %s", old.name, error)


def _require_replays(call: Call, id: WfRunId) -> None:
    if not fetch_history(call, id).has_replays:
        raise Conflict("A server of an earlier release could continue the run with its old code: upgrade all servers.")


def _send(call: Call, request: RescueThreadRunRequest, on_replay: ReplayListener | None) -> WfRun:
    """Sends a rescue. With a listener, it waits for any replay, and raises Conflict for a refusal."""
    earlier = None if on_replay is None else _replay_status(call, request.wf_run_id)
    run: WfRun = call("RescueThreadRun", request)
    if on_replay is not None and earlier is not None:
        status = _await_replay(call, request.wf_run_id)
        if status.number > earlier.number:
            _require_applied(status, [])
            on_replay(status)
            run = find(call, "GetWfRun", request.wf_run_id) or run
    return run


def _require_applied(status: ReplayStatus, advice: list[str]) -> None:
    if refusal := refusal_of(status):
        raise Conflict("\n".join([refusal, *lines_of(status), *advice]))


def _replay_status(call: Call, id: WfRunId) -> ReplayStatus:
    """Returns an empty status if the run has had no replay, or cannot be read."""
    with ignoring(*ABSENT_CODES):
        return fetch_history(call, id).replay
    return ReplayStatus()


def is_being_rescued(call: Call, id: WfRunId) -> bool:
    """Returns whether a run that was just seen failed waits for the replay of a rescue, or has continued since."""
    status = _replay_status(call, id)
    is_pending = bool(status.number) and status.state == ReplayStatus.PENDING and not status.is_dry
    return is_pending or call("GetWfRun", id).status not in (ERROR, EXCEPTION)


def _await_replay(call: Call, id: WfRunId) -> ReplayStatus:
    """Waits a moment for the end of the latest replay of a run."""
    began = time.monotonic()
    while (status := _replay_status(call, id)).number and status.state == ReplayStatus.PENDING:
        if time.monotonic() > began + MIGRATION_SECONDS:
            break
        time.sleep(poll_delay(began))
    return status


def staying_runs(plan: RescuePlan) -> str:
    """Says which version a rescue without `migrate` uses, although there is a newer one; nothing if there is none."""
    staying = _version_pairs(run for run in plan.outdated if not run.is_moving)
    return " ".join(
        f"The run has version {_number(old)} of {old.name}, and version {_number(new)} is the latest."
        for old, new in staying
    )


def put_plan(call: Call, old: WfSpecId, new: WfSpecId) -> None:
    """Stores the plan between two versions. Raises ValueError if a pair of steps is unclear."""
    migration = fetch_migration(call, call("GetWfSpec", old), call("GetWfSpec", new))
    call("PutWorkflowMigrationPlan", migration.request)


def put_plans_of_failed_runs(call: Call, workflow: str, status: str = "RUNNING") -> list[str]:
    """Stores the plans that a repair needs to move the failed runs of a workflow and of its children (07/E-2430).

    It also covers the runs with a further `status`: open ones may have failed handlers, and a rerun may select any.
    Returns why there is no plan for some versions that need one.
    """
    if find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=workflow)) is None:
        return []
    call("SearchWfRun", SearchWfRunRequest(wf_spec_name=workflow, limit=1))  # it brings the counts up to date
    problems = []
    names = [workflow]
    for name in names:
        latest = find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=name))
        counts = call("CountWfRuns", CountWfRunsRequest(wf_spec=name, all_days=True)).counts
        failed = (count for count in counts if any(map(count.runs.get, ("ERROR", "EXCEPTION", status))))
        for major, revision in sorted({(count.major_version, count.revision) for count in failed}):
            spec = find(call, "GetWfSpec", WfSpecId(name=name, major_version=major, revision=revision))
            if spec is None or latest is None:
                continue
            names += sorted({child.name for child in Version(spec).children()}.difference(names))
            if (
                spec.id != latest.id
                and (problem := _problem_of_plan(call, spec.id, latest.id))
                and not is_resumable(spec)
            ):
                problems.append(f"Runs of {name} {_number(spec.id)} cannot move: {problem}")
    return problems


def _problem_of_plan(call: Call, old: WfSpecId, new: WfSpecId) -> str:
    try:
        put_plan(call, old, new)
    except ValueError as error:
        return f"{error}. See --step in `lh runs migrate --help`"
    except grpc.RpcError as error:
        if error.code() not in _REFUSALS:
            raise
        return str(error.details())
    return ""


def _apply_plan(call: Call, run: OutdatedRun) -> str:
    """Applies the migration plan to a run. Returns the reason if the server refuses, and otherwise an empty text."""
    try:
        call("ApplyWorkflowMigrationPlan", plan_request(run))
    except grpc.RpcError as error:
        if error.code() not in _REFUSALS:
            raise
        return with_titles(str(error.details()))
    return ""


def _apply_plan_if_open(call: Call, run: OutdatedRun) -> str:
    """Like `_apply_plan`, but ignores the refusal for a run that has ended since its rescue."""
    refusal = _apply_plan(call, run)
    return refusal if refusal and not call("GetWfRun", run.wf_run_id).HasField("end_time") else ""


def _version_pairs(runs: Iterable[OutdatedRun]) -> list[tuple[WfSpecId, WfSpecId]]:
    return list({run.wf_spec_id.SerializeToString(): (run.wf_spec_id, run.latest) for run in runs}.values())


def _number(id: WfSpecId) -> str:
    return f"{id.major_version}.{id.revision}"


def report_version_of_rerun(call: Call, run: WfRun) -> None:
    """Warns if a rerun has not the latest version of its workflow."""
    if version := version_of_rerun(call, run.wf_spec_id):
        _log.warning("Run %s was started. %s", run_name(run.id), version)


def cancel_run(call: Call, request: CancelWfRunRequest) -> None:
    """Cancels a run, and warns if it had failed with pending `finally` blocks."""
    run: WfRun = call("CancelWfRun", request)
    if run.status == EXCEPTION and len(run.thread_runs) > 1 and not (request.force or request.cleanup):
        with ignoring(*ABSENT_CODES):
            if places := fetch_history(call, run.id).pending_cleanup:
                _log.warning("Run %s was cancelled without cleanup=True. %s", run_name(run.id), skipped_cleanup(places))


def pending_cleanup(call: Call, wf_run_id: WfRunId) -> list[str]:
    """Returns the `finally` blocks that are pending in a failed run and below it, as far as the caller may read.

    Those of a run that another one has taken over are left out, because a cancellation never executes them.
    """
    places: dict[str, None] = {}
    with ignoring(*ABSENT_CODES):
        history = fetch_history(call, wf_run_id)
        if history.HasField("taken_over_by"):
            return []
        places.update(dict.fromkeys(history.pending_cleanup))
        search = SearchWfRunRequest(
            parent_wf_run_id=wf_run_id, show_full_tree=True, status=ERROR, limit=_FAILED_CHILDREN_MAX
        )
        for child in call("SearchWfRun", search).results:
            places.update(dict.fromkeys(fetch_history(call, child).pending_cleanup))
    return list(places)


def skipped_cleanup(places: Sequence[str]) -> str:
    """Says which `finally` blocks a cancellation has skipped."""
    return f"The run had failed, so these `finally` blocks were not executed: {', '.join(places)}."
