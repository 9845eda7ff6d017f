"""Stores migration plans, and applies them to runs."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    CountWfRunsRequest,
    OutdatedRun,
)
from littlehorse._connection.admin.signed_forms_pb2 import MigrationOptions
from littlehorse._connection.reads import Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._operations.migrate.names import plan_request
from littlehorse._operations.migrate.planning import Migration, fetch_migration
from littlehorse._operations.refusal import REFUSAL_CODES, OperationRefused
from littlehorse._runs.fallback.names import with_titles
from littlehorse._runs.versions import Version
from littlehorse.model import (
    ApplyWorkflowMigrationPlanRequest,
    GetLatestWfSpecRequest,
    SearchWfRunRequest,
    WfRun,
    WfRunId,
    WfSpecId,
    WorkflowMigrationPlan,
    WorkflowMigrationPlanId,
)

_log = logging.getLogger("littlehorse.client")


def store(call: Call, migration: Migration) -> WorkflowMigrationPlan:
    """Stores a plan, so that runs and repairs can name it."""
    stored: WorkflowMigrationPlan = call(RPC.PutWorkflowMigrationPlan, migration.request)
    return stored


def execute(call: Call, id: WfRunId, migration: Migration, override_signatures: bool = False) -> WfRun:
    """Stores a plan and applies it to a run. Returns the run, which may move only later."""
    store(call, migration)
    plan = WorkflowMigrationPlanId(name=migration.request.name)
    return _send(call, ApplyWorkflowMigrationPlanRequest(id=plan, wfRun_id=id), override_signatures)


def _send(call: Call, request: ApplyWorkflowMigrationPlanRequest, override_signatures: bool) -> WfRun:
    request.MergeFromString(MigrationOptions(overrides_signatures=override_signatures).SerializeToString())
    run: WfRun = call(RPC.ApplyWorkflowMigrationPlan, request)
    return run


def put_plans(call: Call, runs: Sequence[OutdatedRun]) -> None:
    """Stores the migration plans of these runs. Raises OperationRefused if the steps of a run cannot be paired.

    That is not an error for a replayed run: it needs no plan, or uses the one that an operator has stored.
    """
    for old, new in version_pairs(runs):
        try:
            put_plan(call, old, new)
        except ValueError as error:
            if any(run.wf_spec_id == old and not run.is_resumable for run in runs):
                raise OperationRefused(
                    f"{error}. Name the pair with `lh runs migrate --step`, and add --rescue"
                ) from error
            _log.debug("The replay of %s has no new plan: %s", old.name, error)


def put_plan(call: Call, old: WfSpecId, new: WfSpecId) -> None:
    """Stores the plan between two versions. Raises ValueError if a pair of steps is unclear."""
    store(call, fetch_migration(call, call(RPC.GetWfSpec, old), call(RPC.GetWfSpec, new)))


def put_plans_of_failed_runs(call: Call, workflow: str, status: str = "RUNNING") -> list[str]:
    """Stores the plans that a repair needs to move the failed runs of a workflow and of its children (07/E-2430).

    It also covers the runs with a further `status`: open ones may have failed handlers, and a rerun may select any.
    Returns why there is no plan for some versions that need one.
    """
    if find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow)) is None:
        return []
    call(RPC.SearchWfRun, SearchWfRunRequest(wf_spec_name=workflow, limit=1))  # it brings the counts up to date
    problems = []
    names = [workflow]
    for name in names:
        latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
        counts = call(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=name, all_days=True)).counts
        failed = (count for count in counts if any(map(count.runs.get, ("ERROR", "EXCEPTION", status))))
        for major, revision in sorted({(count.major_version, count.revision) for count in failed}):
            spec = find(call, RPC.GetWfSpec, WfSpecId(name=name, major_version=major, revision=revision))
            if spec is None or latest is None:
                continue
            names += sorted({child.name for child in Version(spec).children()}.difference(names))
            if (
                spec.id != latest.id
                and (problem := _problem_of_plan(call, spec.id, latest.id))
                and not is_resumable(spec)
            ):
                problems.append(f"Runs of {name} {version_number(spec.id)} cannot move: {problem}")
    return problems


def _problem_of_plan(call: Call, old: WfSpecId, new: WfSpecId) -> str:
    try:
        put_plan(call, old, new)
    except ValueError as error:
        return f"{error}. See --step in `lh runs migrate --help`"
    except grpc.RpcError as error:
        if error.code() not in REFUSAL_CODES:
            raise
        return str(error.details())
    return ""


def _apply_plan(call: Call, run: OutdatedRun, override_signatures: bool) -> str:
    """Applies the migration plan to a run. Returns the reason if the server refuses, and otherwise an empty text."""
    try:
        _send(call, plan_request(run), override_signatures)
    except grpc.RpcError as error:
        if error.code() not in REFUSAL_CODES:
            raise
        return with_titles(str(error.details()))
    return ""


def apply_if_open(call: Call, run: OutdatedRun, override_signatures: bool = False) -> str:
    """Like `_apply_plan`, but ignores the refusal for a run that has ended since its rescue."""
    refusal = _apply_plan(call, run, override_signatures)
    return refusal if refusal and not call(RPC.GetWfRun, run.wf_run_id).HasField("end_time") else ""


def version_pairs(runs: Iterable[OutdatedRun]) -> list[tuple[WfSpecId, WfSpecId]]:
    """Returns each version of these runs once, with the latest version of its workflow."""
    return list({run.wf_spec_id.SerializeToString(): (run.wf_spec_id, run.latest) for run in runs}.values())


def version_number(id: WfSpecId) -> str:
    """Returns the number of a version, such as 0.2."""
    return f"{id.major_version}.{id.revision}"
