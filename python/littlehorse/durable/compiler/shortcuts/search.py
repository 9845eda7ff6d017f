"""Finds the shortcuts of a workflow function, adds them to its WfSpec, and writes what a worker must know of them.

1. `_PointFinder` visits each block once. It finds the annotations of the variables, the temporaries that are in use at
   each point, and the node that precedes it.
2. `Plan` follows all paths between the points.
3. The edges are added, and each point with a node is stored as in `format/shortcuts.py`.

A *path* is one way through the code from an await to the next, and becomes one edge. A *temporary* is a variable that
lowering has added. In this module, a *slot* says how the server keeps a temporary (`Slot` in `points.py`).
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import heapq
from collections.abc import Mapping
from functools import partial
from types import NoneType
from typing import NamedTuple

from littlehorse._definitions.spec_extensions import CANCELLING, EXCEPTION, GUARDED
from littlehorse._values.classes import is_installed
from littlehorse.durable.analysis.names import NamedFunction, bound_names
from littlehorse.durable.compiler import shortcuts
from littlehorse.durable.compiler.freezing.constants import call_rules, compiled_application
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.frozen_workflow import FrozenWorkflow
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.lowering.comprehensions import FUNCTION_PREFIX
from littlehorse.durable.compiler.lowering.functions import LoweredFunctions
from littlehorse.durable.compiler.lowering.liveness import successors
from littlehorse.durable.compiler.shortcuts import calls
from littlehorse.durable.compiler.shortcuts.annotations import Opaque, list_of
from littlehorse.durable.compiler.shortcuts.corrections import add_corrections
from littlehorse.durable.compiler.shortcuts.expansion import Expansion
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut
from littlehorse.durable.compiler.shortcuts.paths import Path
from littlehorse.durable.compiler.shortcuts.plan import Plan
from littlehorse.durable.compiler.shortcuts.points import HIDDEN, Cursor, Kept, Locals, Point, Slot
from littlehorse.durable.compiler.shortcuts.survey import Survey
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.shortcuts.values import Loop
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.spec.flow import ENTRY_NODE
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.compiler.spec.variables import local_definition
from littlehorse.durable.compiler.syntax.resolution import static_callee
from littlehorse.durable.compiler.syntax.templates import statements
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.format.nodes import ASK, CHILD, RECEIVE
from littlehorse.durable.format.shortcuts import StoredPoint, StoredShortcuts


class NeedsWorker(Exception):
    """The workflow is not standalone after all. `line` is the first one that shortcuts cannot execute."""

    def __init__(self, line: int) -> None:
        super().__init__(line)
        self.line = line


class ShortcutsResult(NamedTuple):
    """What the search for shortcuts contributes to the bundle."""

    stored: StoredShortcuts
    annotations: Mapping[str, Annotation]
    """The annotations of all variables, including hidden variables and the types that the search has inferred."""
    # These two are as in `Locals`.
    embedded: frozenset[str] = frozenset()
    embeds_mutable: bool = False


def may_stand_alone(table: UnitTable) -> bool:
    """Returns whether a workflow may be standalone: all its tasks are external, so it may have no Python worker."""
    tasks = [callee for callee in table.definitions.values() if isinstance(callee, TaskDefinition)]
    return shortcuts.IS_ENABLED and all(task.is_external for task in tasks) and not _may_catch_by_name(table)


def _may_catch_by_name(table: UnitTable) -> bool:
    """Returns whether the code may catch an exception of a child workflow that belongs to another program.

    That program may define the same class in another module (02/E-4262). The server compares whole names, so only a
    worker would match the two classes.
    """
    own = ("", compiled_application.get())
    children = [callee for callee in table.definitions.values() if not isinstance(callee, TaskDefinition)]
    if not any(child.is_external or child.application not in own for child in children):
        return False
    classes = [unit.value for unit in table.units if isinstance(unit.value, type)]
    return any(issubclass(cls, BaseException) and not is_installed(cls) for cls in classes)


def add_shortcuts(
    workflow: FrozenWorkflow,
    survey: Survey,
    expansion: Expansion | None,
    lowered: LoweredFunctions,
    graph: Graph,
    variable_names: Mapping[str, str],
    annotations: Mapping[str, Annotation],
    *,
    only_corrects: bool,
    needs_worker: bool,
) -> ShortcutsResult:
    """Adds the shortcuts and the inputs for corrections to the WfSpec.

    With an `expansion`, it raises NeedsWorker unless shortcuts execute the whole function. With `only_corrects`, it
    adds no shortcuts. With `needs_worker`, the server also computes no argument after a correction.
    """
    function = lowered[workflow.tree]
    first_block = _split_off_definitions(function)
    variables = _locals(workflow, survey, expansion, function, variable_names, annotations)
    plan = Plan(workflow.definition, survey, graph, function, variables)
    _PointFinder(plan, function, graph, survey).find_all(first_block)
    has_shortcuts = shortcuts.IS_ENABLED and not only_corrects
    if has_shortcuts:
        plan.explore()
    gap = plan.first_gap() if variables.is_standalone else None
    if gap is not None:
        raise NeedsWorker(gap)
    worker_defaults = call_rules(workflow.definition).worker_defaults
    variables.left_to_worker = tuple(variables.stored) if needs_worker else worker_defaults
    add_corrections(graph, function, lowered, survey, variables)
    found = dict(annotations)
    found |= {
        name: annotation for name, annotation in variables.annotations.items() if name not in variables.parameters
    }
    if not has_shortcuts:
        return ShortcutsResult({}, found)
    hidden = plan.edges.apply()
    if variables.is_standalone:
        hidden |= {EXCEPTION, CANCELLING}
    graph.thread.variable_defs.extend(map(local_definition, sorted(hidden)))
    stored = StoredShortcuts(
        points=_store_points(plan, graph, workflow.freezer, found),
        unbound=sorted(variables.unbound),
        has_definitions=first_block != 0,
    )
    embedded = frozenset(variables.embedded)
    return ShortcutsResult(stored, found, embedded, variables.embeds_mutable)


def _split_off_definitions(function: Blocks) -> int:
    """Moves all statements of block 0 after the functions of comprehensions to a new block, and returns its number.

    The server starts at the new block. A worker executes block 0 to define the functions before it continues at a
    point. Returns 0 if there are no such functions.
    """
    first = function.blocks[0]
    count = 0
    while isinstance(definition := first[count], NamedFunction) and definition.name.startswith(FUNCTION_PREFIX):
        count += 1
    if not count:
        return 0
    rest = len(function.blocks)
    function.blocks.append(first[count:])
    function.live.append(function.live[0])
    first[count:] = statements(f"return 'jump', {rest}, 0", first[0])
    return rest


def _locals(
    workflow: FrozenWorkflow,
    survey: Survey,
    expansion: Expansion | None,
    function: Blocks,
    variable_names: Mapping[str, str],
    annotations: Mapping[str, Annotation],
) -> Locals:
    parameters = workflow.definition.signature.parameters
    variables = Locals(
        stored={name: stored for stored, name in variable_names.items()},
        annotations={**annotations, **{name: parameter.annotation for name, parameter in parameters.items()}},
        parameters=parameters.keys(),
        masked=workflow.definition.options.masked,
        unbound=function.live[0].intersection(variable_names.values()) - parameters.keys(),
        captured=survey.captured,
        computed=survey.computed,
        errors=survey.errors,
        is_standalone=expansion is not None,
    )
    if expansion is not None:
        variables.moved = expansion.moved
        variables.iterations = expansion.iterations
        variables.sums = expansion.sums
    return variables


class _PendingBlock(NamedTuple):
    """A block that is still to be visited. These sort in the order of the source."""

    first_line: int
    pc: int
    slots: dict[str, Slot]
    """The slots at its start."""


class _PointFinder:
    """Fills the points of a plan."""

    def __init__(self, plan: Plan, function: Blocks, graph: Graph, survey: Survey) -> None:
        self._plan = plan
        self._variables = plan.variables
        self._function = function
        self._survey = survey
        self._plain_steps: dict[ast.AST, Step] = {
            step.call_site.call: step
            for step in graph.steps
            if step.call_site.call is not None and len(step.call_site.targets) == 1 and calls.is_plain(step)
        }

    def find_all(self, first_block: int) -> None:
        """Finds all points. A standalone workflow is visited again until the annotations no longer change.

        The reason is that the item type of a list may show only after the first use of the list.
        """
        while True:
            earlier = dict(self._variables.annotations)
            self._variables.loops.clear()
            self._visit_blocks(first_block)
            if not self._variables.is_standalone or self._variables.annotations == earlier:
                return

    def _visit_blocks(self, first_block: int) -> None:
        """Visits the blocks in the order of the source."""
        blocks = self._function.blocks
        queued = {first_block}
        pending = [_PendingBlock(0, first_block, {})]
        while pending:
            _, pc, slots = heapq.heappop(pending)
            point = self._plan.points[pc] = Point(pc, dict(slots), ENTRY_NODE if pc == first_block else "")
            if pc in self._function.sites:
                with contextlib.suppress(Unsupported):
                    self._add_await(point, self._function.sites[pc])
            for statement in blocks[pc]:
                path = Path(self._variables, Point(pc, slots, result=point.result))
                self._visit_statement(path, statement)
                handlers = [block for _, block in path.handlers if block]
                for successor in {*successors(statement), *handlers} - queued:
                    queued.add(successor)
                    heapq.heappush(pending, _PendingBlock(blocks[successor][0].lineno, successor, dict(slots)))

    def _add_await(self, point: Point, site: Site) -> None:
        """Gives a point the node that precedes it, if the function itself awaits one."""
        step: Step | FanOut | None = self._plain_steps.get(site.operand)
        if step is None and self._variables.is_standalone:
            step = self._timed_step(point, site.operand)
            if step is None and not site.handlers:
                is_read = site.after is None or not isinstance(site.statement, ast.Expr)
                step = FanOut(point.pc, site.operand, self._survey.generators, self._plain_steps, is_read)
        if step is None:
            return
        self._plan.steps[point.pc] = step
        point.node = step.awaited
        point.handlers = site.handlers
        point.result = partial(calls.result, step) if isinstance(step, Step) else step.result

    def _timed_step(self, point: Point, operand: ast.expr) -> Step | None:
        """Returns the step inside a `wait_for`, and notes its timeout."""
        match operand:
            case ast.Call(_, [inner, seconds], []) | ast.Call(_, [inner], [ast.keyword("timeout", seconds)]):
                step = self._plain_steps.get(inner) if static_callee(operand) is asyncio.wait_for else None
            case _:
                return None
        if step is None:
            return None
        if step.kind == CHILD:  # a worker would wait for it to stop
            raise Unsupported
        self._plan.timeouts[point.pc] = seconds
        return step

    def _visit_statement(self, path: Path, statement: ast.stmt) -> None:
        """Finds the annotations of the variables that a statement assigns, and updates the slots of the temporaries."""
        with contextlib.suppress(Unsupported):
            if isinstance(statement, ast.If):
                path.test(statement.test)
            else:
                path.execute(statement)
        if isinstance(statement, ast.If):
            for inner in (*statement.body, *statement.orelse):
                self._visit_statement(Path(self._variables, path.start), inner)
        for name in self._function.temporaries.intersection(bound_names([statement])):
            path.start.slots[name] = self._slot(path, name, is_head=isinstance(statement, ast.If))

    def _slot(self, path: Path, name: str, is_head: bool) -> Slot:
        """Returns how the server keeps a temporary that a path has assigned, or None if it cannot keep it.

        `is_head` says that the assignment is in a condition, such as the head of a lowered `for` statement.
        """
        value = path.values.get(name)
        if isinstance(value, Cursor):
            return value.loop
        if value is None or is_head:
            return value
        if len(value.origin) == 1 and value.origin[0] in self._variables.stored:
            return Kept(str(value.origin[0]), value.annotation, is_copy=True)
        if value.is_shared or value.parts or isinstance(value.annotation, Opaque):
            return None
        return Kept(f"{HIDDEN}kept{path.start.pc}{name.strip('_')}", value.annotation, is_copy=False)


def _store_points(
    plan: Plan, graph: Graph, table: UnitTable, annotations: dict[str, Annotation]
) -> dict[str, StoredPoint]:
    """Returns the points by their nodes, and adds the annotations of their hidden variables."""
    points: dict[str, StoredPoint] = {}
    for point in plan.points.values():
        if point.node == ENTRY_NODE or point.node not in graph.thread.nodes:
            continue
        step = plan.steps.get(point.pc)
        stored = _stored_point(plan, point, annotations)
        if isinstance(step, FanOut):
            annotations[f"{HIDDEN}output{point.pc}"] = step.annotation
        elif step is not None and step.kind in (RECEIVE, ASK) and calls.result_annotation(step) is not NoneType:
            annotations[f"{HIDDEN}output{point.pc}"] = calls.result_annotation(step)
        elif step is not None:
            stored["entry"] = next(
                (entry for entry, callee in table.definitions.items() if callee is step.target), None
            )
        for name in sorted({point.node, step.name} if isinstance(step, Step) else {point.node}):
            points[name] = stored
            marks = graph.thread.nodes[name].failure_handlers
            if not point.handlers and marks[0].specific_failure == GUARDED:  # no code runs if it is cancelled there
                del marks[0]
    return points


def _stored_point(plan: Plan, point: Point, annotations: dict[str, Annotation]) -> StoredPoint:
    needs = plan.edges.needs_of(point)
    stored = StoredPoint(pc=point.pc, handlers=point.handlers, needs=needs, loops={}, kept={}, copies={})
    if point.pc in plan.timeouts:
        stored["is_timed"] = True
    for name, slot in plan.edges.slots_of(point).items():
        if isinstance(slot, Loop):
            has_variable = bool(slot.origin) and slot.origin[0] in plan.variables.stored
            origin = list(map(str, slot.origin)) if has_variable else []
            stored["loops"][name] = slot.name, slot.step, origin, slot.target
            annotations[slot.end_name] = int if slot.step else list_of(slot.item)
        elif isinstance(slot, Kept) and slot.is_copy:
            stored["copies"][name] = slot.name
        elif isinstance(slot, Kept):
            stored["kept"][name] = slot.name
            annotations[slot.name] = int if slot.annotation is NoneType else slot.annotation
    return stored
