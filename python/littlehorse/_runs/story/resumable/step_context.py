"""Reads what the server adds to the NodeRuns and the failures of a resumable WfSpec (03/E-1140, E-1141)."""

from __future__ import annotations

from typing import Any, NamedTuple

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._connection.admin.admin_pb2 import StepContext
from littlehorse._definitions.spec_extensions import WORKFLOW_FRAMES
from littlehorse.model import NodeRun, WfRun

# The contract's message lacks this field (rust/lh_proto/build.rs).
_FIELD = 1000


class TracebackEntry(NamedTuple):
    """One call in a traceback."""

    file: str
    line: int
    function: str


def context_of(node: NodeRun) -> StepContext:
    """Returns the call path and the origin of a step. They are empty for other WfSpecs, and after shortcuts."""
    return StepContext.FromString(added_field(node))


def added_field(message: NodeRun | WfRun, number: int = _FIELD) -> bytes:
    """Returns the serialized message that the server has added to one of the contract."""
    fields: Any = UnknownFieldSet(message)
    return b"".join(it.data for it in fields if it.field_number == number)


def traceback_entries(fields: Any) -> tuple[TracebackEntry, ...]:
    """Returns the workflow's traceback from the decoded fields of a failure, the outermost call first."""
    entries = fields.get(WORKFLOW_FRAMES) if isinstance(fields, dict) else None
    found = []
    for entry in entries if isinstance(entries, list) else ():
        match entry:
            case [str(file), int(line), str(function)]:
                found.append(TracebackEntry(file, line, function))
    return tuple(found)
