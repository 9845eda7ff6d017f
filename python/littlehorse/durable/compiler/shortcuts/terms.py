"""Represents expressions of the server (01/FUN-1).

    total + 1       term("add", variable("total"), 1)

A term calls functions of the server. Each of them either gives the same result as Python, or fails. `ok(x)` says
whether `x` can be computed, and `if(test, a, b)` evaluates only one of its cases. Terms are compared by value.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterator, Sequence
from types import NoneType
from typing import NamedTuple

from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse.durable.values.assignments import call, literal
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableAssignment, VariableType, VariableValue

SCALARS = (NoneType, bool, int, float, str)

# Names that are no functions of the server: the three kinds of leaves, and a conversion that `message` expands
VARIABLE = "@variable"
OUTPUT = "@output"
CONSTANT = "@constant"
TIME = "@time"
"""Converts a text to a TIMESTAMP."""

_SIZE_MAX = 200
"""Maximum number of calls and leaves in one expression."""
_DEPTH_MAX = 14
"""Maximum nesting of one expression. Decoders limit the nesting of messages, and each call takes two levels."""


class Unsupported(Exception):
    """The server cannot execute this code exactly as Python does, so it is left to a worker."""


class Term(NamedTuple):
    """The call of a function, or a leaf."""

    function: str
    arguments: tuple[Term, ...] = ()
    value: object = None
    """The value of a constant, the name of a variable, or the name of the node whose output is read."""
    serialized: bytes = b""
    """The VariableValue of a constant. It also tells 1 from 1.0 and True."""
    size: int = 1
    depth: int = 0

    @property
    def is_constant(self) -> bool:
        """Whether its value is known now."""
        return self.function == CONSTANT


def term(function: str, *arguments: object) -> Term:
    """Returns the call of a function of the server. Arguments that are not terms become constants."""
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
    """Returns the term for JSON data, which may contain terms and enum members. Raises Unsupported otherwise."""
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
    """Returns a term unchanged. Raises Unsupported if it is too large."""
    if whole.size > _SIZE_MAX or whole.depth > _DEPTH_MAX:
        raise Unsupported
    return whole


def negated(test: Term) -> Term:
    """Returns the opposite of a truth value."""
    if test in (TRUE, FALSE):
        return constant(test == FALSE)
    return test.arguments[0] if test.function == "not" else term("not", test)


def is_present(value: Term) -> Term:
    """Returns the term for `value is not None`."""
    return term("not", term("is_none", value))


def unless_none(value: Term, result: object) -> Term:
    """Returns the term for `None if value is None else result`."""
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
    """Returns the term that tests whether a scalar is None or has the class `cls`.

    With `accepts_int`, an int also counts as a float. For a value of another class, the term may fail instead of being
    false, which prevents the shortcut just as well.
    """
    is_number = cls is float and accepts_int
    if value.is_constant:
        return constant(type(value.value) in (cls, NoneType) or (is_number and type(value.value) is int))
    if cls is NoneType:
        test = FALSE
    elif cls is str:
        test = term("ok", term("concat", "", value))
    else:  # the text of a number shows its class, and arithmetic turns a bool into an int
        if cls is bool:
            # For a bool, `1 <= value` is the value itself. For a number, it has another text.
            converted = term("le", 1, value)
        else:
            converted = term("mul", value, 1) if is_number else term(cls.__name__, value)
        test = term("eq", term("str", value), term("str", converted))
    return term("if", term("is_none", value), True, test)


@functools.lru_cache(maxsize=4096)
def message(whole: Term, is_part: bool = False) -> VariableAssignment:
    """Converts a term to a message of the contract.

    Unless the term `is_part` of another, a leaf is wrapped in the function `same`. The server then neither converts the
    result nor checks its type at the registration.

    Edges repeat many terms, so the message is cached and must not be changed.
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
