"""Builds the edge of each path, and finds the variables that the edges read.

An edge has the conditions of its path, and one mutation for each variable that the path assigns. It also writes the
hidden variables from which a worker can rebuild the frame, because the next edge may not apply.

In the other direction, a worker may allow shortcuts at a point only after it has written the variables that the
following edges read. These are the *needs* of the point. They are found like live variables: a point needs what its
edges read, and what the next points need unless the edge writes it.

A *path* is one way through the code from a point to the next. A *hidden variable* is a variable of the WfSpec that the
source does not have, and a *temporary* is a local variable that lowering has added.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from littlehorse._definitions import spec_extensions as names
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.shortcuts.annotations import Opaque
from littlehorse.durable.compiler.shortcuts.calls import Arrival
from littlehorse.durable.compiler.shortcuts.paths import Path
from littlehorse.durable.compiler.shortcuts.points import HIDDEN, Kept, Locals, Point, Slot
from littlehorse.durable.compiler.shortcuts.terms import (
    CONSTANT,
    VARIABLE,
    Term,
    Unsupported,
    all_of,
    leaves,
    message,
    variable,
)
from littlehorse.durable.compiler.shortcuts.values import Loop, Value
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.model.wf_spec_pb2 import Edge

_BYTES_MAX = 640 << 10
"""Size of all shortcuts, which leaves room for the rest of a WfSpec in the server's record."""

_OF_HANDLERS = (names.ACTION_VARIABLE, names.OPERAND_VARIABLE, names.ERROR_VARIABLE)
_OWN = "+"
"""A prefix that marks a need which only an earlier shortcut can meet.

Either shortcuts change the object of the variable, or no worker can write the variable.
"""


class _Shortcut(NamedTuple):
    sink: Point | None
    """None if the run ends."""
    arrival: Arrival
    edge: Edge
    reads: set[str]
    writes: set[str]


class Edges:
    """The edges of a function, before they are added to its WfSpec."""

    def __init__(self, graph: Graph, function: Blocks, variables: Locals) -> None:
        self._graph = graph
        self._function = function
        self._variables = variables
        self._shortcuts: dict[Point, list[_Shortcut]] = defaultdict(list)
        self._bytes = 0
        self._stored = dict(variables.stored)
        """The names of the variables in the WfSpec, by their Python names. It includes those of `except ... as`."""
        if variables.is_standalone:
            self._stored |= {name: names.ERROR_VARIABLE + name for name in variables.errors}

    def slots_of(self, point: Point) -> dict[str, Slot]:
        """Returns the temporaries that a worker needs to rebuild the frame at a point."""
        live = self._function.live[point.pc]
        return {
            name: slot for name, slot in point.slots.items() if name in live or (isinstance(slot, Loop) and slot.target)
        }

    def add(self, arrival: Arrival, node: str, sink: Point | None) -> None:
        """Adds the edge from the start of a path to a node. `sink` is the node's point, or None if the run ends."""
        path = arrival.path
        writes = self._writes(arrival, sink)
        conditions = _needed_conditions(path.conditions, writes)
        edge = Edge(sink_node_name=node, condition=message(all_of(conditions)) if conditions else None)
        for name, value in _in_order(writes):
            edge.variable_mutations.add(lhs_name=name, operation="ASSIGN", rhs_assignment=message(value))
        self._bytes += edge.ByteSize()
        if self._bytes > _BYTES_MAX:
            raise Unsupported
        written = {*writes, *(_OWN + name for name in writes)}
        self._shortcuts[path.start].append(_Shortcut(sink, arrival, edge, self._reads(path, writes), written))

    def _writes(self, arrival: Arrival, sink: Point | None) -> dict[str, Term]:
        """Returns the terms that an edge assigns, by the names of the variables in the WfSpec."""
        writes = dict(arrival.writes)
        for name, value in arrival.path.values.items():
            if name in self._stored and isinstance(value, Value):
                writes[self._stored[name]] = value.term
        if sink is not None:
            writes |= self._frame_writes(arrival.path, sink)
        # Assigning a variable to itself is left out, except for the exception, which an edge raises by writing it.
        return {name: value for name, value in writes.items() if value != variable(name) or name == names.EXCEPTION}

    def _frame_writes(self, path: Path, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables by which a worker can rebuild the frame at a point.

        Raises Unsupported if later code reads a value of this path for which the server has no variable.
        """
        slots = self.slots_of(sink)
        live = self._function.live[sink.pc] | self._variables.captured
        # A worker could not rebuild an assigned local that the WfSpec lacks, or a variable that is still the item of a
        # loop whose cursor the point does not keep.
        lost_variables = (path.values.keys() & live) - self._function.temporaries - self._stored.keys()
        live_items = {loop.target for loop in self._variables.loops.values()} & live
        lost_items = live_items - {slot.target for slot in slots.values() if isinstance(slot, Loop)}
        if lost_variables or lost_items:
            raise Unsupported
        writes: dict[str, Term] = {}
        for name, slot in slots.items():
            # A worker takes a copy from its variable, so both must still be equal if the path has assigned either.
            if isinstance(slot, Kept) and slot.is_copy:
                if {name, slot.name} & path.values.keys() and path.read(name).term != path.read(slot.name).term:
                    raise Unsupported
            elif name not in path.values:
                continue
            elif isinstance(slot, Loop):
                cursor = path.cursor(name)
                writes[slot.name] = cursor.next
                writes[slot.end_name] = cursor.end
            elif isinstance(slot, Kept) and not path.read(name).is_shared:
                writes[slot.name] = path.storable(path.read(name), slot.annotation)
            else:
                raise Unsupported
        return writes

    def _reads(self, path: Path, writes: dict[str, Term]) -> set[str]:
        """Returns the variables that an edge reads. Those that a worker cannot supply also appear with `_OWN`."""
        reads = {name for value in (*path.conditions, *writes.values()) for name in leaves(value, VARIABLE)}
        reads -= {names.EXCEPTION, names.CANCELLING}  # the server writes these
        own = {name for name in reads if name.startswith(_OF_HANDLERS)}
        for name, stored in self._stored.items():
            if stored in reads and (name in path.changed or _is_opaque(path, name)):
                own.add(stored)
        return reads | {_OWN + name for name in own}

    def reached(self, start: Point) -> set[Point]:
        """Returns all points that shortcuts can reach from `start`, including `start` itself."""
        reached = set()
        pending = [start]
        while pending:
            point = pending.pop()
            reached.add(point)
            pending += {shortcut.sink for shortcut in self._shortcuts.get(point, ()) if shortcut.sink} - reached
        return reached

    @functools.cached_property
    def _needs(self) -> dict[Point | None, set[str]]:
        needs: dict[Point | None, set[str]] = defaultdict(set)
        has_grown = True
        while has_grown:
            has_grown = False
            for point, shortcuts in reversed(self._shortcuts.items()):
                count = len(needs[point])
                for shortcut in shortcuts:
                    needs[point] |= shortcut.reads | (needs[shortcut.sink] - shortcut.writes)
                has_grown |= len(needs[point]) > count
        return needs

    def needs_of(self, point: Point) -> list[str] | None:
        """Returns the variables that the shortcuts after a point read, or None if a worker cannot supply them."""
        needs = sorted(self._needs[point])
        return None if any(name.startswith(_OWN) for name in needs) else needs

    def apply(self) -> set[str]:
        """Adds the nodes and the edges to the WfSpec, and returns the hidden variables that they use."""
        nodes = self._graph.thread.nodes
        used: set[str] = set()
        shortcuts = [(point, shortcut) for point, outgoing in self._shortcuts.items() for shortcut in outgoing]
        for _, shortcut in shortcuts:
            for name, node in shortcut.arrival.nodes.items():
                nodes[name].CopyFrom(node)
                if node.HasField("sleep"):
                    used.add(names.NOW)
            for name, thread in shortcut.arrival.threads.items():
                self._graph.request.thread_specs[name].CopyFrom(thread)
        for point, shortcut in shortcuts:
            if point.node in nodes:  # a fan-out has its nodes only if a path enters it
                nodes[point.node].outgoing_edges.append(shortcut.edge)
                used |= shortcut.reads | shortcut.writes
        return {name for name in used if name.startswith(HIDDEN)}


def _needed_conditions(conditions: list[Term], writes: dict[str, Term]) -> list[Term]:
    """Returns the conditions without each `ok(x)` for which the edge evaluates `x` anyway.

    Such a condition is redundant, because the server does not take a shortcut whose mutation or condition fails.
    """
    evaluated = set(writes.values())
    for condition in conditions:
        if condition.arguments and condition.arguments[0].function == "is_none":
            evaluated.add(condition.arguments[0].arguments[0])

    def is_implied(condition: Term) -> bool:
        if condition.function != "ok":
            return False
        return condition.arguments[0].function in (CONSTANT, VARIABLE) or condition.arguments[0] in evaluated

    return [condition for condition in conditions if not is_implied(condition)]


def _is_opaque(path: Path, name: str) -> bool:
    """Returns whether a variable needs the encoding of the contract, which a worker writes only for parameters."""
    if name in path.variables.parameters:
        return False
    return isinstance(path.retained_as(path.variables.annotation_of(name)), Opaque)


def _in_order(writes: dict[str, Term]) -> Iterator[tuple[str, Term]]:
    """Yields the assignments in an order in which each variable is read before it is overwritten.

    The terms refer to the values at the start of the path, but the server applies mutations one after another. Raises
    Unsupported if there is no such order, as for `a, b = b, a`.
    """
    pending = {name: set(leaves(value, VARIABLE)) - {name} for name, value in writes.items()}
    while pending:
        still_read = set[str]().union(*pending.values())
        ready = [name for name in pending if name not in still_read]
        if not ready:  # they exchange values
            raise Unsupported
        for name in ready:
            del pending[name]
            yield name, writes[name]
