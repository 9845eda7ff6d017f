"""Follows the paths between the points of the workflow function, and builds an edge for each."""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import partial
from types import NoneType
from typing import Any, NamedTuple

from littlehorse.definitions.spec_extensions import AWAITED, NOW, RETURN_NODE
from littlehorse.durable.compiler.graph import START, Graph, Step
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.shortcuts import terms
from littlehorse.durable.compiler.shortcuts.calls import Arrival, passed
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut
from littlehorse.durable.compiler.shortcuts.paths import Kept, Locals, Loop, Path, Point
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, leaves, message, term, variable
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.options import RESULT
from littlehorse.model.wf_spec_pb2 import Edge, Node
from littlehorse.values.passing.unions import members_of

_FORKS_MAX = 7
"""Number of conditions at which the paths from one point divide. Each edge repeats the conditions before it."""

_BYTES_MAX = 640 << 10
"""Size of all shortcuts, which leaves room for the rest of a WfSpec in the server's record."""


class _Shortcut(NamedTuple):
    sink: Point | None
    arrival: Arrival
    edge: Edge
    reads: set[str]
    writes: set[str]


class Plan:
    """The shortcuts of a function, before they are added to its WfSpec."""

    def __init__(
        self, definition: WorkflowDefinition[..., Any], graph: Graph, function: Blocks, variables: Locals
    ) -> None:
        self.variables, self._definition, self._graph, self._function = variables, definition, graph, function
        self.points: dict[int, Point] = {}
        self.steps: dict[int, Step | FanOut] = {}
        self.has_one_return, self._bytes = False, 0
        self._shortcuts: dict[Point, list[_Shortcut]] = {}
        self._needs: dict[Point | None, set[str]] = {None: set()}
        self._incomplete: set[Point] = set()

    def explore(self) -> None:
        """Finds the shortcuts of all points, and the variables that they and those after them read."""
        self.variables.is_settled, parameters = True, self._definition.signature.parameters
        while found := [it for it in self.points.values() if it.node and it not in self._shortcuts]:
            for point in found:
                self._shortcuts[point], self._forks, path = [], 0, Path(self.variables, point)
                with self._attempt(point):
                    for name, each in parameters.items() if point.node == START else ():
                        if not {datetime, bytes} & set(members_of(each.annotation)):  # the contract checks these
                            path.check(variable(self.variables.stored[name]), each.annotation)
                    path.visited.add(point.pc)
                    self._follow(path, self._function.blocks[point.pc])
        self._needs |= {point: set() for point in self._shortcuts}
        is_changed = True
        while is_changed:
            is_changed = False
            for point, shortcuts in reversed(self._shortcuts.items()):
                needs = {name for it in shortcuts for name in it.reads | (self._needs[it.sink] - it.writes)}
                is_changed |= needs != self._needs[point]
                self._needs[point] = needs

    @contextlib.contextmanager
    def _attempt(self, start: Point) -> Iterator[None]:
        try:
            yield
        except Unsupported:
            self._incomplete.add(start)

    def _follow(self, path: Path, statements: Sequence[ast.stmt]) -> None:
        pending = list(reversed(statements))
        while not isinstance(statement := pending.pop(), ast.Raise):
            kind, *operands = _action(statement)
            if isinstance(statement, ast.If):
                holds, other = path.test(statement.test), path.fork()
                if holds.function == "@constant":
                    pending += reversed(statement.body if holds.arguments[0] else statement.orelse)
                    continue
                self._forks += 1
                if self._forks > _FORKS_MAX * (4 if self.variables.is_standalone else 1):
                    raise Unsupported
                with self._attempt(path.start):
                    other.require(holds.arguments[0] if holds.function == "not" else term("not", holds))
                    self._follow(other, [*statement.orelse, *reversed(pending)])
                path.require(holds)
                pending += reversed(statement.body)
            elif not kind:
                path.execute(statement)
            elif kind == "await":
                return self._arrive(path, self.points[operands[1].value])
            elif any(each == "finally" for each, _ in path.handlers[operands[1].value if kind == "jump" else 0 :]):
                raise Unsupported
            elif kind == "return":
                return self._return(path, operands[0])
            else:
                pc, path.handlers = operands[0].value, path.handlers[: operands[1].value]
                if pc in path.visited or (self.variables.is_standalone and self._forks >= _FORKS_MAX):
                    return self._pause(path, self.points[pc])
                path.visited.add(pc)
                pending = list(reversed(self._function.blocks[pc]))
        return None

    def _pause(self, path: Path, point: Point) -> None:
        """Ends a long path, or one that has gone round a loop, at a node that only takes the next shortcut."""
        if not self.variables.is_standalone:
            raise Unsupported
        point.node, point.handlers = f"{point.pc}-loop-INTERNAL", path.handlers
        arrival = Arrival(path, self._graph, "")
        arrival.nodes[point.node] = Node(nop={}, failure_handlers=[{"specific_failure": AWAITED}])
        self._add(arrival, point.node, point)

    def _arrive(self, path: Path, point: Point) -> None:
        step, arrival = self.steps.get(point.pc), Arrival(path, self._graph, f"_@argument{point.pc}")
        if step is None:
            raise Unsupported
        (partial(arrival.enter, step) if isinstance(step, Step) else partial(step.enter, arrival))()
        self._add(arrival, step.name, point)

    def _return(self, path: Path, node: ast.expr) -> None:
        arrival = Arrival(path, self._graph, "_@result")
        if self._definition.signature.return_annotation in (None, NoneType):
            path.passed(node, NoneType)
        else:
            content = arrival.operand(partial(passed, node, self._definition.result_type), self.has_one_return)
            content = term("masked", content) if RESULT in self.variables.masked else content
            arrival.nodes[RETURN_NODE] = Node(exit={"return_content": message(content)})
        self._add(arrival, RETURN_NODE, None)

    def slots_of(self, point: Point) -> dict[str, Any]:
        """Returns the temporaries that a worker needs at a point."""
        live = self._function.live[point.pc]
        return {name: it for name, it in point.slots.items() if name in live or isinstance(it, Loop)}

    def _kept_across(self, path: Path, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables by which a worker can rebuild the frame at a point."""
        writes, slots, live = {}, self.slots_of(sink), self._function.live[sink.pc] | self.variables.captured
        items = {each.target for each in self.variables.loops.values()} & live
        unnamed = (path.values.keys() & live) - slots.keys() - self.variables.stored.keys()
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

    def _add(self, arrival: Arrival, node: str, sink: Point | None) -> None:
        path, stored = arrival.path, self.variables.stored
        writes = arrival.writes | {stored[name]: it.term for name, it in path.values.items() if name in stored}
        writes |= {} if sink is None else self._kept_across(path, sink)
        writes = {name: it for name, it in writes.items() if it != variable(name)}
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
        reads |= {f"+{stored[name]}" for name in path.appended if stored[name] in reads}
        written = {*writes, *(f"+{name}" for name in writes)}
        self._shortcuts[path.start].append(_Shortcut(sink, arrival, edge, reads, written))

    def is_complete(self) -> bool:
        """Returns whether only exceptions and unusual values need a worker."""
        reached, pending = set(), [point for point in self._shortcuts if point.node == START]
        while pending:
            reached.add(point := pending.pop())
            pending += {it.sink for it in self._shortcuts[point] if it.sink is not None} - reached
        return reached.isdisjoint(self._incomplete)

    def needs_of(self, point: Point) -> list[str] | None:
        """Returns the variables that the shortcuts from a point read; None if they append to a list that exists."""
        needs = sorted(self._needs[point])
        return None if any(name.startswith("+") for name in needs) else needs

    def apply(self) -> set[str]:
        """Adds the nodes and the edges to the WfSpec, and returns the hidden variables that they use."""
        nodes, used = self._graph.thread.nodes, set[str]()
        shortcuts = [(point, it) for point, each in self._shortcuts.items() for it in each]
        for _, shortcut in shortcuts:
            for name, node in shortcut.arrival.nodes.items():
                nodes[name].CopyFrom(node)
                used |= {NOW} if node.HasField("sleep") else set()
            for name, thread in shortcut.arrival.threads.items():
                self._graph.request.thread_specs[name].CopyFrom(thread)
        for point, shortcut in (it for it in shortcuts if it[0].node in nodes):  # a fan-out may not be entered
            nodes[point.node].outgoing_edges.append(shortcut.edge)
            used |= shortcut.reads | shortcut.writes
        return {name for name in used if name.startswith("_@")}


def _may_fail(found: Term, evaluated: set[Term]) -> bool:
    """Returns whether a term needs a test of its own. Any mutation or condition that fails prevents the shortcut."""
    return found.function not in ("@constant", "@variable") and found not in evaluated


def _action(node: ast.AST) -> tuple[Any, ...]:
    """Returns the kind and the operands of the action with which a statement ends its block."""
    match node:
        case ast.Return(ast.Tuple([ast.Constant(kind), *operands])):
            return kind, *operands
    return ("",)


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
