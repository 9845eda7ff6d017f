"""Defines a symbolic value: a term, with the type and the identity of the Python object that it stands for.

The server has no identities, and copies a value when it is assigned. That is exact only while nothing changes the
object or can tell it from a copy, so each value also knows its *origin*:

    order                   ("order",)                  the object of a variable
    order.lines             ("order", "lines")          a field of that object
    line, in a `for` loop   (Loop,)                     the current item of a list that has an origin
    order.lines[0]          SHARED                      held by another object
    [order, other]          (CONTAINING, "order", ...)  a new object with shared parts
    total + 1, []           ()                          a new object
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple, get_origin

from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_SCALAR, UNKNOWN_TYPE, is_immutable
from littlehorse.durable.compiler.shortcuts.terms import NONE, Term, term
from littlehorse.durable.compiler.spec.annotations import Annotation


@dataclass(eq=False)
class Loop:
    """A `for` statement. The server has its cursor in the variables `name` and `end_name`."""

    name: str
    step: int | None
    """The step of a range, or None for a list.

    The two variables hold the next number and the stop of a range, or the next index and the list.
    """
    item: Annotation = int
    origin: Origin = ()
    """The origin of the list."""
    target: str = ""
    """The variable that is the same object as the current item."""

    @property
    def end_name(self) -> str:
        """The name of the variable with the stop of the range, or with the list."""
        return f"{self.name}-end"


Holder = str | Loop
Origin = tuple[Holder, ...]

SHARED: Origin = ("",)
CONTAINING = "+"


class Value(NamedTuple):
    """A symbolic value: the object that a worker would read from `term` by a plain or opaque `annotation`."""

    term: Term
    annotation: Annotation
    origin: Origin = ()
    parts: tuple[Value, ...] = ()
    """The values that unpacking gives, if their number is known."""

    @property
    def is_shared(self) -> bool:
        """Whether the object, or a part of it, is mutable and also held elsewhere."""
        return bool(self.origin) and not is_immutable(self.annotation)

    @property
    def holders(self) -> Origin:
        """The variables that hold this object, a part of it, or the object of which it is a field."""
        if self.origin[:1] == (CONTAINING,):
            return self.origin[1:]
        return self.origin[:1] if self.is_shared else ()

    @property
    def json(self) -> Term:
        """The term for the value as JSON. In `term`, a list or a dict may be an Array or a Map of the contract."""
        is_ready = not get_origin(self.annotation) or self.term.function in ("json", "list", "dict", "append")
        return self.term if is_ready else term("json", self.term)


NO_VALUE = Value(NONE, UNKNOWN_SCALAR)
"""The symbolic value of None."""


def built(whole: Term, annotation: Annotation, *parts: Value) -> Value:
    """Returns a new object that contains some values."""
    if not any(part.is_shared for part in parts):
        return Value(whole, annotation)
    return Value(whole, annotation, (CONTAINING, *(holder for part in parts for holder in part.holders)))


def common_annotation(values: Iterable[Value]) -> Annotation:
    """Returns the annotation that all values other than None have; UNKNOWN_TYPE if there is none."""
    annotations = {value.annotation for value in values if value.term != NONE}
    return annotations.pop() if len(annotations) == 1 and UNKNOWN_SCALAR not in annotations else UNKNOWN_TYPE
