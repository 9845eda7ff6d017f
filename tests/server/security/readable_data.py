"""Reads everything that a client can read about the runs of a tenant, as text."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import grpc
from google.protobuf.message import Message

from littlehorse import model
from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import AdminClient, is_admin_rpc
from littlehorse.model import LittleHorseStub, WfRunId

Call = Callable[[str, Message], Any]


def caller_on(channel: grpc.Channel) -> Call:
    """Returns a function that calls any RPC."""
    stub, admin_client = LittleHorseStub(channel), AdminClient(channel)

    def call(rpc: str, request: Message) -> Any:
        return admin_client.call(rpc, request, 30) if is_admin_rpc(rpc) else getattr(stub, rpc)(request, timeout=30)

    return call


def readable_data(call: Call, *other_ids: WfRunId) -> dict[str, str]:
    """Returns the responses by RPC. `other_ids` have events, but no run."""
    texts: dict[str, str] = {}

    def read(rpc: str, request: Message) -> Any:
        response = call(rpc, request)
        texts[rpc] = texts.get(rpc, "") + str(response)
        return response

    for name in {id.name for id in read("SearchWfSpec", model.SearchWfSpecRequest(limit=100)).results}:
        search = model.SearchWfRunRequest(wf_spec_name=name, limit=1000)
        for id in read("SearchWfRun", search).results:
            _read_run(read, id)
        read("ListWfRuns", search)  # after the search, which flushes the stores from which a list is read
        for id in read("SearchScheduledWfRun", model.SearchScheduledWfRunRequest(wf_spec_name=name)).results:
            read("GetScheduledWfRun", id)
            read("GetSchedule", id)
    for id in other_ids:
        read("ListExternalEvents", model.ListExternalEventsRequest(wf_run_id=id))
    for definition in read("SearchExternalEventDef", model.SearchExternalEventDefRequest()).results:
        search_events = model.SearchCorrelatedEventRequest(external_event_def_id=definition)
        for id in read("SearchCorrelatedEvent", search_events).results:
            read("GetCorrelatedEvent", id)
            read("ListKeyEvents", id)
    for limit in read("ListLimits", admin.ListLimitsRequest()).limits:
        read("ListLimitUse", admin.ListLimitUseRequest(limit=limit.name))
    read("CountWfRuns", admin.CountWfRunsRequest(by_cause=True))
    read("ListSchedules", admin.ListSchedulesRequest())
    read("ListRepairs", admin.ListRepairsRequest())
    read("ListSavedViews", admin.ListSavedViewsRequest())
    read("ListNotificationChannels", admin.ListNotificationChannelsRequest())
    changes = read("ReadChanges", admin.ReadChangesRequest(position="oldest"))
    while changes.has_more:
        changes = read("ReadChanges", admin.ReadChangesRequest(position=changes.position))
    return texts


def _read_run(read: Call, id: WfRunId) -> None:
    run = read("GetWfRun", id)
    read("GetWfRunHistory", id)
    for number in set(range(run.greatest_threadrun_number + 1)) - {thread.number for thread in run.thread_runs}:
        read("GetInactiveThreadRun", model.InactiveThreadRunId(wf_run_id=id, thread_run_number=number))
    for node in _all(read, "ListNodeRuns", model.ListNodeRunsRequest(wf_run_id=id)):
        if node.id.thread_run_number == 0 and 0 < node.id.position < 20:
            read("GetWfRunMoment", node.id)
    for task in _all(read, "ListTaskRuns", model.ListTaskRunsRequest(wf_run_id=id)):
        read("GetTaskRun", task.id)
        for number in range(task.total_checkpoints):
            read("GetCheckpoint", model.CheckpointId(task_run=task.id, checkpoint_number=number))
    for event in _all(read, "ListExternalEvents", model.ListExternalEventsRequest(wf_run_id=id)):
        read("GetExternalEvent", event.id)
    for variable in _all(read, "ListVariables", model.ListVariablesRequest(wf_run_id=id)):
        read("GetVariable", variable.id)
    list(_all(read, "ListWorkflowEvents", model.ListWorkflowEventsRequest(wf_run_id=id)))
    list(_all(read, "ListUserTaskRuns", model.ListUserTaskRunRequest(wf_run_id=id)))


def _all(read: Call, rpc: str, request: Any) -> Iterator[Any]:
    while True:
        page = read(rpc, request)
        yield from page.results
        if not page.bookmark:
            return
        request.bookmark = page.bookmark


def rpcs_with(text: str, responses: dict[str, str]) -> set[str]:
    """Returns the RPCs whose responses contain a text."""
    return {rpc for rpc, response in responses.items() if text in response}
