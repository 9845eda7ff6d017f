"""Collects the conditions under which the server holds the same value as a worker would.

A task may return 1 where its annotation says `float`, and JSON may have any number in a field of type `int`. A worker
would convert or refuse these. The server does neither, so the path gets a condition on the class of the value, and the
rare run that fails it is continued by a worker.

`Conversions` is the base class of a path. Its subclasses add expressions (`Expressions`), statements (`Path`) and
exception handlers (`Route`).

A *path* is one way through the code from an await to the next, and a *term* is an expression that the server evaluates
(`terms.py`). `annotations.py` defines plain and opaque annotations.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from datetime import datetime
from typing import Literal, get_args, get_origin

from littlehorse._values.converter import codec_for
from littlehorse._values.converter.reflection import members_of
from littlehorse._values.converter.unions import WRAPPER
from littlehorse.durable.compiler.shortcuts.annotations import (
    UNKNOWN_SCALAR,
    UNKNOWN_TYPE,
    Opaque,
    is_json,
    opaque,
    plain,
)
from littlehorse.durable.compiler.shortcuts.terms import (
    FALSE,
    NONE,
    SCALARS,
    TIME,
    TRUE,
    Term,
    Unsupported,
    all_of,
    has_class,
    term,
    unless_none,
)
from littlehorse.durable.compiler.shortcuts.values import SHARED, Origin, Value
from littlehorse.durable.compiler.spec.annotations import Annotation

_INT_MAX = 2**63 - 1


class Conversions:
    """The conditions of one path. Every method raises Unsupported for what only a worker can do."""

    def __init__(self, is_standalone: bool) -> None:
        self.conditions: list[Term] = []
        self.is_standalone = is_standalone

    def require(self, test: Term) -> None:
        """Adds a condition to the path. Raises Unsupported if the condition is never true."""
        if test == FALSE:
            raise Unsupported
        if test != TRUE and test not in self.conditions:
            self.conditions.append(test)

    @contextlib.contextmanager
    def only_if(self, test: Term) -> Iterator[None]:
        """Makes the conditions that are added inside the `with` statement apply only if `test` is true."""
        count = len(self.conditions)
        yield
        added = self.conditions[count:]
        if added:
            self.conditions[count:] = [term("if", test, all_of(added), True)]

    def retained_as(self, annotation: Annotation) -> Annotation:
        """Returns the plain annotation by which the server holds a variable, an argument or a result.

        If there is none, a standalone workflow gets an `Opaque`, and any other workflow raises Unsupported.
        """
        if isinstance(annotation, Opaque):
            return annotation
        try:
            return plain(annotation)
        except Unsupported:
            if not self.is_standalone:
                raise
            return opaque(annotation)

    def require_literal(self, scalar: Term, annotation: Annotation) -> None:
        """Requires a computed scalar to be among the values of its `Literal` annotation, if it has one.

        Values from outside need no such condition, because the server checks them when they enter the run.
        """
        literals = [member for member in members_of(annotation) if get_origin(member) is Literal]
        choices = [choice for literal in literals for choice in get_args(literal)]
        if choices:
            self.require(term("contains", [*choices, None], scalar))
            self.require(has_class(scalar, type(choices[0])))

    def part(self, part: Term, annotation: Annotation, origin: Origin, accepts_int: bool = False) -> Value:
        """Returns a field or an item of a JSON value, and requires a scalar to have the annotated class.

        The condition is needed because JSON may contain other classes than the annotation says, and larger numbers.
        """
        if self.is_standalone and {*members_of(annotation)} == {datetime}:
            return Value(term(TIME, part), opaque(annotation))
        cls = plain(annotation)
        if isinstance(cls, type) and cls in SCALARS:
            self.require(has_class(part, cls, accepts_int))
        return Value(part, cls, origin)

    def unpacked(self, value: Value) -> tuple[Value, ...]:
        """Returns the items of a tuple whose length is known, and an empty tuple for any other value."""
        match value.annotation:
            case Opaque([row]) if get_origin(row) is tuple and ... not in get_args(row):
                items = enumerate(get_args(row))
                return tuple(self.part(term("getitem", value.term, index), item, SHARED) for index, item in items)
        return value.parts

    def scalar(self, value: Value) -> Value:
        """Returns a value as a scalar. If its type is unknown, the path gets the condition that it is a scalar."""
        if isinstance(value.annotation, Opaque) and {*value.annotation.members} <= {*SCALARS}:
            # The contract has no unions, so the value of a union may be inside `{"value": ...}`.
            unwrapped = term("getitem", value.term, WRAPPER)
            value = Value(term("if", term("ok", unwrapped), unwrapped, value.term), UNKNOWN_TYPE)
        if value.annotation is UNKNOWN_TYPE:
            # `abs` works only for a number, which must fit in 64 bits. Any other value is a scalar if `str` works for
            # it.
            size = term("abs", value.term)
            has_text = term("ok", term("str", value.term))
            self.require(term("if", term("ok", size), term("lt", size, _INT_MAX), has_text))
            return Value(value.term, UNKNOWN_SCALAR)
        if value.annotation not in SCALARS:
            raise Unsupported
        return value

    def converted(self, value: Value, annotation: Annotation, accepts_int: bool = False) -> Value:
        """Returns a value in the encoding of an annotation, so that a worker would read it back unchanged.

        With `accepts_int`, an int is also valid where the annotation says `float`.
        """
        target = self.retained_as(annotation)
        given = value.annotation
        if isinstance(target, type) and target in SCALARS:
            value = self.scalar(value)
            self.require(has_class(value.term, target, accepts_int))
            self.require_literal(value.term, annotation)
        elif isinstance(target, Opaque) and len(target.members) > 1 and given in target.members:
            member = self.converted(value, given).term
            if not getattr(codec_for(annotation), "stands_alone", True):
                member = unless_none(member, {WRAPPER: member})
            return value._replace(term=member, annotation=target)
        elif given != target and value.term != NONE and not _takes_as_json(target, given):
            raise Unsupported
        return value._replace(term=value.json)


def _takes_as_json(target: Annotation, given: Annotation) -> bool:
    """Returns whether `given` is plain JSON, and `target` is `Any` or the same container with items of any type."""
    is_same_container = get_origin(target) is get_origin(given) and get_args(target)[-1:] == (UNKNOWN_TYPE,)
    return (target is UNKNOWN_TYPE or is_same_container) and (is_json(given) or given is float)
