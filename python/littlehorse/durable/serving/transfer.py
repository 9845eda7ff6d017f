"""Reads and sends what does not fit into the request and the report of an activation (03/E-1120, E-1121).

Both are gRPC messages of limited size. A run's state is stored as a chain of *changes*, of which a request has only the
newest, so the worker reads the rest with `ReadRows`. For a large result, the worker first uploads (*stages*) parts with
`StageRows`, and its report only gives their number.
"""

from __future__ import annotations

from itertools import groupby

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ReadRowsRequest,
    ReadRowsResponse,
    StageRowsRequest,
    StateChange,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse.durable.serving.packed_results import PACKED_SIZES, pack_result
from littlehorse.model import VariableValue
from littlehorse.worker.calling.activations import ActivationCall

PART_BYTES = 3 << 20
"""Maximum size of a staged part, and of the result in a report. Both must fit into one message."""


def read_changes(call: ActivationCall, request: ActivationRequest, known: bytes) -> list[StateChange]:
    """Returns the changes that lead to the requested state, oldest first.

    They begin after the state with the id `known`, or else with a whole state. The request has the newest changes, and
    the older ones are read from the server. A large change arrives in several parts, which are joined.
    """
    parts = list(request.changes)
    cursor = request.older if request.HasField("older") else None
    for position, change in enumerate(parts):
        if change.base == known:
            parts = parts[: position + 1]
            cursor = None
            break
    while cursor is not None:
        page = ReadRowsRequest(
            task_run_id=call.task.task_run_id, attempt_number=call.task.attempt_number, cursor=cursor, known=known
        )
        response: ReadRowsResponse = call.rpc(RPC.ReadRows, page)
        parts += response.changes
        is_complete = not response.HasField("older") or (parts[-1].base == known and response.older.part == 0)
        cursor = None if is_complete else response.older
    changes = groupby(parts, key=lambda part: (part.id, part.base))
    return [StateChange(id=id, base=base, rows=b"".join(it.rows for it in own)) for (id, base), own in changes][::-1]


def report_of(call: ActivationCall, result: ActivationResult, may_pack: bool = False) -> bytes:
    """Packs a large result or stages its parts, and returns the output of its report."""
    output = result.SerializeToString()
    if may_pack and len(output) in PACKED_SIZES:
        output = ActivationResult(packed=pack_result(result, output, VariableValue())).SerializeToString()
    if len(output) <= PART_BYTES:
        return output
    parts = _split(result.change.rows)
    if parts:
        result.change.rows = b""
        result.staged_parts = len(parts)
    if result.ByteSize() > PART_BYTES:
        others = _split(result.SerializeToString())
        parts += others
        result = ActivationResult(staged_result_parts=len(others))
    task = call.task
    for number, rows in enumerate(parts):
        part = StageRowsRequest(
            task_run_id=task.task_run_id, attempt_number=task.attempt_number, part=number, rows=rows
        )
        call.rpc(RPC.StageRows, part)
    return result.SerializeToString()


def _split(data: bytes) -> list[bytes]:
    return [data[start : start + PART_BYTES] for start in range(0, len(data), PART_BYTES)]
