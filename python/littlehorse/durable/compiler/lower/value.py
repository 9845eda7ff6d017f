"""Defines the result of lowering an expression."""

from __future__ import annotations

import ast
from typing import Any, NamedTuple

from littlehorse.durable.compiler.expression import NULL, Expr, literal
from littlehorse.durable.values.types import BOOL, INT, NEVER, NONE, STR, Type

UNKNOWN: Any = object()
"""Stands for a value that only a run has."""


class Share(NamedTuple):
    """A mutable object of the type `type` that a value may have in common with the variable `name`."""

    name: str
    type: Type
    is_whole: bool
    """Whether it may be the variable's outermost object."""


class Value(NamedTuple):
    """A value. `expr` is valid until a variable that it reads is assigned; `Lowering.hold` makes it last."""

    expr: Expr
    type: Type
    shares: frozenset[Share] = frozenset()
    is_new: bool = True
    """Whether its outermost object was just created, so that no variable has it."""
    static: Any = UNKNOWN
    """The Python object, if it is known while the workflow is compiled."""


NO_VALUE = Value(NULL, NEVER)
"""The result of code that is never reached, or that always raises."""

NONE_VALUE = Value(NULL, NONE, static=None)


def plain(constant: bool | int | str) -> Value:
    """Returns the value of a constant."""
    return Value(literal(constant), {bool: BOOL, int: INT, str: STR}[type(constant)], static=constant)


class Known(ast.expr):
    """A syntax node for a value that is already lowered, with which one construct is expressed by another."""

    _fields = ()
    value: Value


def known(value: Value, at: ast.AST) -> Known:
    """Returns the node for a value, with the position of another node."""
    node = ast.copy_location(Known(), at)
    node.value = value
    return node
