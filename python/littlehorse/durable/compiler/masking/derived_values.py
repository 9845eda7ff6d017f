"""Defines the abstract values on which frozen code is interpreted.

A `Datum` stands for all objects that one expression ever creates, and a `Value` is the set of those that an expression
may give. After

    lines = [f"{pin}!"]

the value of `lines` has one datum for the list. Its `parts` contain the datum of the string, and the `inputs` of the
string contain the source `pin`. Parts and inputs are kept apart because a change of a part, as in `lines[0].append(x)`,
reaches everything that contains it.

Sets only grow, so the interpretation ends. That can take cubic time, so each step is paid for from a budget.

A *source* is where data enters a run, such as a parameter or the outcome of a task (`format/flows.py`).
"""

from __future__ import annotations

import ast
import itertools
from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from functools import cached_property

from littlehorse._values.classes import is_record_type
from littlehorse.durable.analysis.names import Function
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.flows import Source

ANY = "*"
"""The key of an argument whose position is unknown, and of the parts that any attribute may give."""

_STEP_COST = 40
"""The fixed cost of an operation on a set. Each member of the set costs 1 more."""


class OverBudget(Exception):
    """An interpretation has used up its budget. Its sets are incomplete, and must not be used."""


@dataclass(eq=False)
class Datum:
    """All objects that one expression creates."""

    parts: defaultdict[str, Value] = field(default_factory=lambda: defaultdict(set))
    """The objects that these objects contain, by attribute name."""
    inputs: Value = field(default_factory=set)
    """The objects from which these objects are computed."""
    source: Source = ""
    code: object = None
    """What a call of the datum executes: a `Closure`, a frozen class, a task, a workflow, or an object of a library."""
    cls: type | None = None
    """Its class, if that is frozen or it is a list, dict or set."""
    number: int = field(default_factory=itertools.count().__next__)

    @cached_property
    def without_parts(self) -> Datum:
        """A datum that shares only this datum's set of inputs.

        A value that is read from this datum refers to it, instead of copying all the inputs.
        """
        return Datum(inputs=self.inputs)


Value = set[Datum]
_NOTHING: Value = set()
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
    """All calls of a function that are reached through the same chain of calls. They share their variables."""

    function: Closure
    chain: tuple[Hashable, ...]
    """The expressions of the first two calls, counted from the workflow function, and of the last call."""
    variables: dict[str, Value]
    result: Value = field(default_factory=set)
    raised: Datum = field(default_factory=Datum)
    """The exceptions of the call as `parts`, and the values that their messages may quote as `inputs`."""
    generator: Datum | None = None
    """Has the yielded values as its parts."""


def union(values: Iterable[Value]) -> Value:
    """Returns all data in some values."""
    return _NOTHING.union(*values)


def in_order(value: Value) -> list[Datum]:
    """Returns the data of a value in the order of their creation.

    The order of calls can affect the result, and the order of a set differs between processes.
    """
    return sorted(value, key=lambda datum: datum.number)


class Values:
    """Creates and changes data. The subclass `Calls` adds calls, and `Interpreter` adds statements and expressions."""

    def __init__(self, budget: int) -> None:
        self._budget = budget
        self._has_grown = True
        self._data: dict[Hashable, Datum] = {}
        self._callbacks: Value = set()
        """The data of frozen functions, tasks and workflows."""
        self._call: Call | None = None
        """The call that is being interpreted; None outside the workflow function."""
        self._raised = Datum()
        """Takes the exceptions of the current statement."""
        self._raised_in_branches = Datum()
        """What is raised outside the workflow function, and may come out of a future."""

    def _spend(self, steps: int, members: int = 0) -> None:
        """Subtracts work from the budget. Raises OverBudget.

        Work is counted instead of timed, so that a deployment and its workers come to the same result.
        """
        self._budget -= steps * _STEP_COST + members
        if self._budget < 0:
            raise OverBudget

    def _union(self, values: list[Value]) -> Value:
        self._spend(1 + len(values) // 4, sum(map(len, values)))
        return union(values)

    def _parts_of(self, value: Value) -> Value:
        """Returns what indexing or iterating can give."""
        return self._union([parts for datum in value for parts in datum.parts.values()])

    def _add(self, target: Value, value: Value) -> None:
        self._spend(1, len(value))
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
        """Returns the datum for a key in the current call, and adds `inputs` to it.

        The key is usually the node of an expression. If it is a string, all calls share the datum. An opaque datum is
        its own part, because nothing is known about its contents.
        """
        key = key if isinstance(key, str) else (self._call, key)
        datum = self._data.get(key)
        if datum is None:
            datum = self._data[key] = Datum(code=code, cls=cls)
            if isinstance(code, (Closure, *DEFINITION_CLASSES)):
                self._callbacks.add(datum)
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
        """Returns the items of a value, or its attribute `name`. The result also derives from the value's inputs."""
        if name is None:
            found = self._parts_of(value)
        else:
            found = self._union([datum.parts[key] for datum in value for key in (name, ANY) if key in datum.parts])
        return found | {self._datum((node, "read"), (*indexes, {datum.without_parts for datum in value}))}

    def _store(self, value: Value, stored: Value, key: Iterable[Datum] = (), name: str = ANY) -> None:
        """Adds `stored` to the objects in `value`, as an item under `key` or as the attribute `name`.

        Attributes are kept apart only for objects whose class is known and is not a record type.
        """
        keys = set(key)
        for datum in value:
            is_plain = datum.cls is not None and not is_record_type(datum.cls)
            self._add(datum.parts[name if is_plain else ANY], stored)
            if keys:
                self._add(datum.inputs, keys)

    def _raise(self, raised: Datum, into: Datum | None = None) -> None:
        """Passes on exceptions, by default to the current statement."""
        into = into or self._raised
        self._add(into.parts[ANY], raised.parts[ANY])
        self._add(into.inputs, raised.inputs)
