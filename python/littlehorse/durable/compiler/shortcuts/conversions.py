"""Collects the conditions under which the server holds the same value as a worker would."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from datetime import datetime
from types import NoneType
from typing import Any, Literal, NamedTuple, get_args, get_origin

from littlehorse.durable.compiler.shortcuts.annotations import Opaque, is_immutable, is_json, opaque, plain
from littlehorse.durable.compiler.shortcuts.terms import (
    FALSE,
    NONE,
    SCALARS,
    TRUE,
    Term,
    Unsupported,
    all_of,
    has_class,
    term,
)
from littlehorse.values.converter import codec_for
from littlehorse.values.converter.reflection import members_of
from littlehorse.values.converter.unions import WRAPPER

SHARED = ("",)
"""The origin of a value that other objects may hold, and that has no path."""

CONTAINING = "+"
"""Begins the origin of a new object with shared parts. The variables that it contains or views follow."""


class Value(NamedTuple):
    """A value, which is what a worker reads from `term` by `annotation`. A scalar may have any other scalar class."""

    term: Term
    annotation: Any
    origin: tuple[Any, ...] = ()
    """The variable and the fields that lead to the same object; empty for a new one."""
    parts: tuple[Value, ...] = ()
    """What unpacking it gives."""

    @property
    def is_shared(self) -> bool:
        """Whether a copy would lose an identity."""
        return bool(self.origin) and not is_immutable(self.annotation)

    @property
    def variables(self) -> tuple[Any, ...]:
        """The variables whose objects it is, contains, or is a field of."""
        if self.origin[:1] == (CONTAINING,):
            return self.origin[1:]
        return self.origin[:1] if self.is_shared else ()

    @property
    def json(self) -> Term:
        """Its JSON form. A list or a dict may otherwise be an Array or a Map."""
        is_ready = not get_origin(self.annotation) or self.term.function in ("json", "list", "dict", "append")
        return self.term if is_ready else term("json", self.term)


def built(found: Term, annotation: Any, *parts: Value) -> Value:
    """Returns a new object that contains some values."""
    origin = (CONTAINING, *(name for each in parts for name in each.variables))
    return Value(found, annotation, origin if any(each.is_shared for each in parts) else ())


class Conversions:
    """The conditions of one path. Every method raises Unsupported for what only a worker can do."""

    def __init__(self, is_standalone: bool) -> None:
        self.conditions: list[Term] = []
        self.is_standalone = is_standalone

    def require(self, test: Term) -> None:
        """Takes the path only if a test holds."""
        if test == FALSE:
            raise Unsupported
        if test != TRUE and test not in self.conditions:
            self.conditions.append(test)

    @contextlib.contextmanager
    def only_if(self, test: Term) -> Iterator[None]:
        """Limits the requirements of a block to the case that a test holds."""
        count = len(self.conditions)
        yield
        if added := self.conditions[count:]:
            self.conditions[count:] = [term("if", test, all_of(added), True)]

    def held_as(self, annotation: Any) -> Any:
        """Returns the plain form of the annotation of a variable, an argument or a result, or else an opaque one."""
        try:
            return annotation if isinstance(annotation, Opaque) else plain(annotation)
        except Unsupported:
            if not self.is_standalone:
                raise
            return opaque(annotation)

    def check(self, found: Term, annotation: Any) -> None:
        """Requires a computed scalar to be one of its literals. The server has checked what has entered the run."""
        if choices := [it for each in members_of(annotation) if get_origin(each) is Literal for it in get_args(each)]:
            self.require(term("contains", [*choices, None], found))
            self.require(has_class(found, type(choices[0])))

    def part(self, found: Term, annotation: Any, origin: tuple[Any, ...], accepts_int: bool = False) -> Value:
        """Returns a field or an item. JSON may have other classes than its annotation says, and larger numbers."""
        if self.is_standalone and {*members_of(annotation)} == {datetime}:
            return Value(term("@time", found), opaque(annotation))
        if (cls := plain(annotation)) in SCALARS:
            self.require(has_class(found, cls, accepts_int))
        return Value(found, cls, origin)

    def unpacked(self, value: Value) -> tuple[Value, ...]:
        """Returns the items of a tuple whose length is known; none for other values."""
        match value.annotation:
            case Opaque([row]) if get_origin(row) is tuple and ... not in get_args(row):
                items = enumerate(get_args(row))
                return tuple(self.part(term("getitem", value.term, at), each, SHARED) for at, each in items)
        return value.parts

    def scalar(self, value: Value) -> Value:
        """Returns a value if it is a scalar."""
        if isinstance(value.annotation, Opaque) and {*value.annotation.members} <= {*SCALARS}:
            unwrapped = term("getitem", value.term, WRAPPER)
            value = Value(term("if", term("ok", unwrapped), unwrapped, value.term), Any)
        if value.annotation is Any:
            size, text = term("abs", value.term), term("str", value.term)
            self.require(term("if", term("ok", size), term("lt", size, 2**63 - 1), term("ok", text)))
            return Value(value.term, NoneType)
        if value.annotation not in SCALARS:
            raise Unsupported
        return value

    def converted(self, value: Value, annotation: Any, accepts_int: bool = False) -> Value:
        """Returns a value in the form that an annotation reads as the same. `accepts_int` lets an int be a float."""
        target, given = self.held_as(annotation), value.annotation
        is_loose = target is Any or (get_origin(target) is get_origin(given) and get_args(target)[-1:] == (Any,))
        if target in SCALARS:
            value = self.scalar(value)
            self.require(has_class(value.term, target, accepts_int))
            self.check(value.term, annotation)
        elif isinstance(target, Opaque) and len(target.members) > 1 and given in target.members:
            is_wrapped = not getattr(codec_for(annotation), "stands_alone", True)
            member = self.converted(value, given).term
            wrapped = term("if", term("is_none", member), None, {WRAPPER: member}) if is_wrapped else member
            return value._replace(term=wrapped, annotation=target)
        elif given != target and value.term != NONE and not (is_loose and (is_json(given) or given is float)):
            raise Unsupported
        return value._replace(term=value.json)


def common_annotation(values: list[Value]) -> Any:
    """Returns the annotation that all values other than None have; Any if there is none."""
    found = {each.annotation for each in values if each.term != NONE}
    return found.pop() if len(found) == 1 and NoneType not in found else Any
