"""Represents expressions of the server (01/FUN-1).

    total + 1       term("add", variable("total"), 1)

The functions are those of the server, whose results are Python's wherever they do not fail. `ok(x)` says whether `x`
can be computed, and `if(test, a, b)` evaluates only one of its cases. Terms are compared by value.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterator, Sequence
from types import NoneType
from typing import NamedTuple

from littlehorse.durable.values.assignments import call, literal
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableAssignment, VariableType, VariableValue
from littlehorse.values.converter.type_hints import to_typed_value

SCALARS = (NoneType, bool, int, float, str)

# The functions of the leaves, and one that `message` replaces
VARIABLE = "@variable"
OUTPUT = "@output"
CONSTANT = "@constant"
TIME = "@time"
"""Gives the TIMESTAMP for a text."""

_SIZE_MAX = 200
"""Number of the parts of one expression."""
_DEPTH_MAX = 14
"""Its nesting. Decoders limit the nesting of messages, and each call takes two levels."""


class Unsupported(Exception):
    """Only a worker can do this."""


class Term(NamedTuple):
    """The call of a function, or a leaf."""

    function: str
    arguments: tuple[Term, ...] = ()
    value: object = None
    """That of a constant, or the name of a variable or of the node whose output it is."""
    serialized: bytes = b""
    """The VariableValue of a constant. It also tells 1 from 1.0 and True."""
    size: int = 1
    depth: int = 0

    @property
    def is_constant(self) -> bool:
        """Whether its value is known now."""
        return self.function == CONSTANT


def term(function: str, *arguments: object) -> Term:
    """Returns a call. Arguments that are no terms are constants."""
    parts = tuple(map(constant, arguments))
    size = 1 + sum(part.size for part in parts)
    depth = 1 + max((part.depth for part in parts), default=0)
    return Term(function, parts, size=size, depth=depth)


def variable(name: str) -> Term:
    """Returns the value of a variable of the WfSpec."""
    return Term(VARIABLE, value=name)


def output(node: str) -> Term:
    """Returns the latest output of a node."""
    return Term(OUTPUT, value=node)


def constant(value: object) -> Term:
    """Returns JSON data, which may contain terms and members of enums. Raises Unsupported for other values."""
    if isinstance(value, Term):
        return value
    if isinstance(value, enum.Enum):
        return constant(value.value)
    if type(value) is list:
        return term("list", *value)
    if type(value) is dict and all(type(key) is str for key in value):
        return term("dict", *(part for pair in value.items() for part in pair))
    if type(value) not in SCALARS:
        raise Unsupported
    try:
        return Term(CONSTANT, value=value, serialized=to_typed_value(value, TypeDefinition()).SerializeToString())
    except (SerdeException, ValueError) as error:
        raise Unsupported from error


TRUE = constant(True)
FALSE = constant(False)
NONE = constant(None)


def bounded(whole: Term) -> Term:
    """Returns a term unless it is too large."""
    if whole.size > _SIZE_MAX or whole.depth > _DEPTH_MAX:
        raise Unsupported
    return whole


def negated(test: Term) -> Term:
    """Returns the opposite of a truth value."""
    if test in (TRUE, FALSE):
        return constant(test == FALSE)
    return test.arguments[0] if test.function == "not" else term("not", test)


def is_present(value: Term) -> Term:
    """Returns whether a value is not None."""
    return term("not", term("is_none", value))


def unless_none(value: Term, result: object) -> Term:
    """Returns a result, or None if a value is None."""
    return term("if", term("is_none", value), None, result)


def leaves(whole: Term, kind: str) -> Iterator[str]:
    """Yields the names of the variables or of the nodes that a term reads."""
    if whole.function == kind:
        yield str(whole.value)
    for part in whole.arguments:
        yield from leaves(part, kind)


def all_of(tests: Sequence[Term]) -> Term:
    """Returns the conjunction of some tests, which stops at the first false one. It is balanced, to stay shallow."""
    half = len(tests) // 2
    if not half:
        return tests[0]
    return term("if", all_of(tests[:half]), all_of(tests[half:]), False)


def has_class(value: Term, cls: type, accepts_int: bool = False) -> Term:
    """Returns whether a scalar is None or has a class; for float, possibly int. The server may also fail at it."""
    is_number = cls is float and accepts_int
    if value.is_constant:
        return constant(type(value.value) in (cls, NoneType) or (is_number and type(value.value) is int))
    if cls is NoneType:
        test = FALSE
    elif cls is str:
        test = term("ok", term("concat", "", value))
    else:  # the text of a number shows its class, and arithmetic turns a bool into an int
        if cls is bool:
            converted = term("le", 1, value)
        else:
            converted = term("mul", value, 1) if is_number else term(cls.__name__, value)
        test = term("eq", term("str", value), term("str", converted))
    return term("if", term("is_none", value), True, test)


@functools.lru_cache(maxsize=4096)
def message(whole: Term, is_part: bool = False) -> VariableAssignment:
    """Returns a term as a call, whose result the server neither converts nor checks at the registration.

    Edges repeat many terms, so the message is shared, and must not be changed.
    """
    if whole.function == TIME:  # the server converts only the items of a list from their JSON form (01/CST-7)
        listed = call("list", message(whole.arguments[0], True))
        listed.target_type.inline_array_def.array_type.primitive_type = VariableType.TIMESTAMP
        return call("getitem", listed, message(constant(0), True))
    if whole.function == CONSTANT:
        leaf = literal(VariableValue.FromString(whole.serialized))
    elif whole.function == VARIABLE:
        leaf = VariableAssignment(variable_name=str(whole.value))
    elif whole.function == OUTPUT:
        leaf = VariableAssignment(node_output={"node_name": whole.value})
    else:
        return call(whole.function, *(message(part, True) for part in whole.arguments))
    return leaf if is_part else call("same", leaf)
