"""Adds the edges by which the server executes trivial parts of the workflow function itself (03/E-1131).

Each path from the start or from an await to the next await or `return` becomes one edge, with the conditions under
which its mutations give Python's result. If no edge applies, a worker executes the same blocks.

| File | Job |
|---|---|
| `terms.py` | the server's expressions, and the annotations that they can handle |
| `expressions.py`, `paths.py` | execute expressions and statements symbolically |
| `calls.py`, `fan_outs.py` | give nodes their arguments, and turn a plain `gather` into threads |
| `edges.py` | follows the paths, and builds their edges |
| `activation/shortcuts.py` | allows shortcuts after an activation, and catches up with them |
"""

from __future__ import annotations

import ast
import contextlib
import heapq
from collections import Counter
from collections.abc import Iterable
from functools import partial
from types import GenericAlias, NoneType
from typing import Any

from littlehorse.definitions.spec_extensions import GUARDED
from littlehorse.durable.compiler.freezing import Freezer
from littlehorse.durable.compiler.graph import START, Graph, Step
from littlehorse.durable.compiler.interfaces import local_of
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.lowering.liveness import successors
from littlehorse.durable.compiler.lowering.templates import statements
from littlehorse.durable.compiler.names import SCOPES, bound_names, own_nodes
from littlehorse.durable.compiler.shortcuts import calls
from littlehorse.durable.compiler.shortcuts.edges import Plan
from littlehorse.durable.compiler.shortcuts.expressions import Value
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut, position_of
from littlehorse.durable.compiler.shortcuts.paths import Cursor, Kept, Locals, Loop, Path, Point
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import ASK, RECEIVE, TASK

IS_ENABLED = True
"""Tests turn shortcuts off, to compare results."""


class Shortcuts:
    """The shortcuts of a workflow function. It is created before the function is lowered."""

    def __init__(self, definition: WorkflowDefinition[..., Any], freezer: Freezer) -> None:
        self._definition, self._freezer, self._tree = definition, freezer, (tree := freezer.main.tree)
        names = freezer.namespaces[freezer.main.stored["namespace"]]["names"]
        self._computed = {name for name, it in names.items() if it[:2] == "u:" and freezer.unit(it).data is not None}
        nodes = list(own_nodes(*tree.body))
        self._generators = {position_of(it): it for it in nodes if isinstance(it, ast.GeneratorExp)}
        self._inner = _names(it.target for it in nodes if isinstance(it, ast.comprehension))
        self._captured = _names(it for it in nodes if isinstance(it, SCOPES))
        self._has_one_return = [it for it in nodes if isinstance(it, ast.Return)] == tree.body[-1:]
        bound = [it.id for it in nodes if isinstance(it, ast.Name) and not isinstance(it.ctx, ast.Load)]
        bound += definition.signature.parameters
        bound += bound_names(it for it in nodes if isinstance(it, (ast.For, ast.AsyncFor, ast.While)))
        self._rebound = {name for name, count in Counter(bound).items() if count > 1}

    def add_to(self, graph: Graph, variables: dict[str, str], annotations: dict[str, Any]) -> dict[str, Any]:
        """Changes the WfSpec, adds to the annotations of the variables, and returns what a worker must know."""
        self._function: Blocks = self._tree.blocks_
        self._graph, self._first = graph, self._split_definitions()
        self._steps = {it.place.call: it for it in graph.steps if len(it.place.targets) == 1 and calls.is_plain(it)}
        tasks = [each for each in self._freezer.definitions.values() if isinstance(each, TaskDefinition)]
        is_external = IS_ENABLED and bool(tasks) and all(each.is_external for each in tasks)
        plan = self._plan(variables, annotations, is_external)
        if is_external and not plan.is_complete():
            plan = self._plan(variables, annotations, False)
        self._add_corrections(plan.variables)
        annotations |= {
            name: it for name, it in plan.variables.annotations.items() if name not in plan.variables.parameters
        }
        if not IS_ENABLED:
            return {}
        graph.thread.variable_defs.extend(local_of(name, None, False) for name in sorted(plan.apply()))
        points: dict[str, Any] = {}
        for point in (it for it in plan.points.values() if it.node in graph.thread.nodes and it.node != START):
            step = plan.steps.get(point.pc)
            names = {point.node, step.name} if isinstance(step, Step) else {point.node}
            points |= dict.fromkeys(sorted(names), self._point_data(plan, point, annotations))
            for marks in (graph.thread.nodes[name].failure_handlers for name in names if not point.handlers):
                del marks[: marks[0].specific_failure == GUARDED]
        return {"points": points, "unbound": sorted(plan.variables.unbound), "has_definitions": bool(self._first)}

    def _split_definitions(self) -> int:
        """Leaves only the functions of comprehensions in block 0, for a worker. Returns the block after them."""
        blocks = self._function.blocks
        count = next(at for at, it in enumerate(blocks[0]) if not getattr(it, "name", "").startswith("_comprehension"))
        if not count:
            return 0
        blocks.append(blocks[0][count:])
        blocks[0][count:] = statements(f"return 'jump', {len(blocks) - 1}, 0", blocks[0][0])
        return len(blocks) - 1

    def _plan(self, variables: dict[str, str], annotations: dict[str, Any], is_standalone: bool) -> Plan:
        """Visits the blocks in the order of the source, to find the points, and then explores those."""
        function, parameters = self._function, self._definition.signature.parameters
        known = Locals(
            stored={name: stored for stored, name in variables.items()},
            annotations=annotations | {name: each.annotation for name, each in parameters.items()},
            parameters=set(parameters),
            masked=self._definition.options.masked,
            unbound=function.live[0] & set(variables.values()) - set(parameters),
            captured=self._captured,
            computed=self._computed,
            is_standalone=is_standalone,
        )
        plan, queued = Plan(self._definition, self._graph, function, known), {self._first}
        pending: list[tuple[int, int, dict[str, Any]]] = [(0, self._first, {})]
        while pending:
            _, pc, slots = heapq.heappop(pending)
            plan.points[pc] = point = Point(pc, dict(slots), START if pc == self._first else "")
            with contextlib.suppress(Unsupported):
                self._add_await(plan, point)
            for statement in function.blocks[pc]:
                self._survey(path := Path(known, Point(pc, slots, result=point.result)), statement)
                for label in {*successors(statement), *(it[1] for it in path.handlers if it[1])} - queued:
                    queued.add(label)
                    heapq.heappush(pending, (function.blocks[label][0].lineno, label, dict(slots)))
        plan.has_one_return = self._has_one_return
        if IS_ENABLED:
            plan.explore()
        return plan

    def _add_await(self, plan: Plan, point: Point) -> None:
        """Gives a point the node that precedes it, if the function itself awaits one."""
        if (site := self._function.sites.get(point.pc)) is None:
            return
        step: Step | FanOut | None = self._steps.get(site.operand)  # type: ignore[call-overload]
        if step is None and plan.variables.is_standalone and not site.handlers:
            is_read = site.after is None or not isinstance(site.statement, ast.Expr)
            step = FanOut(point.pc, site.operand, self._generators, self._steps, is_read)
        if step is not None:
            plan.steps[point.pc], point.node, point.handlers = step, step.awaited, site.handlers
            point.result = partial(calls.result, step) if isinstance(step, Step) else step.result

    def _survey(self, path: Path, statement: Any) -> None:
        """Finds the annotations of the variables that a statement assigns, and updates the slots of the temporaries."""
        slots, is_choice = path.start.slots, isinstance(statement, ast.If)
        with contextlib.suppress(Unsupported):
            (partial(path.test, statement.test) if is_choice else partial(path.execute, statement))()
        for inner in (*statement.body, *statement.orelse) if is_choice else ():
            self._survey(Path(path.variables, path.start), inner)
        for name in self._function.temporaries.intersection(bound_names([statement])):
            value, slots[name] = path.values.get(name), None
            if not isinstance(value, Value) or is_choice:
                slots[name] = value.loop if isinstance(value, Cursor) else value
            elif len(value.origin) == 1 and value.origin[0] in path.variables.stored:
                slots[name] = Kept(value.origin[0], value.annotation, True)
            elif not value.is_shared and not value.parts:
                slots[name] = Kept(f"_@kept{path.start.pc}{name.strip('_')}", value.annotation, False)

    def _add_corrections(self, variables: Locals) -> None:
        awaited = {node: site for site in self._function.sites.values() for node in ast.walk(site.operand)}
        for step in (it for it in self._graph.steps if it.place.kind == TASK and it.place.function is self._tree):
            site, node = awaited.get(step.place.call), self._graph.thread.nodes[step.name]  # type: ignore[arg-type]
            is_direct = site is not None and site.operand is step.place.call
            unknown = set() if is_direct else self._inner if site else self._inner | self._rebound
            is_repeatable = site is not None and is_direct and site.again is not None
            with contextlib.suppress(Unsupported):
                inputs = calls.correctable(step, variables, variables.stored.keys() - unknown, is_repeatable)
                node.CopyFrom(calls.filled(node, inputs))

    def _point_data(self, plan: Plan, point: Point, annotations: dict[str, Any]) -> dict[str, Any]:
        """Returns what a worker must know of a point, and adds the annotations of its hidden variables."""
        data: dict[str, Any] = {"pc": point.pc, "handlers": point.handlers, "needs": plan.needs_of(point)}
        data |= {"loops": {}, "kept": {}, "copies": {}}
        for name, slot in plan.slots_of(point).items():
            if isinstance(slot, Loop):
                data["loops"][name] = [slot.name, slot.step, slot.origin, slot.target]
                annotations[f"{slot.name}-end"] = int if slot.step else GenericAlias(list, slot.item)
            elif isinstance(slot, Kept):
                data["copies" if slot.is_copy else "kept"][name] = slot.name
                annotations |= (
                    {} if slot.is_copy else {slot.name: int if slot.annotation is NoneType else slot.annotation}
                )
        if isinstance(step := plan.steps.get(point.pc), FanOut):
            annotations[f"_@output{point.pc}"] = step.annotation
        elif step is not None and step.place.kind in (RECEIVE, ASK) and calls.result_of(step) is not NoneType:
            annotations[f"_@output{point.pc}"] = calls.result_of(step)
        elif step is not None:
            data["entry"] = next((entry for entry, it in self._freezer.definitions.items() if it is step.target), None)
        return data


def _names(nodes: Iterable[ast.AST]) -> set[str]:
    return {each.id for node in nodes for each in ast.walk(node) if isinstance(each, ast.Name)}
