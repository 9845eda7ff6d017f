"""Refuses the values that are too large for a server (09/E-4421)."""

from __future__ import annotations

from littlehorse.client.errors import ClientError
from littlehorse.durable.memory.calls import value_of
from littlehorse.model import Node, VariableValue
from littlehorse.testing.in_memory.failures import Failure
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

_TASK_INPUTS_BYTES_MAX = (4 << 20) - (64 << 10)
"""The server's maximum size of all inputs of a task, which it sends in one message."""


def _excess(what: str, size: int, size_max: int = STORED_VALUE_MAX_BYTES) -> str:
    return f"RESOURCE_EXHAUSTED: {what} has {size} bytes, and can have {size_max}." if size > size_max else ""


def require_acceptable(what: str, value: VariableValue) -> None:
    """Raises ClientError for a value that a client could not send."""
    if excess := _excess(what, value.ByteSize()):
        raise ClientError(excess)


def failure_of_result(result: VariableValue) -> Failure | None:
    """Returns the failure for a task's result that is too large, or else None. Such a task is not retried."""
    excess = _excess("The result", result.ByteSize())
    return Failure.of_server("VAR_MUTATION_ERROR", excess, None) if excess else None


def failure_of_step(arguments: bytes) -> Failure | None:
    """Returns the failure for a call whose event or task inputs are too large, or else None."""
    if len(arguments) <= STORED_VALUE_MAX_BYTES:
        return None
    node = Node.FromString(arguments)
    content = node.throw_event.content
    values = [content, *content.format_string.args]
    excess = _excess("The event", max(value_of(value).ByteSize() for value in values))
    excess = excess or _excess("The call of the task", node.task.ByteSize(), _TASK_INPUTS_BYTES_MAX)
    return Failure.of_server("VAR_SUB_ERROR", excess, None) if excess else None
