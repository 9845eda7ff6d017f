"""Tests SearchExternalEvent, SearchWorkflowEvent, SearchNodeRun and SearchScheduledWfRun."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.run_index import Index
from littlehorse.model import (
    COMPLETED,
    RUNNING,
    ExternalEventDef,
    ExternalEventDefId,
    ExternalEventId,
    ExternalEventIdList,
    NodeRun,
    NodeRunId,
    NodeRunIdList,
    PutExternalEventDefRequest,
    PutWorkflowEventDefRequest,
    ScheduledWfRunId,
    ScheduledWfRunIdList,
    SearchExternalEventRequest,
    SearchNodeRunRequest,
    SearchScheduledWfRunRequest,
    SearchWorkflowEventRequest,
    WfRunId,
    WorkflowEventDef,
    WorkflowEventDefId,
    WorkflowEventId,
    WorkflowEventIdList,
)
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import TENANT, FakeServer

PAID = ExternalEventDefId(name="paid")
DONE = WorkflowEventDefId(name="done")


def moment(time_ms: int) -> Timestamp:
    """Returns a timestamp."""
    timestamp = Timestamp()
    timestamp.FromMilliseconds(time_ms)
    return timestamp


def test_external_events_by_claim_and_time(server: FakeServer) -> None:
    """05/E-74, E-76; 07/O-4: `false` is a filter, unset is none; bounds are inclusive; oldest first over all shards."""
    server.call("PutExternalEventDef", PutExternalEventDefRequest(name="paid"), ExternalEventDef)
    for shard, guid, claimed, time_ms in [(0, "c", "true", 1), (1, "b", "false", 2), (2, "a", "true", 3)]:
        found = ExternalEventId(guid=guid)
        server.index(shard, Index.EXTERNAL_EVENT, ["paid", claimed], time_ms, found, f"run/{guid}")

    def search(request: SearchExternalEventRequest) -> list[str]:
        request.external_event_def_id.CopyFrom(PAID)
        return [event.guid for event in server.call("SearchExternalEvent", request, ExternalEventIdList).results]

    assert search(SearchExternalEventRequest()) == ["c", "b", "a"]
    assert search(SearchExternalEventRequest(is_claimed=True)) == ["c", "a"]
    assert search(SearchExternalEventRequest(is_claimed=False)) == ["b"]
    assert search(SearchExternalEventRequest(earliest_start=moment(2), latest_start=moment(2))) == ["b"]
    request = SearchExternalEventRequest(external_event_def_id=PAID, limit=2)
    page = server.call("SearchExternalEvent", request, ExternalEventIdList)
    assert search(SearchExternalEventRequest(bookmark=page.bookmark)) == ["a"]


def test_workflow_events(server: FakeServer) -> None:
    """05/E-76; 07/O-6."""
    server.call("PutWorkflowEventDef", PutWorkflowEventDefRequest(name="done"), WorkflowEventDef)
    for number in range(3):
        found = WorkflowEventId(number=number)
        server.index(number, Index.WORKFLOW_EVENT, ["done"], number, found, f"run/{number}")
    request = SearchWorkflowEventRequest(workflow_event_def_id=DONE, latest_start=moment(1))
    found_ids = server.call("SearchWorkflowEvent", request, WorkflowEventIdList)
    assert [event.number for event in found_ids.results] == [0, 1]


@pytest.mark.parametrize(
    ("rpc", "request_", "text"),
    [
        ("SearchExternalEvent", SearchExternalEventRequest(), "Missing required argument"),
        ("SearchWorkflowEvent", SearchWorkflowEventRequest(), "Missing required argument"),
        ("SearchExternalEvent", SearchExternalEventRequest(external_event_def_id=PAID), "does not exist"),
        ("SearchWorkflowEvent", SearchWorkflowEventRequest(workflow_event_def_id=DONE), "does not exist"),
    ],
)
def test_the_definition_must_be_named_and_exist(server: FakeServer, rpc: str, request_: Message, text: str) -> None:
    """05/E-73; 07/O-4, O-6."""
    with pytest.raises(RpcError, match=text) as error:
        server.call(rpc, request_, ExternalEventIdList)
    assert error.value.code == Code.INVALID_ARGUMENT


def test_node_runs_that_wait_for_an_event(server: FakeServer) -> None:
    """05/E-77; 07/O-2: in exactly that status."""
    for position, status in enumerate([RUNNING, COMPLETED, RUNNING]):
        found = NodeRunId(position=position)
        components = ["paid", str(status)]
        server.index(position, Index.EXTERNAL_EVENT_NODE, components, position, found, f"run/0/{position}")
    request = SearchNodeRunRequest(status=RUNNING, external_event_def=PAID)
    assert [found.position for found in server.call("SearchNodeRun", request, NodeRunIdList).results] == [0, 2]
    request = SearchNodeRunRequest(status=RUNNING, external_event_def=PAID, earliest_start=moment(1))
    assert [found.position for found in server.call("SearchNodeRun", request, NodeRunIdList).results] == [2]


def add_node_runs(server: FakeServer, name: str, start_ms: int, arrivals: dict[int, int]) -> None:
    """Stores a run with NodeRuns that have these arrival times and statuses."""
    wf_run_id = WfRunId(id=name)
    shard = server.shard_of(wf_run_id)
    record = RunRecord()
    for arrival_ms, status in arrivals.items():
        node_run = record.nodes.add().node_run
        node_run.CopyFrom(NodeRun(id=NodeRunId(wf_run_id=wf_run_id, position=arrival_ms), status=status))
        node_run.arrival_time.FromMilliseconds(arrival_ms)
    key = server.keys.run_key(TENANT, wf_run_id.SerializeToString())
    server.stores[shard].entries[key] = FORMAT + record.SerializeToString()
    status = RUNNING if RUNNING in arrivals.values() else COMPLETED
    server.index(shard, Index.WF_RUN, ["spec", str(status)], start_ms, wf_run_id, name)


def test_node_runs_of_any_kind(server: FakeServer) -> None:
    """07/O-2, S-3: without a definition, NodeRuns of all types over all shards, oldest first, page by page."""
    add_node_runs(server, "a", 0, {3: RUNNING, 1: RUNNING})
    add_node_runs(server, "b", 2, {2: RUNNING, 4: COMPLETED})

    def search(**fields: Any) -> tuple[list[int], bytes]:
        page = server.call("SearchNodeRun", SearchNodeRunRequest(status=RUNNING, **fields), NodeRunIdList)
        return [found.position for found in page.results], page.bookmark

    assert search() == ([1, 2, 3], b"")
    assert search(earliest_start=moment(2), latest_start=moment(2)) == ([2], b"")
    first, bookmark = search(limit=2)
    assert first == [1, 2]
    assert search(limit=2, bookmark=bookmark) == ([3], b"")
    with pytest.raises(RpcError) as error:
        search(bookmark=b"nonsense")
    assert error.value.code == Code.INVALID_ARGUMENT


def test_a_search_for_running_node_runs_skips_completed_runs(server: FakeServer) -> None:
    """Most stored runs are completed, and none of them has a NodeRun that runs."""
    for number in range(500):
        add_node_runs(server, f"run{number}", number, {number: COMPLETED})
    add_node_runs(server, "last", 500, {501: RUNNING})
    for store in server.stores:
        store.reads.clear()
    page = server.call("SearchNodeRun", SearchNodeRunRequest(status=RUNNING), NodeRunIdList)
    assert [found.wf_run_id.id for found in page.results] == ["last"]
    assert sum(len(store.reads) for store in server.stores) < 50


def test_a_page_of_node_runs_reads_few_runs(server: FakeServer) -> None:
    """The runs that started after the last result of the page are not read."""
    for number in range(500):
        add_node_runs(server, f"run{number}", number * 10, {number * 10 + 1: COMPLETED, number * 10 + 25: COMPLETED})
    for store in server.stores:
        store.reads.clear()
    page = server.call("SearchNodeRun", SearchNodeRunRequest(status=COMPLETED, limit=20), NodeRunIdList)
    arrivals = sorted(number * 10 + after for number in range(500) for after in (1, 25))
    assert [found.position for found in page.results] == arrivals[:20]
    runs = server.keys.trees_prefix(TENANT)
    assert sum(key.startswith(runs) for store in server.stores for key in store.reads) < 20


def test_schedules_have_no_pages(server: FakeServer) -> None:
    """07/SC-11: all schedules for a version, oldest first over all shards."""
    for number in range(120):
        name = ["nightly", "other"][number % 2]
        server.index(number % 3, Index.SCHEDULED_WF_RUN, [name], number, ScheduledWfRunId(id=str(number)), str(number))
    reply = server.call(
        "SearchScheduledWfRun", SearchScheduledWfRunRequest(wf_spec_name="nightly"), ScheduledWfRunIdList
    )
    assert [found.id for found in reply.results] == [str(number) for number in range(0, 120, 2)]
