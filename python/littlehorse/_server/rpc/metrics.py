"""Implements GetMetricWindow, ListWfMetrics, ListTaskMetrics, ListQuotaUsageMetrics, SearchWfMetricWindow.

See 07/M-9 to M-15. SumTaskMetrics is for pages that show all tasks, and no RPC of the contract.
"""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import SumTaskMetricsResponse
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import invalid, not_found
from littlehorse._server.search.metric_windows import MINUTE_MS, MetricSubject, task_sums, windows
from littlehorse._server.search.paging import limit_of, start_of
from littlehorse._server.search.run_index import requested_times, time_range
from littlehorse._server.services import Services
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.model import (
    QUOTA_USAGE_METRIC,
    TASK_METRIC,
    WORKFLOW_METRIC,
    ListQuotaUsageMetricsRequest,
    ListTaskMetricsRequest,
    ListWfMetricsRequest,
    MetricsList,
    MetricWindow,
    MetricWindowId,
    MetricWindowIdList,
    QuotaId,
    SearchWfMetricWindowRequest,
)
from littlehorse.shard.scan import Position, TimeRange, encode_position

# 07/M-10: the default range of a list.
DEFAULT_RANGE_MS = 60 * MINUTE_MS

ListRequest = ListWfMetricsRequest | ListTaskMetricsRequest | ListQuotaUsageMetricsRequest


def get_window(services: Services, call: Call, request: MetricWindowId) -> MetricWindow:
    """Returns the window of exactly this minute; NOT_FOUND without events in it, or if the id names nothing
    (07/M-9)."""
    subject = _subject(call, request)
    start_ms = time_range(request.window_start, None).earliest_ms
    if subject is None or start_ms % MINUTE_MS:
        raise not_found("Couldn't find specified MetricWindow.")
    found = windows(services, call.tenant, subject, start_ms, start_ms)
    if not found:
        raise not_found("Couldn't find specified MetricWindow: the server counted nothing in that minute.")
    return found[0]


def _subject(call: Call, id: MetricWindowId) -> MetricSubject | None:
    match id.WhichOneof("id"):
        case "wf_spec_id":
            return MetricSubject(
                WORKFLOW_METRIC, id.wf_spec_id.name, (id.wf_spec_id.major_version, id.wf_spec_id.revision)
            )
        case "task_def_id":
            return MetricSubject(TASK_METRIC, id.task_def_id.name)
        case "quota_id":
            return _quota(call, id.quota_id)
        case None if id.HasField("metric_type") and id.metric_type in (WORKFLOW_METRIC, TASK_METRIC):
            return MetricSubject(id.metric_type)
    return None


def list_workflows(services: Services, call: Call, request: ListWfMetricsRequest) -> MetricsList:
    """Returns the windows of one WfSpec version, or of all workflows together if none is named (07/M-10)."""
    spec = request.wf_spec
    subject = MetricSubject(WORKFLOW_METRIC, spec.name, (spec.major_version, spec.revision) if spec.name else ())
    return _list_windows(services, call, subject, request)


def list_tasks(services: Services, call: Call, request: ListTaskMetricsRequest) -> MetricsList:
    """Returns the windows of one TaskDef, or of all tasks together if none is named (07/M-11)."""
    return _list_windows(services, call, MetricSubject(TASK_METRIC, request.task_def.name), request)


def sum_tasks(services: Services, call: Call, request: ListTaskMetricsRequest) -> SumTaskMetricsResponse:
    """Returns the sum of the windows of ListTaskMetrics for each TaskDef, or for the one that is named.

    TaskDefs without events are missing.
    """
    times = _times(services, request)
    names = [request.task_def.name]
    if not request.task_def.name:
        names = [stored.name for stored in services.definitions.all(Kind.TASK_DEF, call.tenant)]
    sums = task_sums(services, call.tenant, names, times.earliest_ms, times.latest_ms)
    return SumTaskMetricsResponse(sums={name: sum.task for name, sum in sums.items() if sum.HasField("task")})


def list_quotas(services: Services, call: Call, request: ListQuotaUsageMetricsRequest) -> MetricsList:
    """Returns how many calls were counted and delayed under one quota (07/M-15, Q-11)."""
    return _list_windows(services, call, _quota(call, request.quota_id), request)


def _quota(call: Call, id: QuotaId) -> MetricSubject:
    """Returns the subject of a quota. Quotas belong to no tenant, but their metrics do (08/T-10)."""
    if not id.tenant.id:
        raise invalid("quotaId is required, with its tenant.")
    if id.tenant.id != call.tenant:
        raise invalid(f"The Quota belongs to Tenant '{id.tenant.id}', but this call is for '{call.tenant}'.")
    return MetricSubject(QUOTA_USAGE_METRIC, id.principal.id)


def _list_windows(services: Services, call: Call, subject: MetricSubject, request: ListRequest) -> MetricsList:
    """Returns all windows of the range: the response has no bookmark (07/M-12)."""
    times = _times(services, request)
    return MetricsList(windows=windows(services, call.tenant, subject, times.earliest_ms, times.latest_ms))


def _times(services: Services, request: ListRequest) -> TimeRange:
    """Returns the range of the request, by default the last hour."""
    now_ms = services.clock_ms()
    return time_range(
        request.window_start if request.HasField("window_start") else from_milliseconds(now_ms - DEFAULT_RANGE_MS),
        request.window_end if request.HasField("window_end") else from_milliseconds(now_ms),
    )


def search_workflows(services: Services, call: Call, request: SearchWfMetricWindowRequest) -> MetricWindowIdList:
    """Returns the ids of windows of all versions of a WfSpec, by time; or those of the latest minute only (07/M-13)."""
    if not request.wf_spec_name.strip():
        raise invalid("wfSpecName is required")
    limit, start = limit_of(request), start_of(request)
    times = time_range(None, None) if request.latest_only else requested_times(request)
    subject = MetricSubject(WORKFLOW_METRIC, request.wf_spec_name)
    ids = [window.id for window in windows(services, call.tenant, subject, times.earliest_ms, times.latest_ms)]
    if request.latest_only and ids:
        ids = [id for id in ids if id.window_start == ids[-1].window_start]
    entries = [(_position(id), id) for id in ids]
    entries = [(position, id) for position, id in entries if start is None or position >= start]
    for _, id in entries:
        id.ClearField("tenant_id")
    bookmark = encode_position(entries[limit][0]) if len(entries) > limit else None
    return MetricWindowIdList(results=[id for _, id in entries[:limit]], bookmark=bookmark)


def _position(id: MetricWindowId) -> Position:
    version = f"{id.wf_spec_id.major_version:010}/{id.wf_spec_id.revision:010}"
    return Position(id.window_start.ToMilliseconds(), version.encode())
