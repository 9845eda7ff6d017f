"""Defines the expressions that the server evaluates: literals, variables, outputs, and calls (01/FUN-1)."""

from __future__ import annotations

from typing import Any, NamedTuple

from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.values.converter import dump_json

_TOTAL = frozenset(("literal", "variable", "output", "same", "ok", "not", "bool", "is_none", "if"))
"""Operations that cannot fail."""

_LITERAL_FIELDS = {bool: "bool", int: "int", float: "double", str: "str"}


class Expr(NamedTuple):
    """An expression. `op` is "literal", "variable", "output", "cast", or a function of the server."""

    op: str
    args: tuple[Expr, ...] = ()
    data: Any = None
    reads: frozenset[str] = frozenset()
    """The variables that it reads."""
    size: int = 1
    depth: int = 1
    may_fail: bool = False


def literal(data: Any) -> Expr:
    """Returns the expression for JSON data."""
    return Expr("literal", data=data)


def variable(name: str) -> Expr:
    """Returns the expression that reads a variable."""
    return Expr("variable", data=name, reads=frozenset((name,)))


def output(node: str) -> Expr:
    """Returns the expression that reads the latest output of a node of the same thread."""
    return Expr("output", data=node)


def call(function: str, *args: Expr) -> Expr:
    """Returns the call of a function of the server."""
    return Expr(
        function,
        args,
        reads=frozenset().union(*(each.reads for each in args)),
        size=1 + sum(each.size for each in args),
        depth=1 + max((each.depth for each in args), default=0),
        may_fail=function not in _TOTAL or (function != "ok" and any(each.may_fail for each in args)),
    )


def parsed(text: Expr, primitive: VariableType) -> Expr:
    """Returns the TIMESTAMP or the BYTES for their text in JSON. The server does this only for items (01/CST-7)."""
    return call("getitem", call("cast", call("list", text))._replace(data=primitive), literal(0))


NULL = literal(None)


def untyped(expr: Expr) -> Expr:
    """Returns the expression as a call, whose value the server neither checks nor converts by a declared type."""
    return call("same", expr) if expr.op in ("literal", "variable", "output") else expr


def to_assignment(expr: Expr) -> VariableAssignment:
    """Returns the message for an expression."""
    assignment = VariableAssignment()
    fill(assignment, expr)
    return assignment


def fill(assignment: VariableAssignment, expr: Expr) -> None:
    """Writes an expression into an empty message."""
    if expr.op == "variable":
        assignment.variable_name = expr.data
    elif expr.op == "output":
        assignment.node_output.node_name = expr.data
    elif expr.op == "cast":
        fill(assignment, expr.args[0])
        assignment.target_type.inline_array_def.array_type.primitive_type = expr.data
    elif expr.op != "literal":
        assignment.format_string.format.literal_value.bytes = expr.op.encode()
        for argument in expr.args:
            fill(assignment.format_string.args.add(), argument)
    elif expr.data is None:
        assignment.literal_value.SetInParent()
    elif isinstance(expr.data, (list, dict)):
        setattr(
            assignment.literal_value, "json_arr" if isinstance(expr.data, list) else "json_obj", dump_json(expr.data)
        )
    else:
        setattr(assignment.literal_value, _LITERAL_FIELDS[type(expr.data)], expr.data)
