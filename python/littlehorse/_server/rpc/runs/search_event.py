"""Implements SearchCorrelatedEvent, SearchExternalEvent, SearchWorkflowEvent and SearchNodeRun (07/O-2, O-4, O-6)."""

from __future__ import annotations

import heapq
import math

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import invalid
from littlehorse._server.search.paging import limit_of, start_of
from littlehorse._server.search.run_index import Index, SearchPage, open_index, page_of, requested_times
from littlehorse._server.services import Services
from littlehorse.model import (
    CorrelatedEventId,
    CorrelatedEventIdList,
    ExternalEventId,
    ExternalEventIdList,
    LHStatus,
    NodeRunId,
    NodeRunIdList,
    SearchCorrelatedEventRequest,
    SearchExternalEventRequest,
    SearchNodeRunRequest,
    SearchWorkflowEventRequest,
    WorkflowEventId,
    WorkflowEventIdList,
)
from littlehorse.shard.scan import PAGE_BYTES_MAX, Position, encode_position, result_bytes

# Index component for whether an ExternalEvent was claimed.
CLAIMED = {True: "true", False: "false"}


def external_events(services: Services, call: Call, request: SearchExternalEventRequest) -> ExternalEventIdList:
    """Returns the ids of the ExternalEvents of a definition, by creation time, then id (05/E-74, E-76; 07/O-4)."""
    name = request.external_event_def_id.name
    _require(services, call, Kind.EXTERNAL_EVENT_DEF, name, "ExternalEventDef", "external_event_def_id")
    states = [request.is_claimed] if request.HasField("is_claimed") else [True, False]
    page = _search(
        services, call, request, Index.EXTERNAL_EVENT, [(name, CLAIMED[is_claimed]) for is_claimed in states]
    )
    results = [ExternalEventId.FromString(entry.id) for entry in page.entries]
    return ExternalEventIdList(results=results, bookmark=page.bookmark)


def correlated_events(services: Services, call: Call, request: SearchCorrelatedEventRequest) -> CorrelatedEventIdList:
    """Returns the ids of the CorrelatedEvents of a definition, by creation time, then key (05/E-75, E-76; 07/O-5).

    The definition need not exist.
    """
    name = request.external_event_def_id.name
    if not name.strip():
        raise invalid("Missing required argument external_event_def_id.")
    states = [request.has_external_events] if request.HasField("has_external_events") else [True, False]
    page = _search(services, call, request, Index.CORRELATED_EVENT, [(name, CLAIMED[has_any]) for has_any in states])
    results = [CorrelatedEventId.FromString(entry.id) for entry in page.entries]
    return CorrelatedEventIdList(results=results, bookmark=page.bookmark)


def workflow_events(services: Services, call: Call, request: SearchWorkflowEventRequest) -> WorkflowEventIdList:
    """Returns the ids of the WorkflowEvents of a definition, by creation time, then id (05/E-76; 07/O-6)."""
    name = request.workflow_event_def_id.name
    _require(services, call, Kind.WORKFLOW_EVENT_DEF, name, "WorkflowEventDef", "workflow_event_def_id")
    page = _search(services, call, request, Index.WORKFLOW_EVENT, [(name,)])
    results = [WorkflowEventId.FromString(entry.id) for entry in page.entries]
    return WorkflowEventIdList(results=results, bookmark=page.bookmark)


def node_runs(services: Services, call: Call, request: SearchNodeRunRequest) -> NodeRunIdList:
    """Returns the ids of EXTERNAL_EVENT NodeRuns of a definition in a status, by arrival time, then id (05/E-77;
    07/O-2).

    Without a definition it returns all NodeRuns in that status. They have no index, so many runs are read if few match.
    """
    name = request.external_event_def.name
    if not name:
        return _node_runs_by_status(services, call, request)
    page = _search(services, call, request, Index.EXTERNAL_EVENT_NODE, [(name, str(request.status))])
    results = [NodeRunId.FromString(entry.id) for entry in page.entries]
    return NodeRunIdList(results=results, bookmark=page.bookmark)


def _node_runs_by_status(services: Services, call: Call, request: SearchNodeRunRequest) -> NodeRunIdList:
    """Reads runs in the order of their start, until all later NodeRuns follow the page."""
    limit, start, times = limit_of(request), start_of(request), requested_times(request)
    # A heap of the NodeRuns that have been read, but not added to the page yet.
    following: list[tuple[Position, bytes]] = []
    response = NodeRunIdList()
    page_bytes = 0

    def fill(before_ms: float) -> bool:
        """Adds the NodeRuns that began before this time. Returns whether the page is full."""
        nonlocal page_bytes
        while following and following[0][0].time_ms < before_ms:
            position, id = following[0]
            page_bytes += result_bytes(len(id))
            if len(response.results) == limit or page_bytes > PAGE_BYTES_MAX:
                response.bookmark = encode_position(position)
                return True
            heapq.heappop(following)
            response.results.append(NodeRunId.FromString(id))
        return False

    # A search for active NodeRuns skips completed runs, which have none and are most of the stored runs.
    is_active = request.status in (LHStatus.STARTING, LHStatus.RUNNING, LHStatus.HALTING)
    with open_index(services, call.tenant) as index:
        for shard, run_ms, wf_run_id in index.runs_by_start(times.latest_ms, with_completed=not is_active):
            if fill(run_ms):
                return response
            for found, id in index.node_runs(shard, wf_run_id, request.status):
                # If the clock was set back, a NodeRun may seem to be older than its run.
                position = Position(max(found.time_ms, run_ms), found.id)
                if times.earliest_ms <= position.time_ms <= times.latest_ms and (start is None or position >= start):
                    heapq.heappush(following, (position, id))
    fill(math.inf)
    return response


def _require(services: Services, call: Call, kind: Kind, name: str, type_name: str, field: str) -> None:
    """Raises INVALID_ARGUMENT unless the definition is named and exists (05 section 8)."""
    if not name.strip():
        raise invalid(f"Missing required argument {field}.")
    if services.definitions.get(kind, call.tenant, name) is None:
        raise invalid(f"{type_name} '{name}' does not exist.")


Request = SearchCorrelatedEventRequest | SearchExternalEventRequest | SearchWorkflowEventRequest | SearchNodeRunRequest


def _search(
    services: Services, call: Call, request: Request, kind: Index, components: list[tuple[str, ...]]
) -> SearchPage:
    """Returns the requested page of index entries with these components."""
    limit, start, times = limit_of(request), start_of(request), requested_times(request)
    with open_index(services, call.tenant) as index:
        prefixes = [index.prefix(kind, *of_prefix) for of_prefix in components]
        return page_of(index.entries(prefixes, times, start), limit, lambda _found, _entry: True)
