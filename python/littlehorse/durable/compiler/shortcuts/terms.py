"""Represents expressions of the server (01/FUN-1)."""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterator, Sequence
from types import NoneType
from typing import Any, NamedTuple

from littlehorse.durable.values.assignments import call, literal
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableAssignment, VariableType
from littlehorse.values.converter.type_hints import to_typed_value

SCALARS = (NoneType, bool, int, float, str)

_SIZE_MAX, _DEPTH_MAX = 200, 14
"""Parts and nesting of one expression. Decoders limit the nesting of messages, and each call takes two levels."""


class Unsupported(Exception):
    """Only a worker can do this."""


class Term(NamedTuple):
    """The call of a function, or a leaf: "@variable", "@output" of a node, or "@constant" with its class.

    The function "@time" gives the TIMESTAMP for a text.
    """

    function: str
    arguments: tuple[Any, ...]
    size: int = 1
    depth: int = 0


def term(function: str, *arguments: Any) -> Term:
    """Returns a call. Arguments that are no terms are constants."""
    parts = tuple(map(constant, arguments))
    return Term(function, parts, 1 + sum(it.size for it in parts), 1 + max((it.depth for it in parts), default=0))


def variable(name: str) -> Term:
    """Returns the value of a variable of the WfSpec."""
    return Term("@variable", (name,))


def output(node: str) -> Term:
    """Returns the latest output of a node."""
    return Term("@output", (node,))


def constant(value: Any) -> Term:
    """Returns JSON data, which may contain terms and members of enums. Raises Unsupported for other values."""
    if isinstance(value, (Term, enum.Enum)):
        return value if isinstance(value, Term) else constant(value.value)
    if type(value) is list:
        return term("list", *value)
    if type(value) is dict and all(type(key) is str for key in value):
        return term("dict", *(each for pair in value.items() for each in pair))
    if type(value) not in SCALARS:
        raise Unsupported
    try:
        return Term("@constant", (value, to_typed_value(value, TypeDefinition()).SerializeToString()))
    except (SerdeException, ValueError) as error:
        raise Unsupported from error


TRUE, FALSE, NONE = constant(True), constant(False), constant(None)


def bounded(found: Term) -> Term:
    """Returns a term unless it is too large."""
    if found.size > _SIZE_MAX or found.depth > _DEPTH_MAX:
        raise Unsupported
    return found


def negated(test: Term) -> Term:
    """Returns the opposite of a truth value."""
    if test in (TRUE, FALSE):
        return constant(test == FALSE)
    return test.arguments[0] if test.function == "not" else term("not", test)


def is_present(value: Term) -> Term:
    """Returns whether a value is not None."""
    return term("not", term("is_none", value))


def leaves(whole: Term, kind: str) -> Iterator[str]:
    """Yields the names of the variables or of the nodes that a term reads."""
    if whole.function == kind:
        yield whole.arguments[0]
    for part in whole.arguments if whole.depth else ():
        yield from leaves(part, kind)


def all_of(tests: Sequence[Term]) -> Term:
    """Returns the conjunction of some tests, which stops at the first false one."""
    half = len(tests) // 2
    return term("if", all_of(tests[:half]), all_of(tests[half:]), False) if half else tests[0]


def has_class(value: Term, cls: type, accepts_int: bool = False) -> Term:
    """Returns whether a scalar is None or has a class; for float, possibly int. The server may also fail at it."""
    is_number = cls is float and accepts_int
    if value.function == "@constant":
        return constant(type(value.arguments[0]) in (cls, NoneType, int if is_number else cls))
    if cls is str or cls is NoneType:
        test = term("ok", term("concat", "", value)) if cls is str else FALSE
    else:  # the text of a number shows its class, and arithmetic turns a bool into an int
        same = (
            term("le", 1, value) if cls is bool else term("mul", value, 1) if is_number else term(cls.__name__, value)
        )
        test = term("eq", term("str", value), term("str", same))
    return term("if", term("is_none", value), True, test)


@functools.lru_cache(maxsize=4096)
def message(whole: Term, is_part: bool = False) -> VariableAssignment:
    """Returns a term as a call, whose result the server neither converts nor checks at the registration.

    Edges repeat many terms, so the message is shared, and must not be changed.
    """
    if whole.function == "@time":  # the server converts only the items of a list from their JSON form (01/CST-7)
        listed = call("list", message(whole.arguments[0], True))
        listed.target_type.inline_array_def.array_type.primitive_type = VariableType.TIMESTAMP
        return call("getitem", listed, message(constant(0), True))
    if not whole.function.startswith("@"):
        return call(whole.function, *(message(each, True) for each in whole.arguments))
    name = whole.arguments[0]
    if whole.function == "@constant":
        leaf = literal(to_typed_value(name, TypeDefinition()))
    elif whole.function == "@variable":
        leaf = VariableAssignment(variable_name=name)
    else:
        leaf = VariableAssignment(node_output={"node_name": name})
    return leaf if is_part else call("same", leaf)
