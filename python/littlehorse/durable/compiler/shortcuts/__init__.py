"""Adds the edges by which the server executes trivial parts of the workflow function itself (03/E-1131).

Each path from the start or from an await to the next await or `return` becomes one edge, with the conditions under
which its mutations give Python's result. If no edge applies, a worker executes the same blocks.

| File | Job |
|---|---|
| `terms.py`, `annotations.py`, `conversions.py` | the server's expressions, and the values that they can hold |
| `expressions.py`, `paths.py` | execute expressions and statements symbolically |
| `exceptions.py`, `handlers.py` | do that for exceptions and `try` statements |
| `calls.py`, `fan_outs.py` | give nodes their arguments, and turn a plain `gather` into threads |
| `plan.py`, `edges.py` | follow the paths, and build their edges |
| `expansion.py`, `hoisting.py` | rewrite a standalone function with fewer kinds of statements |
| `activation/shortcuts.py` | allows shortcuts after an activation, and catches up with them |

A workflow is *standalone* if it has no task of its own program, and shortcuts can execute all of it (03/E-1190).
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import heapq
from collections import Counter
from functools import partial
from types import GenericAlias, NoneType
from typing import Any

from littlehorse.definitions.spec_extensions import CANCELLING, EXCEPTION, GUARDED
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.lowering.liveness import successors
from littlehorse.durable.compiler.shortcuts import calls
from littlehorse.durable.compiler.shortcuts.annotations import Opaque
from littlehorse.durable.compiler.shortcuts.conversions import Value
from littlehorse.durable.compiler.shortcuts.expansion import Expansion
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut, position_of
from littlehorse.durable.compiler.shortcuts.paths import Cursor, Kept, Locals, Loop, Path, Point
from littlehorse.durable.compiler.shortcuts.plan import Plan
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.spec.graph import START, Graph, Step
from littlehorse.durable.compiler.spec.interfaces import local_of
from littlehorse.durable.compiler.spec.places import Places
from littlehorse.durable.compiler.syntax.names import (
    SCOPES,
    bound_names,
    local_names,
    names_in,
    own_nodes,
    static_value,
)
from littlehorse.durable.compiler.syntax.templates import statements
from littlehorse.durable.compiler.syntax.trees import walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import ASK, CHILD, RECEIVE, TASK

IS_ENABLED = True
"""Tests turn shortcuts off, to compare results."""


def may_stand_alone(freezer: Freezer) -> bool:
    """Returns whether a workflow has only external tasks, so that a Python worker may exist for nothing else."""
    tasks = [each for each in freezer.definitions.values() if isinstance(each, TaskDefinition)]
    return IS_ENABLED and all(each.is_external for each in tasks)


class NeedsWorker(Exception):
    """The workflow is not standalone after all. The argument is the first line that shortcuts cannot execute."""


class Shortcuts:
    """The shortcuts of a workflow function. It is created before that is lowered; with an expansion if standalone."""

    def __init__(
        self, definition: WorkflowDefinition[..., Any], freezer: Freezer, places: Places, expansion: Expansion | None
    ) -> None:
        self._definition, self._freezer, self._tree = definition, freezer, (tree := freezer.main.tree)
        names = freezer.namespaces[freezer.main.stored["namespace"]]["names"]
        self._computed = {name for name, it in names.items() if it[:2] == "u:" and freezer.unit(it).data is not None}
        nodes = list(own_nodes(*tree.body))
        self._expansion = expansion
        self._errors = {it.name for it in nodes if isinstance(it, ast.ExceptHandler) and it.name}
        raising = [it for it in nodes if isinstance(it, ast.Raise) and expansion]
        self._raising_places = {it.lineno: places.add(freezer.main, tree, it).number for it in raising}
        self._generators = {position_of(it): it for it in nodes if isinstance(it, ast.GeneratorExp)}
        self._inner = set(names_in(it.target for it in nodes if isinstance(it, ast.comprehension)))
        self._captured = set(names_in(it for it in nodes if isinstance(it, SCOPES)))
        self._has_one_return = [it for it in nodes if isinstance(it, ast.Return)] == tree.body[-1:]
        bound = [it.id for it in nodes if isinstance(it, ast.Name) and not isinstance(it.ctx, ast.Load)]
        bound += definition.signature.parameters
        bound += bound_names(it for it in nodes if isinstance(it, (ast.For, ast.AsyncFor, ast.While)))
        self._rebound = {name for name, count in Counter(bound).items() if count > 1}
        self._changing: dict[ast.AST, set[str]] = {}
        """The inner coroutine functions, each with the variables that may be assigned again once it exists."""
        self._shadowed: dict[ast.AST, set[str]] = {}
        """The inner coroutine functions, each with the names that may not mean a variable of the workflow there."""
        for outer in (it for it in nodes if isinstance(it, SCOPES)):
            inner = list(walk(outer))
            names = {name for it in inner if isinstance(it, SCOPES) for name in local_names(it)}
            names.update(names_in(it.target for it in inner if isinstance(it, ast.comprehension)))
            for closure in (it for it in inner if isinstance(it, ast.AsyncFunctionDef)):
                self._shadowed[closure], vars(closure)["closure_"] = names, True
                later = next(tree.body[at:] for at, it in enumerate(tree.body) if outer in walk(it))
                self._changing[closure] = self._rebound.intersection(bound_names(later))
        self._nonlocal = {name for it in walk(tree) if isinstance(it, ast.Nonlocal) for name in it.names}

    def add_to(self, graph: Graph, variables: dict[str, str], annotations: dict[str, Any]) -> dict[str, Any]:
        """Changes the WfSpec, adds to the annotations of the variables, and returns what a worker must know.

        Raises NeedsWorker.
        """
        self._function: Blocks = self._tree.blocks_
        self._graph, self._first = graph, self._split_definitions()
        self._steps = {it.place.call: it for it in graph.steps if len(it.place.targets) == 1 and calls.is_plain(it)}
        plan = self._plan(variables, annotations)
        if self._expansion and (line := plan.first_gap()) is not None:
            raise NeedsWorker(line)
        self._add_corrections(plan.variables)
        annotations |= {
            name: it for name, it in plan.variables.annotations.items() if name not in plan.variables.parameters
        }
        if not IS_ENABLED:
            return {}
        hidden = plan.edges.apply() | ({EXCEPTION, CANCELLING} if self._expansion else set())
        graph.thread.variable_defs.extend(local_of(name, None, False) for name in sorted(hidden))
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
        self._function.live.append(self._function.live[0])
        blocks[0][count:] = statements(f"return 'jump', {len(blocks) - 1}, 0", blocks[0][0])
        return len(blocks) - 1

    def _plan(self, variables: dict[str, str], annotations: dict[str, Any]) -> Plan:
        function, parameters = self._function, self._definition.signature.parameters
        known = Locals(
            stored={name: stored for stored, name in variables.items()},
            annotations=annotations | {name: each.annotation for name, each in parameters.items()},
            parameters=set(parameters),
            masked=self._definition.options.masked,
            unbound=function.live[0] & set(variables.values()) - set(parameters),
            captured=self._captured,
            computed=self._computed,
            is_standalone=self._expansion is not None,
            errors=self._errors,
            moved=self._expansion.moved if self._expansion else set(),
        )
        plan, earlier = Plan(self._definition, self._graph, function, known), None
        while earlier != known.annotations and (earlier is None or known.is_standalone):
            earlier = dict(known.annotations)  # an item may show the annotation of a list after its use
            known.loops.clear()
            self._find_points(plan)
        plan.has_one_return, plan.raising_places = self._has_one_return, self._raising_places
        if IS_ENABLED:
            plan.explore()
        return plan

    def _find_points(self, plan: Plan) -> None:
        """Visits the blocks in the order of the source."""
        blocks, queued = self._function.blocks, {self._first}
        pending: list[tuple[int, int, dict[str, Any]]] = [(0, self._first, {})]
        while pending:
            _, pc, slots = heapq.heappop(pending)
            plan.points[pc] = point = Point(pc, dict(slots), START if pc == self._first else "")
            with contextlib.suppress(Unsupported):
                self._add_await(plan, point)
            for statement in blocks[pc]:
                self._survey(path := Path(plan.variables, Point(pc, slots, result=point.result)), statement)
                for label in {*successors(statement), *(it[1] for it in path.handlers if it[1])} - queued:
                    queued.add(label)
                    heapq.heappush(pending, (blocks[label][0].lineno, label, dict(slots)))

    def _add_await(self, plan: Plan, point: Point) -> None:
        """Gives a point the node that precedes it, if the function itself awaits one."""
        if (site := self._function.sites.get(point.pc)) is None:
            return
        step: Step | FanOut | None = self._steps.get(site.operand)  # type: ignore[call-overload]
        match site.operand:
            case ast.Call(f, [inner, seconds], []) | ast.Call(f, [inner], [ast.keyword("timeout", seconds)]) if (
                static_value(f) is asyncio.wait_for and self._expansion and inner in self._steps
            ):
                if (step := self._steps[inner]).place.kind == CHILD:  # a worker would wait for it to stop
                    raise Unsupported
                plan.timeouts[point.pc] = seconds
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
            elif not (value.is_shared or value.parts or isinstance(value.annotation, Opaque)):
                slots[name] = Kept(f"_@kept{path.start.pc}{name.strip('_')}", value.annotation, False)

    def _add_corrections(self, variables: Locals) -> None:
        awaited = {node: site for site in self._function.sites.values() for node in walk(site.operand)}
        for step in (it for it in self._graph.steps if it.place.kind == TASK and it.place.function is self._tree):
            site, node = awaited.get(step.place.call), self._graph.thread.nodes[step.name]
            is_direct = site is not None and site.operand is step.place.call
            unknown = set() if is_direct else self._inner if site else self._inner | self._rebound
            is_repeatable = site is not None and is_direct and site.is_correctable
            with contextlib.suppress(Unsupported):
                inputs = calls.correctable(step, variables, variables.stored.keys() - unknown, is_repeatable)
                node.CopyFrom(calls.filled(node, inputs))
        for step in (it for it in self._graph.steps if it.place.kind == TASK and it.place.function in self._shadowed):
            self._add_closure_corrections(step, variables)

    def _add_closure_corrections(self, step: Step, variables: Locals) -> None:
        """Lets corrections reach a call in an inner function, through the variables that keep their values."""
        call, node = step.place.call, self._graph.thread.nodes[step.name]
        outer = variables.stored.keys() - self._shadowed[step.place.function]
        changing = self._changing[step.place.function] | self._nonlocal
        site = next((it for it in step.place.function.blocks_.sites.values() if it.operand is call), None)
        is_repeatable = (
            site is not None and site.is_correctable and (outer & changing).isdisjoint(names_in([site.operand]))
        )
        with contextlib.suppress(Unsupported):
            node.CopyFrom(calls.filled(node, calls.correctable(step, variables, outer - changing, is_repeatable)))

    def _point_data(self, plan: Plan, point: Point, annotations: dict[str, Any]) -> dict[str, Any]:
        """Returns what a worker must know of a point, and adds the annotations of its hidden variables."""
        data: dict[str, Any] = {"pc": point.pc, "handlers": point.handlers, "needs": plan.edges.needs_of(point)}
        data |= {"is_timed": True} if point.pc in plan.timeouts else {}
        data |= {"loops": {}, "kept": {}, "copies": {}}
        for name, slot in plan.edges.slots_of(point).items():
            if isinstance(slot, Loop):
                origin = slot.origin if slot.origin[:1] and slot.origin[0] in plan.variables.stored else ()
                data["loops"][name] = [slot.name, slot.step, origin, slot.target]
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
