"""Tells the operator of a repair about failed runs that it does not select, and about a newer version."""

from __future__ import annotations

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.lookup import find
from littlehorse._connection.admin.admin_pb2 import (
    CountWfRunsRequest,
    CountWfRunsResponse,
    CreateRepairRequest,
    Repair,
)
from littlehorse._connection.reads import ABSENT_CODES, if_permitted, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.refusal import OperationRefused
from littlehorse._operations.rescue.execution import preview_rescue
from littlehorse._operations.rescue.requests import replayed_runs, rescue_plan
from littlehorse._runs.replays import lines_of, refusal_of
from littlehorse._runs.story.run_data import fetch_history
from littlehorse._runs.versions import NO_FIX_IN_RERUN, counted
from littlehorse._text.run_ids import run_id_of
from littlehorse.model import ERROR, GetLatestWfSpecRequest, LHStatus, SearchWfRunRequest, WfSpec

_CAUSES_MAX = 10
"""Maximum number of listed causes, so that they fit on the screen together with the repair."""


def present_causes(connection: Connection, repair: CreateRepairRequest) -> list[str]:
    """Returns lines with the most frequent causes, each with the id that `--cause` takes; none if there is no cause."""
    if not repair.cause:
        return []
    request = CountWfRunsRequest(wf_spec=repair.wf_spec, all_days=True, by_cause=True)
    status = repair.search.status if repair.search.HasField("status") else ERROR
    reply = if_permitted(lambda: connection.call_admin(RPC.CountWfRuns, request), otherwise=CountWfRunsResponse())
    causes = sorted((it for it in reply.failures if it.status == status and it.cause), key=lambda it: -it.runs)
    lines = [
        f"{it.runs:>7} {'run ' if it.runs == 1 else 'runs'}  {it.cause_id}  {it.step}: {it.last_message}"
        for it in causes[:_CAUSES_MAX]
    ]
    if len(causes) > _CAUSES_MAX:
        lines.append(f"and {len(causes) - _CAUSES_MAX} more")
    head = f"Failed runs of {repair.wf_spec} have these causes, each with its latest error; --cause takes the id:"
    return [head, *lines] if lines else []


def other_rescues(connection: Connection, repair: CreateRepairRequest) -> list[str]:
    """Returns lines about what `--migrate` and `--force` would add to a rescue that lacks them."""
    newest = GetLatestWfSpecRequest(name=repair.wf_spec)
    spec = if_permitted(lambda: find(connection, RPC.GetLatestWfSpec, newest), otherwise=WfSpec())
    if spec is None:  # the search would be refused
        return []
    request = CountWfRunsRequest(wf_spec=repair.wf_spec, all_days=True, by_cause=not repair.force)
    reply = _present_counts(connection, request)
    lines = [
        f"{counted(cause.runs, 'run')} ended with an exception that an error has caused ({cause.cause_id}: "
        f"{cause.cause}). To rescue such runs too, add --force."
        for cause in reply.failures
        if cause.wraps_error
    ][:_CAUSES_MAX]
    failed_versions = {(count.major_version, count.revision) for count in reply.counts if count.runs.get("ERROR")}
    latest = (spec.id.major_version, spec.id.revision)
    if not repair.migrates and any(version < latest for version in failed_versions):
        lines.append(
            f"Some failed runs are older than version {spec.id.major_version}.{spec.id.revision}. To rescue them "
            "with its code, timeouts and retries, add --migrate."
        )
    return lines


def replay_of_trial(connection: Connection, repair: Repair) -> list[str]:
    """Returns what the latest version does with the run of a trial, or would do with the first run of a dry run."""
    if repair.does != "rescue" or not repair.migrates:
        return []
    with ignoring(*ABSENT_CODES):
        if repair.results:
            status = fetch_history(connection.call, run_id_of(repair.results[-1].run)).replay
            return lines_of(status) if status.began_ms >= repair.created_ms else []
        for id in map(run_id_of, repair.preview.first_runs[:1]):
            if repair.skips or not replayed_runs(rescue_plan(connection.call, id), migrate=True):
                return []
            try:
                status = preview_rescue(connection.call, id, force=repair.force)
            except OperationRefused as refusal:
                return [str(refusal)]
            return list(filter(None, [*lines_of(status), refusal_of(status)]))
    return []


def versions_of_reruns(connection: Connection, repair: CreateRepairRequest) -> list[str]:
    """Returns a line about the earlier versions that the reruns of a repair may execute, if there are any."""
    newest = GetLatestWfSpecRequest(name=repair.wf_spec)
    spec = if_permitted(lambda: find(connection, RPC.GetLatestWfSpec, newest), otherwise=None)
    if spec is None:
        return []
    status = LHStatus.Name(repair.search.status)
    latest = (spec.id.major_version, spec.id.revision)
    counts = _present_counts(connection, CountWfRunsRequest(wf_spec=repair.wf_spec, all_days=True)).counts
    earlier = {(count.major_version, count.revision) for count in counts if count.runs.get(status)} - {latest}
    if not earlier:
        return []
    numbers = ", ".join(f"{major}.{revision}" for major, revision in sorted(earlier))
    return [
        f"Some runs have version {numbers} of {repair.wf_spec}. A rerun executes the version of its original, and not "
        f"the latest version {spec.id.major_version}.{spec.id.revision}. {NO_FIX_IN_RERUN}"
    ]


def _present_counts(connection: Connection, request: CountWfRunsRequest) -> CountWfRunsResponse:
    search = SearchWfRunRequest(wf_spec_name=request.wf_spec, limit=1)
    if_permitted(lambda: connection.call(RPC.SearchWfRun, search), otherwise=None)  # flushes, so counts are current
    return if_permitted(lambda: connection.call_admin(RPC.CountWfRuns, request), otherwise=CountWfRunsResponse())
