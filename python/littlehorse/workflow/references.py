"""Finds the variables and node outputs that a part of a workflow reads."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from google.protobuf.message import Message

from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.model.type_definition_pb2 import VariableValue


def variables_in(message: Message) -> frozenset[str]:
    """Returns the names of the variables that the message reads."""
    return frozenset(part.variable_name for part in assignments_in(message) if part.HasField("variable_name"))


def reads_copied_by(message: Message) -> list[VariableAssignment]:
    """Returns the reads of variables and outputs that the message passes on; comparisons and sizes pass none on."""
    parts = assignments_in(message, lambda part: part.HasField("size_of") or part.expression.HasField("comparator"))
    return [part for part in parts if part.HasField("variable_name") or part.HasField("node_output")]


def outputs_in(message: Message) -> frozenset[str]:
    """Returns the names of the nodes whose output the message reads."""
    return frozenset(part.node_output.node_name for part in assignments_in(message) if part.HasField("node_output"))


def assignments_in(
    part: object, is_skipped: Callable[[VariableAssignment], bool] = lambda _: False
) -> Iterator[VariableAssignment]:
    """Yields all VariableAssignments inside a message or one of its fields, including the message itself."""
    if isinstance(part, VariableAssignment):
        if is_skipped(part):
            return
        yield part
    for inner in (parts_of(part) or {}).values():
        yield from assignments_in(inner, is_skipped)


def parts_of(value: object) -> Mapping[str, object] | None:
    """Returns the parts of a message, a map or a list by their names or indexes; None for a literal or a scalar."""
    if isinstance(value, Message) and not isinstance(value, VariableValue):
        return {field.name: part for field, part in value.ListFields()}
    if isinstance(value, Sequence) and not isinstance(value, (str, bytes)):
        return {str(index): item for index, item in enumerate(value)}
    return dict(value) if isinstance(value, Mapping) else None
