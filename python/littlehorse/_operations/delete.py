"""Deletes runs and the events of correlation keys. The server responds the same whether they exist or not."""

from __future__ import annotations

import time

import grpc
from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import DeletionOptions
from littlehorse._connection.admin.signed_forms_pb2 import DeleteSignaturesRequest
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.refusal import OperationRefused
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    CorrelatedEventId,
    DeleteCorrelatedEventRequest,
    DeleteWfRunRequest,
    WfRunId,
)

_DELETION_SECONDS = 40.0
_POLL_SECONDS = 0.1


def delete_run(call: Call, id: WfRunId, *, force: bool = False) -> None:
    """Cancels and deletes a run, or deletes the events that were posted before it (03/E-7512, 07/D-2).

    Its signatures stay until its retention would have ended (06/E-6521). Raises OperationRefused if its cleanup fails
    or takes long; the server still deletes it afterwards.
    """
    request = DeleteWfRunRequest(id=id)
    request.MergeFromString(DeletionOptions(cancels=True, force=force).SerializeToString())
    before = None if force else find(call, RPC.GetWfRun, id, PERMISSION_DENIED)
    call(RPC.DeleteWfRun, request)
    until = time.monotonic() + _DELETION_SECONDS
    while before is not None and before.status not in (COMPLETED, EXCEPTION):
        run = find(call, RPC.GetWfRun, id)
        if run is None or run.start_time != before.start_time:
            return
        if run.status == ERROR:
            raise OperationRefused(
                f"Run {run_name(id)} is cancelled, but its cleanup has failed. It will be deleted after a rescue. "
                "Force the deletion to give the cleanup up."
            )
        if time.monotonic() > until:
            raise OperationRefused(
                f"Run {run_name(id)} is cancelled, and will be deleted when its `finally` blocks have ended. "
                "Force the deletion to skip them."
            )
        time.sleep(_POLL_SECONDS)


def delete_with_signatures(call: Call, id: WfRunId, *, force: bool = False) -> int:
    """Deletes a run, and the signatures that would outlive it. Returns their number (06/E-6522).

    The run may be gone already. Raises OperationRefused, before it deletes anything, if the caller lacks the right.
    """
    if not call(RPC.GetCallerProfile, Empty()).may_override_signatures:
        raise OperationRefused("Deleting signatures before their time needs the right override-signatures.")
    delete_run(call, id, force=force)
    until = time.monotonic() + _DELETION_SECONDS
    while True:
        try:
            return int(call(RPC.DeleteSignatures, DeleteSignaturesRequest(wf_run_id=id)).deleted)
        except grpc.RpcError as error:
            # The server deletes a large run in several steps, and refuses until the last one.
            is_held = refusal_reason(error).code == "LEGAL_HOLD"
            if error.code() is not grpc.StatusCode.FAILED_PRECONDITION or is_held or time.monotonic() > until:
                raise
        time.sleep(_POLL_SECONDS)


def delete_correlated_events(call: Call, id: CorrelatedEventId) -> None:
    """Deletes all events of a key. Runs keep those that they have received (05/E-55, E-89)."""
    call(RPC.DeleteCorrelatedEvent, DeleteCorrelatedEventRequest(id=id))
