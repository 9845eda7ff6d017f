"""Defines the types of values in a workflow. A type determines how its values are stored, as JSON.

Values have the form that `littlehorse.values.converter` gives them inside JSON, so that tasks read them directly.
As for type checkers, a `float` may be an `int`, and an `int` a `bool`: each value keeps its own class.
"""

from __future__ import annotations

from enum import StrEnum
from functools import reduce
from typing import Any, NamedTuple

DEPTH_MAX = 8
"""Nesting of containers beyond which a type becomes ANY, so that inference ends for `x = [x]` in a loop."""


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
    """Any storable value. Its stored form names its type, and only steps compute with it."""
    ERROR = "error"
    """An exception, stored as the object that describes a failure."""
    OUTCOME = "outcome"
    """A result or an exception. `args` has the types of both."""
    TASK = "task"
    """A task of the TaskGroup that `cls` names. `args` is that of its OUTCOME."""
    FUNCTION = "function"
    """One of several functions, each a CASE. It is stored as a list of the case's tag and the bound arguments."""
    CASE = "case"
    STATIC = "static"
    """A module, a class or another object that exists only while the workflow is compiled."""


class Type(NamedTuple):
    """A type. `args` has the types of items, or of keys and items; `cls` is the class, or the tag of a CASE."""

    kind: Kind
    args: tuple[Type, ...] = ()
    cls: Any = None
    is_optional: bool = False

    def __str__(self) -> str:
        if isinstance(self.cls, type):
            name = self.cls.__name__
        elif self.kind in (Kind.UNION, Kind.OUTCOME):
            name = " | ".join(map(str, self.args))
        elif self.args and self.kind is not Kind.FUNCTION:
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
JSON, ANY, STATIC = Type(Kind.JSON), Type(Kind.ANY), Type(Kind.STATIC)

NUMBERS = (Kind.BOOL, Kind.INT, Kind.FLOAT)
"""The kinds of numbers. Each includes those before it."""
SCALARS = (Kind.NEVER, Kind.NONE, *NUMBERS, Kind.STR)
SEQUENCES = (Kind.LIST, Kind.TUPLE, Kind.ROW)
SETS = (Kind.SET, Kind.FROZENSET)
DYNAMIC = (Kind.JSON, Kind.ANY)


def _depth(type: Type) -> int:
    return 1 + max(map(_depth, type.args), default=0)


def container(kind: Kind, *args: Type) -> Type:
    """Returns the type of a container; ANY if JSON has no form for its keys, or if it is nested too deep."""
    made = Type(kind, args)
    has_text_keys = kind is not Kind.DICT or (
        args[0].kind in (*SCALARS, Kind.TEXT, Kind.ENUM) and not args[0].may_be_none
    )
    return made if has_text_keys and _depth(made) <= DEPTH_MAX else ANY


def list_of(item: Type) -> Type:
    """Returns the type of a list."""
    return container(Kind.LIST, item)


def item_type(type: Type) -> Type | None:
    """Returns the type of the values that iterating gives; None if the type is not iterable."""
    if type.kind in (Kind.LIST, Kind.TUPLE, Kind.DICT, *SETS):
        return type.args[0]
    if type.kind is Kind.ROW:
        return join(*type.args)
    if type.kind in (Kind.STR, Kind.NEVER, Kind.NONE, *DYNAMIC):
        return type.present
    return INT if type.cls is bytes else ANY if type.kind is Kind.UNION else None


def is_plain(type: Type) -> bool:
    """Returns whether the values are their own stored form."""
    if type.kind is Kind.DICT:
        return type.args[0].kind in (Kind.STR, Kind.NEVER) and is_plain(type.args[1])
    return is_plain(type.args[0]) if type.kind is Kind.LIST else type.kind in (*SCALARS, Kind.JSON)


def has_kind(type: Type, *kinds: Kind) -> bool:
    """Returns whether the type or one of its arguments, at any depth, has one of the kinds."""
    return type.kind in kinds or any(has_kind(each, *kinds) for each in type.args)


def join(*types: Type) -> Type:
    """Returns a type that has the values of all."""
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
    if kinds == {Kind.FUNCTION}:
        cases = {case.cls: case for case in first.args}
        for case in second.args:
            known = cases.get(case.cls, case)
            cases[case.cls] = case._replace(args=tuple(map(_join_pair, known.args, case.args)))
        return Type(Kind.FUNCTION, tuple(cases[tag] for tag in sorted(cases)))
    if kinds == {Kind.ERROR}:
        return Type(Kind.ERROR, cls=next(base for base in first.cls.__mro__ if issubclass(second.cls, base)))
    if Kind.UNION in kinds:
        return first if fits(second, first) else second if fits(first, second) else ANY
    if first.cls is None and second.cls is None and (first.args or second.args):
        if len(kinds) == 1 and len(first.args) == len(second.args):
            return container(first.kind, *map(_join_pair, first.args, second.args))
        if kinds <= {Kind.ROW, Kind.TUPLE}:
            return container(Kind.TUPLE, join(*first.args, *second.args))
    return JSON if is_plain(first) and is_plain(second) else ANY


def fits(source: Type, target: Type) -> bool:
    """Returns whether stored values of `source` are, unchanged, the same values of `target`. None fits every type."""
    if source.kind in (Kind.NEVER, Kind.NONE) or source == target:
        return True
    if target.kind is Kind.JSON:
        return is_plain(source)
    if target.kind is Kind.ANY:
        return source.kind in SCALARS or (source.kind is Kind.LIST and fits(source.args[0], ANY))
    if source.kind in NUMBERS and target.kind in NUMBERS:
        return NUMBERS.index(source.kind) <= NUMBERS.index(target.kind)
    if target.kind is Kind.UNION:
        members = source.args if source.kind is Kind.UNION else (source,)
        return all(any(fits(member, option) for option in target.args) for member in members)
    if target.kind is Kind.TUPLE and source.kind is Kind.ROW and source.cls is None:
        return all(fits(each, target.args[0]) for each in source.args)
    if source.kind is not target.kind:
        return False
    if source.kind is Kind.FUNCTION:
        return all(any(fits(case, option) for option in target.args) for case in source.args)
    is_same_class = source.kind is Kind.ERROR or source.cls == target.cls
    return is_same_class and len(source.args) == len(target.args) and all(map(fits, source.args, target.args))
