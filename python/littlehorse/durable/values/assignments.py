"""Builds the contract's assignments, for the nodes of a WfSpec and for the arguments that an activation gives them."""

from __future__ import annotations

from littlehorse._definitions.calls import BINDING_FUNCTION
from littlehorse.model import VariableAssignment, VariableValue


def literal(value: VariableValue) -> VariableAssignment:
    """Returns the assignment of a value."""
    return VariableAssignment(literal_value=value)


def call(function: str, *arguments: VariableAssignment) -> VariableAssignment:
    """Returns the call of one of the server's functions (01/FUN-1)."""
    name = literal(VariableValue(bytes=function.encode()))
    return VariableAssignment(format_string=VariableAssignment.FormatString(format=name, args=arguments))


def argument(value: VariableValue, is_masked: bool) -> VariableAssignment:
    """Returns the assignment of a value, which the server hides from clients if it is masked."""
    return call("masked", literal(value)) if is_masked else literal(value)


def argument_binding(assignment: VariableAssignment) -> VariableAssignment:
    """Returns the last input of a TASK node whose call has an argument binding (04/E-3300)."""
    return call(BINDING_FUNCTION, assignment)


UNSET = call("argument")
"""Stands for an argument that only an activation can compute. The server has no such function."""
