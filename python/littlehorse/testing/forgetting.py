"""Empties a server between two tests. This takes milliseconds, starting a new server half a second."""

from __future__ import annotations

from typing import Any

import grpc

from littlehorse import model
from littlehorse._connection.admin.admin_pb2 import DeleteLimitRequest, ListLimitsRequest, ListSchedulesRequest
from littlehorse._connection.admin.client import AdminClient, calls_on, request_class, rpc_on
from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.legal_holds_pb2 import LiftLegalHoldRequest
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.signed_forms_pb2 import ExportSignaturesRequest
from littlehorse._connection.proxies import channel_options
from littlehorse._connection.reads import Call, all_results
from littlehorse._connection.real_time import protect_deadlines
from littlehorse._connection.rpc import AnyRpc, Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import holds
from littlehorse._operations.delete import delete_with_signatures
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.workflow import Workflow

_CONCURRENT_CALLS = 100
"""Number of concurrent calls. The server writes them to its disk together."""

_CALL_SECONDS = 30.0

# In this order, because a definition must be deleted after those that refer to it.
_DEFINITIONS = ("WfSpec", "TaskDef", "UserTaskDef", "ExternalEventDef", "WorkflowEventDef", "StructDef")


def forget_everything(address: str) -> None:
    """Deletes all holds, runs, signatures, events, schedules, definitions and limits. Raises grpc.RpcError."""
    options = [*channel_options(address), ("grpc.max_receive_message_length", -1)]  # the schedules have no pages
    with grpc.insecure_channel(address, options) as channel:
        protect_deadlines()
        admin = AdminClient(channel)
        for limit in admin.call(RPC.ListLimits, ListLimitsRequest(), _CALL_SECONDS).limits:
            admin.call(RPC.DeleteLimit, DeleteLimitRequest(name=limit.name), _CALL_SECONDS)
        listed = admin.call(RPC.ListSchedules, ListSchedulesRequest(exact=True), _CALL_SECONDS).schedules
        _delete(channel, "ScheduledWfRun", [it.schedule.id for it in listed])
        call = calls_on(channel, _CALL_SECONDS)
        for hold in holds.list_holds(call):
            holds.lift(call, LiftLegalHoldRequest(wf_run_id=hold.wf_run_id, number=hold.number, reason="test ended"))
        signed_runs = _signed_runs(call)
        _delete(channel, "WfRun", _search(channel, "WfRun"))
        for run in signed_runs:
            delete_with_signatures(call, run_id_of(run))
        for event in _search(channel, "ExternalEventDef"):
            runs = (id.wf_run_id for id in _search(channel, "ExternalEvent", external_event_def_id=event))
            _delete_early_events(channel, {run.id for run in runs if not run.HasField("parent_wf_run_id")})
            _delete(channel, "CorrelatedEvent", _search(channel, "CorrelatedEvent", external_event_def_id=event))
        for kind in _DEFINITIONS:
            _delete(channel, kind, _search(channel, kind))
        # A transfer without an application removes the record of the owner.
        for kind, name in Owners(call).by_definition:
            admin.call(RPC.TransferDefinition, Ownership(kind=kind, name=name), _CALL_SECONDS)


def _signed_runs(call: Call) -> set[str]:
    """Returns the runs whose signatures outlive them."""
    runs: set[str] = set()
    request = ExportSignaturesRequest()
    while True:
        page = call(RPC.ExportSignatures, request)
        runs.update(run_name(it.form.task.id.wf_run_id) for it in page.signatures if it.HasField("form"))
        if not page.bookmark:
            break
        request.bookmark = page.bookmark
    return runs


def _delete_early_events(channel: grpc.Channel, runs: set[str]) -> None:
    """Deletes events of runs that were never started. Such events are deleted only together with a run of that id."""
    if runs:
        rpc_on(channel, RPC.PutWfSpec)(Workflow("forgetting", lambda thread: None).compile())
    for run in runs:
        rpc_on(channel, RPC.RunWf)(model.RunWfRequest(wf_spec_name="forgetting", id=run))
    _delete(channel, "WfRun", [model.WfRunId(id=run) for run in runs])


def _search(channel: grpc.Channel, kind: str, **filters: Any) -> list[Any]:
    """Returns the ids on all pages of a search."""
    search: AnyRpc = Rpc(f"Search{kind}")
    return all_results(lambda rpc, request: rpc_on(channel, rpc)(request), search, request_class(search)(**filters))


def _delete(channel: grpc.Channel, kind: str, ids: list[Any]) -> None:
    """Deletes all objects with these ids."""
    rpc: AnyRpc = Rpc(f"Delete{kind}")
    delete, request = rpc_on(channel, rpc), request_class(rpc)
    for first in range(0, len(ids), _CONCURRENT_CALLS):
        for call in [delete.future(request(id=id)) for id in ids[first : first + _CONCURRENT_CALLS]]:
            call.result()
