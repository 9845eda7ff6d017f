"""Defines the abstract values on which frozen code is interpreted.

A `Datum` stands for all objects that one expression ever creates, and a `Value` is the set of those that an expression
may give. After

    lines = [f"{pin}!"]

`lines` has one datum, whose `parts` have the datum of the text, whose `inputs` have the source `pin`. Parts and inputs
are kept apart because a change of a part, as in `lines[0].append(x)`, reaches everything that contains it.

Sets only grow, so the interpretation ends.
"""

from __future__ import annotations

import ast
import itertools
from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field

from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.names import Function
from littlehorse.durable.format.flows import Source
from littlehorse.values.classes import is_record_type

ANY = "*"
"""The key of an argument whose position is unknown, and of the parts that any attribute may give."""


@dataclass(eq=False)
class Datum:
    """All objects that one expression creates."""

    parts: defaultdict[str, Value] = field(default_factory=lambda: defaultdict(set))
    """What they contain, by attribute."""
    inputs: Value = field(default_factory=set)
    """What they are computed from."""
    source: Source = ""
    code: object = None
    """What calling it does: a `Closure`, a frozen class, a task or a workflow, or any object of a library."""
    cls: type | None = None
    """Its class, if that is frozen or it is a list, dict or set."""
    number: int = field(default_factory=itertools.count().__next__)


Value = set[Datum]
Arguments = list[tuple[int | str, Value]]
"""Values with their positions, their keywords or ANY."""


@dataclass(eq=False)
class Closure:
    """A frozen function."""

    node: Function
    unit: Unit
    outer: Call | None = None
    """The call in which it was defined."""
    owner: type | None = None
    """The class of a method, if that is known."""
    receiver: Value = field(default_factory=set)
    """The objects of a bound method."""


@dataclass(eq=False)
class Call:
    """The calls of a function through one chain of others."""

    function: Closure
    chain: tuple[Hashable, ...]
    """The expressions of the first two calls from the workflow function on, and that of the last one."""
    variables: dict[str, Value]
    result: Value = field(default_factory=set)
    raised: Datum = field(default_factory=Datum)
    """Its parts are the exceptions, and its inputs what these may quote."""
    generator: Datum | None = None
    """Has the yielded values as its parts."""


def union(values: Iterable[Value]) -> Value:
    """Returns all data in some values."""
    return set[Datum]().union(*values)


def in_order(value: Value) -> list[Datum]:
    """Returns data by age. The order of calls can affect the result, and that of a set differs between processes."""
    return sorted(value, key=lambda datum: datum.number)


def parts_of(value: Value) -> Value:
    """Returns what indexing or iterating can give."""
    return {part for datum in value for parts in datum.parts.values() for part in parts}


def sources_of(value: Value) -> list[Source]:
    """Returns the sources from which a value or any part of it derives."""
    seen = set(value)
    pending = list(value)
    while pending:
        datum = pending.pop()
        new = datum.inputs.union(*datum.parts.values()) - seen
        seen |= new
        pending += new
    return sorted({datum.source for datum in seen} - {""})


class Values:
    """Creates and changes data. It is the first of three layers: `Calls` and `Derivation` add the language."""

    def __init__(self) -> None:
        self._has_grown = True
        self._data: dict[Hashable, Datum] = {}
        self._call: Call | None = None
        """The call that is being interpreted; None outside the workflow function."""
        self._raised = Datum()
        """Takes the exceptions of the current statement."""
        self._raised_in_branches = Datum()
        """What is raised outside the workflow function, and may come out of a future."""

    def _add(self, target: Value, value: Value) -> None:
        if not value <= target:
            target |= value
            self._has_grown = True

    def _datum(
        self,
        key: Hashable,
        inputs: Iterable[Value] = (),
        *,
        is_opaque: bool = False,
        code: object = None,
        cls: type | None = None,
    ) -> Datum:
        """Returns the datum of an expression in the current call; for a text, one that all calls share.

        An opaque datum is its own part, because nothing is known about its inside.
        """
        key = key if isinstance(key, str) else (self._call, key)
        datum = self._data.get(key)
        if datum is None:
            datum = self._data[key] = Datum(code=code, cls=cls)
            if is_opaque:
                datum.parts[ANY].add(datum)
        for value in inputs:
            self._add(datum.inputs, value)
        return datum

    def _source(self, name: Source) -> Datum:
        datum = self._datum(name, is_opaque=True)
        datum.source = name
        return datum

    def _read(self, node: ast.AST, value: Value, *indexes: Value, name: str | None = None) -> Value:
        """Returns the items of a value, or its attribute with a name. They derive from what the value does."""
        if name is None:
            found = parts_of(value)
        else:
            found = union(datum.parts[name] | datum.parts[ANY] for datum in value)
        return found | {self._datum((node, "read"), (*indexes, *(datum.inputs for datum in value)))}

    def _store(self, value: Value, stored: Value, key: Iterable[Datum] = (), name: str = ANY) -> None:
        """Makes a value an item under a key, or an attribute with a name. Only plain objects keep attributes apart."""
        for datum in value:
            is_plain = datum.cls is not None and not is_record_type(datum.cls)
            self._add(datum.parts[name if is_plain else ANY], stored)
            self._add(datum.inputs, set(key))

    def _raise(self, raised: Datum, into: Datum | None = None) -> None:
        """Passes on exceptions, by default to the current statement."""
        into = into or self._raised
        self._add(into.parts[ANY], raised.parts[ANY])
        self._add(into.inputs, raised.inputs)
