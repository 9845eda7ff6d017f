"""Empties a server between two tests. This takes milliseconds, starting a new server half a second."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import grpc

from littlehorse import model
from littlehorse.connection.admin.admin_pb2 import DeleteLimitRequest, ListLimitsRequest, ListSchedulesRequest
from littlehorse.connection.admin.client import AdminClient
from littlehorse.connection.proxies import channel_options
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import Workflow

_CONCURRENT_CALLS = 100
"""Number of concurrent calls. The server writes them to its disk together."""

_CALL_SECONDS = 30.0

# In this order, because a definition must be deleted after those that refer to it.
_DEFINITIONS: tuple[tuple[str, Any, str, Any], ...] = (
    ("SearchWfSpec", model.SearchWfSpecRequest, "DeleteWfSpec", model.DeleteWfSpecRequest),
    ("SearchTaskDef", model.SearchTaskDefRequest, "DeleteTaskDef", model.DeleteTaskDefRequest),
    ("SearchUserTaskDef", model.SearchUserTaskDefRequest, "DeleteUserTaskDef", model.DeleteUserTaskDefRequest),
    (
        "SearchExternalEventDef", model.SearchExternalEventDefRequest,
        "DeleteExternalEventDef", model.DeleteExternalEventDefRequest,
    ),
    (
        "SearchWorkflowEventDef", model.SearchWorkflowEventDefRequest,
        "DeleteWorkflowEventDef", model.DeleteWorkflowEventDefRequest,
    ),
    ("SearchStructDef", model.SearchStructDefRequest, "DeleteStructDef", model.DeleteStructDefRequest),
)  # fmt: skip


def forget_everything(address: str) -> None:
    """Deletes all runs, events, schedules, definitions and limits of the server at HOST:PORT. Raises grpc.RpcError."""
    with grpc.insecure_channel(address, channel_options(address)) as channel:
        stub = LittleHorseStub(channel)
        _delete_limits(AdminClient(channel))
        listed = AdminClient(channel).call("ListSchedules", ListSchedulesRequest(exact=True), _CALL_SECONDS).schedules
        _delete(stub, "DeleteScheduledWfRun", model.DeleteScheduledWfRunRequest, [it.schedule.id for it in listed])
        _delete(stub, "DeleteWfRun", model.DeleteWfRunRequest, _found(stub, "SearchWfRun", model.SearchWfRunRequest()))
        for event in _found(stub, "SearchExternalEventDef", model.SearchExternalEventDefRequest()):
            early = _found(stub, "SearchExternalEvent", model.SearchExternalEventRequest(external_event_def_id=event))
            _delete_early_events(
                stub, {id.wf_run_id.id for id in early if not id.wf_run_id.HasField("parent_wf_run_id")}
            )
            request = model.SearchCorrelatedEventRequest(external_event_def_id=event)
            correlated = _found(stub, "SearchCorrelatedEvent", request)
            _delete(stub, "DeleteCorrelatedEvent", model.DeleteCorrelatedEventRequest, correlated)
        for search, search_request, deletion, deletion_request in _DEFINITIONS:
            _delete(stub, deletion, deletion_request, _found(stub, search, search_request()))


def _delete_limits(admin: AdminClient) -> None:
    for limit in admin.call("ListLimits", ListLimitsRequest(), _CALL_SECONDS).limits:
        admin.call("DeleteLimit", DeleteLimitRequest(name=limit.name), _CALL_SECONDS)


def _delete_early_events(stub: LittleHorseStub, runs: set[str]) -> None:
    """Deletes events of runs that were never started. Such events are deleted only together with a run of that id."""
    if runs:
        stub.PutWfSpec(Workflow("forgetting", lambda thread: None).compile())
    for run in runs:
        stub.RunWf(model.RunWfRequest(wf_spec_name="forgetting", id=run))
    _delete(stub, "DeleteWfRun", model.DeleteWfRunRequest, [model.WfRunId(id=run) for run in runs])


def _found(stub: LittleHorseStub, search: str, request: Any) -> list[Any]:
    """Returns the ids on all pages of a search."""
    found: list[Any] = []
    while True:
        page = getattr(stub, search)(request)
        found += page.results
        if "bookmark" not in page.DESCRIPTOR.fields_by_name or not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark


def _delete(stub: LittleHorseStub, deletion: str, request: Any, ids: Iterable[Any]) -> None:
    """Deletes all objects with these ids."""
    remaining = list(ids)
    while remaining:
        batch, remaining = remaining[:_CONCURRENT_CALLS], remaining[_CONCURRENT_CALLS:]
        for call in [getattr(stub, deletion).future(request(id=id)) for id in batch]:
            call.result()
