"""Defines `Type`, a simplified description of the values that an annotation allows.

Code that must reason about annotations uses it instead of the many constructs of `typing`. For the WfSpecs of earlier
releases, the type of a variable also determines its encoding. That encoding is the JSON which
`littlehorse._values.converter` writes, so that tasks can read such values directly.

As for type checkers, a `float` may be an `int`, and an `int` may be a `bool`. Each value keeps its own class.
"""

from __future__ import annotations

from enum import StrEnum
from functools import reduce
from typing import Any, NamedTuple

DEPTH_MAX = 8
"""Nesting of containers beyond which a type becomes ANY."""


class Kind(StrEnum):
    """The kinds of types."""

    NEVER = "never"
    """No value: the item of an empty list, or the result of an operation that always raises."""
    NONE = "none"
    BOOL = "bool"
    INT = "int"
    FLOAT = "float"
    STR = "str"
    TEXT = "text"
    """A class whose values are stored as text: Decimal, dates and times, UUID, bytes."""
    ENUM = "enum"
    LIST = "list"
    SET = "set"
    FROZENSET = "frozenset"
    TUPLE = "tuple"
    """A tuple of any length."""
    ROW = "row"
    """A tuple with one type for each position, or a NamedTuple."""
    DICT = "dict"
    RECORD = "record"
    """A dataclass or a pydantic model."""
    UNION = "union"
    """An annotated union, whose member is recognised by the stored data."""
    JSON = "json"
    """Any combination of None, numbers, texts, lists and dicts with text keys."""
    ANY = "any"
    """Any storable value. Its encoding names its type, so only a worker can compute with it."""
    ERROR = "error"
    OUTCOME = "outcome"
    TASK = "task"
    FUNCTION = "function"
    CASE = "case"
    STATIC = "static"
    """These last six occur only in the steps of earlier releases."""


class Type(NamedTuple):
    """A type. `args` has the types of items, or of keys and items, and `cls` the class."""

    kind: Kind
    args: tuple[Type, ...] = ()
    cls: Any = None
    is_optional: bool = False

    def __str__(self) -> str:
        if isinstance(self.cls, type):
            name = self.cls.__name__
        elif self.kind is Kind.UNION:
            name = " | ".join(map(str, self.args))
        elif self.args:
            name = f"{'tuple' if self.kind is Kind.ROW else self.kind}[{', '.join(map(str, self.args))}]"
        else:
            name = {Kind.NONE: "None", Kind.JSON: "Any", Kind.ANY: "object"}.get(self.kind, self.kind.value)
        return f"{name} | None" if self.is_optional else name

    @property
    def present(self) -> Type:
        """The type without None."""
        return NEVER if self.kind is Kind.NONE else self._replace(is_optional=False) if self.is_optional else self

    @property
    def may_be_none(self) -> bool:
        """Whether None is one of the values."""
        return self.is_optional or self.kind in (Kind.NONE, Kind.JSON, Kind.ANY)


NEVER, NONE, BOOL, INT, FLOAT, STR = (
    Type(kind) for kind in (Kind.NEVER, Kind.NONE, Kind.BOOL, Kind.INT, Kind.FLOAT, Kind.STR)
)
JSON, ANY = Type(Kind.JSON), Type(Kind.ANY)

NUMBERS = (Kind.BOOL, Kind.INT, Kind.FLOAT)
"""The kinds of numbers. Each includes those before it."""
SCALARS = (Kind.NEVER, Kind.NONE, *NUMBERS, Kind.STR)
SETS = (Kind.SET, Kind.FROZENSET)


def _depth(type: Type) -> int:
    return 1 + max(map(_depth, type.args), default=0)


def container(kind: Kind, *args: Type) -> Type:
    """Returns the type of a container; ANY if its keys cannot be keys in JSON, or if it is nested too deeply."""
    made = Type(kind, args)
    has_text_keys = kind is not Kind.DICT or (
        args[0].kind in (*SCALARS, Kind.TEXT, Kind.ENUM) and not args[0].may_be_none
    )
    return made if has_text_keys and _depth(made) <= DEPTH_MAX else ANY


def is_plain(type: Type) -> bool:
    """Returns whether the values of a type are JSON data already, and so need no conversion."""
    if type.kind is Kind.DICT:
        return type.args[0].kind in (Kind.STR, Kind.NEVER) and is_plain(type.args[1])
    return is_plain(type.args[0]) if type.kind is Kind.LIST else type.kind in (*SCALARS, Kind.JSON)


def has_kind(type: Type, *kinds: Kind) -> bool:
    """Returns whether the type or one of its arguments, at any depth, has one of the kinds."""
    return type.kind in kinds or any(has_kind(each, *kinds) for each in type.args)


def join(*types: Type) -> Type:
    """Returns a type that includes the values of all the given types."""
    return reduce(_join_pair, types, NEVER)


def _join_pair(first: Type, second: Type) -> Type:
    if first == second or second.kind is Kind.NEVER:
        return first
    if first.kind is Kind.NEVER:
        return second
    joined = _join_present(first.present, second.present)
    is_optional = (first.may_be_none or second.may_be_none) and not joined.may_be_none
    return joined._replace(is_optional=True) if is_optional else joined


def _join_present(first: Type, second: Type) -> Type:
    if Kind.NEVER in (first.kind, second.kind) or first == second:
        return _join_pair(first, second)
    kinds = {first.kind, second.kind}
    if kinds <= set(NUMBERS):
        return max(first, second, key=lambda each: NUMBERS.index(each.kind))
    if Kind.UNION in kinds:
        return ANY
    if first.cls is None and second.cls is None and (first.args or second.args):
        if len(kinds) == 1 and len(first.args) == len(second.args):
            return container(first.kind, *map(_join_pair, first.args, second.args))
        if kinds <= {Kind.ROW, Kind.TUPLE}:
            return container(Kind.TUPLE, join(*first.args, *second.args))
    return JSON if is_plain(first) and is_plain(second) else ANY
