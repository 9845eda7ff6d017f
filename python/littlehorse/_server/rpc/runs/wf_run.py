"""Implements CountWfRuns, ListWfRuns and ListOldestWfRuns for pages that show many runs.

They are administrative RPCs. Responses are as of about a second ago, and cause no work for the shards, however many
pages are open.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from littlehorse._connection.admin.admin_pb2 import (
    CountWfRunsRequest,
    CountWfRunsResponse,
    FailureCount,
    ListFailedHandlersRequest,
    ListFailedHandlersResponse,
    ListWfRunsResponse,
    ThreadPositionCount,
    WfRunCount,
)
from littlehorse._server.data_services import Call
from littlehorse._server.engine_values import StartKey
from littlehorse._server.errors import missing_permission
from littlehorse._server.permissions import sees_only_interfaces
from littlehorse._server.rpc.on_call import with_own_workflows
from littlehorse._server.search.acknowledgements import Acknowledgement, covered_causes
from littlehorse._server.search.failed_handlers import find_failed_handlers
from littlehorse._server.search.failure_counts import Cause, CauseCount, FailureTotals, ThreadPosition
from littlehorse._server.search.run_counts import counts_of
from littlehorse._server.search.wf_run_rows import list_runs
from littlehorse._server.services import Services
from littlehorse.model import LHStatus, SearchWfRunRequest

DAY_MS = 24 * 60 * 60 * 1000


@dataclass(slots=True)
class _RunTotal:
    """Runs by the name of their status, their NodeRuns, and ThreadRuns by thread, node and status."""

    runs: Counter[str] = field(default_factory=Counter)
    node_runs: int = 0
    standing: Counter[ThreadPosition] = field(default_factory=Counter)


def count(services: Services, call: Call, request: CountWfRunsRequest) -> CountWfRunsResponse:
    """Counts the WfRuns of `wf_spec` (all, if empty), by version, day of their start, status and step.

    With `all_days` all days are added up, and `day_ms` is the first one included. With `by_cause` runs that failed on
    these days are also counted by step and cause, and an exception that was raised again stands at the step that it
    came from.
    """
    if request.by_cause and sees_only_interfaces(call) and call.profile.on_call_applications:
        call = with_own_workflows(services, call)  # the frontend has admitted the caller as a deployer
    if request.by_cause and sees_only_interfaces(call):
        text = "Missing permissions: READ over ACL_WORKFLOW is needed for the causes of failures"
        raise missing_permission(text, "ACL_WORKFLOW", "READ")
    first_day = request.earliest_ms // DAY_MS
    sums: dict[StartKey, _RunTotal] = {}
    for found in counts_of(services, call.tenant, request.wf_spec or None, with_deleted=request.with_deleted):
        if found.day < first_day or not call.may_see(found.wf_spec):
            continue
        day = first_day if request.all_days else found.day
        key = StartKey(found.wf_spec, found.major_version, found.revision, day)
        total = sums.setdefault(key, _RunTotal())
        total.runs.update({LHStatus.Name(status): runs for status, runs in found.counts.runs.items()})
        total.node_runs += found.counts.node_runs
        for position in found.counts.thread_positions:
            place = ThreadPosition(position.thread_spec_name, position.node_name, position.status)
            total.standing[place] += position.count
    response = CountWfRunsResponse()
    if request.by_cause:
        failures = services.failure_counts.by_cause(
            services,
            call.tenant,
            request.wf_spec or None,
            first_day,
            only_late=request.only_late,
            workflows=call.own_workflows,
        )
        covered = covered_causes(services, call.tenant, failures.causes)
        for cause, count in failures.causes.items():
            response.failures.append(_to_failure(cause, count, covered.get(cause)))
        response.failures_left_out = failures.left_out
        if failures.taken_over:
            response.taken_over = failures.taken_over
        response.late_failures.extend(_late_counts(failures))
        for started, corrections in failures.corrections:
            # The counts were read earlier, and may lack the run.
            if counted := sums.get(started._replace(day=first_day) if request.all_days else started):
                counted.standing += corrections
    response.counts.extend(_to_count(key, sums[key]) for key in sorted(sums))
    return response


def _late_counts(failures: FailureTotals) -> list[WfRunCount]:
    """Counts the failed WfRuns that started before the first day."""
    sums: dict[StartKey, _RunTotal] = {}
    for key, status, runs, positions in failures.late:
        total = sums.setdefault(key, _RunTotal())
        total.runs[LHStatus.Name(status)] += runs
        total.standing.update(positions)
    return [_to_count(key, sums[key]) for key in sorted(sums)]


def _to_failure(cause: Cause, counted: CauseCount, acknowledgement: Acknowledgement | None) -> FailureCount:
    failure = FailureCount(
        wf_spec=cause.wf_spec,
        status=cause.status,
        step=cause.step,
        failure_name=cause.failure_name,
        cause=cause.cause,
        cause_id=cause.id,
        original_cause_id=counted.last.original_cause_id or None,
        runs=counted.runs,
        first_ms=counted.first_ms,
        last_ms=counted.last.ended_ms,
        last_run=counted.last.run,
        last_message=counted.last.message,
        acknowledged_ms=None if acknowledgement is None else acknowledgement.at_ms,
        acknowledged_by=None if acknowledgement is None else acknowledgement.principal,
    )
    if counted.last.wraps_error:
        failure.wraps_error = True
    return failure


def rows(services: Services, call: Call, request: SearchWfRunRequest) -> ListWfRunsResponse:
    """Returns the WfRuns that match a SearchWfRunRequest, the latest start first, with the content of a list's row.

    A page may have few rows although there is a next one, because it also ends after a number of examined runs.
    """
    return list_runs(services, call, request, newest_first=True)


def oldest_rows(services: Services, call: Call, request: SearchWfRunRequest) -> ListWfRunsResponse:
    """Returns the same as `rows`, the oldest start first."""
    return list_runs(services, call, request, newest_first=False)


def _to_count(key: StartKey, total: _RunTotal) -> WfRunCount:
    return WfRunCount(
        wf_spec=key.wf_spec,
        major_version=key.major_version,
        revision=key.revision,
        day_ms=key.day * DAY_MS,
        runs=total.runs,
        node_runs=total.node_runs,
        standing=[
            ThreadPositionCount(thread=thread, node=node, status=status, threads=threads)
            for (thread, node, status), threads in sorted(total.standing.items())
        ],
    )


def failed_handlers(services: Services, call: Call, request: ListFailedHandlersRequest) -> ListFailedHandlersResponse:
    """Handles ListFailedHandlers (03/E-2323)."""
    return find_failed_handlers(services, call.tenant, request.earliest_ms, is_exact=True, workflows=call.own_workflows)
