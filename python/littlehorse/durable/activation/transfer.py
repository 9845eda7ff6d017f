"""Reads and sends what does not fit into the request and the report of an activation (03/E-1120, E-1121)."""

from __future__ import annotations

from itertools import groupby

from littlehorse.connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ReadRowsRequest,
    ReadRowsResponse,
    StageRowsRequest,
    StateChange,
)
from littlehorse.worker.calling.activations import ActivationCall

PART_BYTES = 1 << 20
"""Maximum size of a staged part. A report has at most as much of the rows, and as much of everything else."""


async def read_changes(call: ActivationCall, request: ActivationRequest, known: bytes) -> list[StateChange]:
    """Returns the changes, oldest first, that lead to the requested state from the `known` one or from a whole one."""
    parts, cursor = list(request.changes), request.older if request.HasField("older") else None
    at = next((at for at, change in enumerate(parts) if change.base == known), None)
    if at is not None:
        parts, cursor = parts[: at + 1], None
    while cursor is not None:
        page = ReadRowsRequest(
            task_run_id=call.task.task_run_id, attempt_number=call.task.attempt_number, cursor=cursor, known=known
        )
        response: ReadRowsResponse = await call.rpc("ReadRows", page)
        parts += response.changes
        is_complete = not response.HasField("older") or (parts[-1].base == known and response.older.part == 0)
        cursor = None if is_complete else response.older
    changes = groupby(parts, key=lambda part: (part.id, part.base))
    return [StateChange(id=id, base=base, rows=b"".join(it.rows for it in own)) for (id, base), own in changes][::-1]


async def report_of(call: ActivationCall, result: ActivationResult) -> bytes:
    """Stages the parts of a large result, and returns the output of its report."""
    if result.ByteSize() <= PART_BYTES:
        return result.SerializeToString()
    rest, parts = ActivationResult(), []
    if result.HasField("change"):
        *parts, result.change.rows = _split(result.change.rows)
        rest.change.CopyFrom(result.change)
        result.ClearField("change")
    *others, end = _split(result.SerializeToString())
    if others:
        others.append(end)
    else:
        rest.MergeFromString(end)
    rest.staged_parts, rest.staged_result_parts = len(parts), len(others)
    task = call.task
    for number, rows in enumerate(parts + others):
        part = StageRowsRequest(
            task_run_id=task.task_run_id, attempt_number=task.attempt_number, part=number, rows=rows
        )
        await call.rpc("StageRows", part)
    return rest.SerializeToString()


def _split(data: bytes) -> list[bytes]:
    return [data[start : start + PART_BYTES] for start in range(0, len(data) or 1, PART_BYTES)]
