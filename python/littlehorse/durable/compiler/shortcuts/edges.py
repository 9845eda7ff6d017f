"""Builds the edge of each path, and finds the variables that the edges read."""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

from littlehorse.definitions import spec_extensions as names
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.shortcuts import terms
from littlehorse.durable.compiler.shortcuts.annotations import Opaque
from littlehorse.durable.compiler.shortcuts.calls import Arrival
from littlehorse.durable.compiler.shortcuts.paths import Kept, Locals, Loop, Path, Point
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, leaves, message, variable
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.model.wf_spec_pb2 import Edge

_BYTES_MAX = 640 << 10
"""Size of all shortcuts, which leaves room for the rest of a WfSpec in the server's record."""

_OF_HANDLERS = (names.ACTION_VARIABLE, names.OPERAND_VARIABLE, names.ERROR_VARIABLE)
_OWN = "+"
"""Precedes a variable that shortcuts need as they have written it, because they change it or no worker can write it."""


class _Shortcut(NamedTuple):
    sink: Point | None
    arrival: Arrival
    edge: Edge
    reads: set[str]
    writes: set[str]


class Edges:
    """The edges of a function, before they are added to its WfSpec."""

    def __init__(self, graph: Graph, function: Blocks, variables: Locals) -> None:
        self._graph, self._function, self._variables, self._bytes = graph, function, variables, 0
        self._shortcuts: dict[Point, list[_Shortcut]] = defaultdict(list)
        errors = {name: names.ERROR_VARIABLE + name for name in variables.errors if variables.is_standalone}
        self._stored = variables.stored | errors

    def slots_of(self, point: Point) -> dict[str, Any]:
        """Returns the temporaries that a worker needs at a point."""
        live = self._function.live[point.pc]
        return {name: it for name, it in point.slots.items() if name in live or (isinstance(it, Loop) and it.target)}

    def _kept_across(self, path: Path, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables by which a worker can rebuild the frame at a point."""
        writes, slots, live = {}, self.slots_of(sink), self._function.live[sink.pc] | self._variables.captured
        items = {each.target for each in self._variables.loops.values()} & live
        unnamed = (path.values.keys() & live) - self._function.temporaries - self._stored.keys()
        if unnamed or items - {each.target for each in slots.values() if isinstance(each, Loop)}:
            raise Unsupported
        for name, slot in slots.items():
            if isinstance(slot, Kept) and slot.is_copy:
                if {name, slot.name} & path.values.keys() and path.read(name).term != path.read(slot.name).term:
                    raise Unsupported
            elif name not in path.values:
                continue
            elif isinstance(slot, Loop):
                writes[slot.name], writes[f"{slot.name}-end"] = path.cursor(name)[1:]
            elif not isinstance(slot, Kept) or path.read(name).is_shared:
                raise Unsupported
            else:
                writes[slot.name] = path.storable(path.read(name), slot.annotation)
        return writes

    def add(self, arrival: Arrival, node: str, sink: Point | None) -> None:
        """Adds the edge to a node. Without a point, the run ends there."""
        path, stored = arrival.path, self._stored
        writes = arrival.writes | {stored[name]: it.term for name, it in path.values.items() if name in stored}
        writes |= {} if sink is None else self._kept_across(path, sink)
        writes = {name: it for name, it in writes.items() if it != variable(name) or name == names.EXCEPTION}
        evaluated = {*writes.values()} | {
            it.arguments[0].arguments[0] for it in path.conditions if it.depth > 1 and it.arguments[0][0] == "is_none"
        }
        conditions = [it for it in path.conditions if it.function != "ok" or _may_fail(it.arguments[0], evaluated)]
        edge = Edge(sink_node_name=node, condition=message(terms.all_of(conditions)) if conditions else None)
        for name, each in _in_order(writes):
            edge.variable_mutations.add(lhs_name=name, operation="ASSIGN", rhs_assignment=message(each))
        self._bytes += edge.ByteSize()
        if self._bytes > _BYTES_MAX:
            raise Unsupported
        reads = {name for each in (*path.conditions, *writes.values()) for name in leaves(each, "@variable")}
        reads -= {names.EXCEPTION, names.CANCELLING}
        own = {it for name, it in stored.items() if it in reads and (name in path.changed or _is_opaque(path, name))}
        own |= {it for it in reads if it.startswith(_OF_HANDLERS)}
        reads, written = reads | {_OWN + name for name in own}, {*writes, *(_OWN + name for name in writes)}
        self._shortcuts[path.start].append(_Shortcut(sink, arrival, edge, reads, written))

    def reached(self, start: Point) -> set[Point]:
        """Returns the points to which shortcuts lead from one."""
        reached, pending = set(), [start]
        while pending:
            reached.add(point := pending.pop())
            pending += {it.sink for it in self._shortcuts.get(point, ()) if it.sink is not None} - reached
        return reached

    @functools.cached_property
    def _needs(self) -> dict[Point | None, set[str]]:
        needs: dict[Point | None, set[str]] = defaultdict(set)
        size = -1
        while size < (size := sum(map(len, needs.values()))):
            for point, shortcuts in reversed(self._shortcuts.items()):
                needs[point] = {name for it in shortcuts for name in it.reads | (needs[it.sink] - it.writes)}
        return needs

    def needs_of(self, point: Point) -> list[str] | None:
        """Returns the variables that the shortcuts from a point on read; None if a worker cannot supply them."""
        needs = sorted(self._needs[point])
        return None if any(name.startswith(_OWN) for name in needs) else needs

    def apply(self) -> set[str]:
        """Adds the nodes and the edges to the WfSpec, and returns the hidden variables that they use."""
        nodes, used = self._graph.thread.nodes, set[str]()
        shortcuts = [(point, it) for point, each in self._shortcuts.items() for it in each]
        for _, shortcut in shortcuts:
            for name, node in shortcut.arrival.nodes.items():
                nodes[name].CopyFrom(node)
                used |= {names.NOW} if node.HasField("sleep") else set()
            for name, thread in shortcut.arrival.threads.items():
                self._graph.request.thread_specs[name].CopyFrom(thread)
        for point, shortcut in (it for it in shortcuts if it[0].node in nodes):  # a fan-out may not be entered
            nodes[point.node].outgoing_edges.append(shortcut.edge)
            used |= shortcut.reads | shortcut.writes
        return {name for name in used if name.startswith("_@")}


def _may_fail(found: Term, evaluated: set[Term]) -> bool:
    """Returns whether a term needs a test of its own. Any mutation or condition that fails prevents the shortcut."""
    return found.function not in ("@constant", "@variable") and found not in evaluated


def _is_opaque(path: Path, name: str) -> bool:
    """Returns whether a variable must have the form of the contract, in which a worker writes only parameters."""
    variables = path.variables
    return name not in variables.parameters and isinstance(path.held_as(variables.annotations.get(name, Any)), Opaque)


def _in_order(writes: dict[str, Term]) -> Iterator[tuple[str, Term]]:
    """Yields mutations, each of which sees the earlier ones, that assign all terms at once."""
    pending = {name: set(leaves(each, "@variable")) - {name} for name, each in writes.items()}
    while pending:
        read = set[str]().union(*pending.values())
        if pending.keys() <= read:  # they exchange values
            raise Unsupported
        for name in [each for each in pending if each not in read]:
            del pending[name]
            yield name, writes[name]
