"""Follows the paths between the points of the workflow function.

From each point, a path executes blocks until it meets an await, a `return` or an exception that ends the run. An `if`
divides it in two. A path that meets something unsupported is dropped, and leaves a *gap*: a line that needs a worker.

A standalone workflow may have no gap. So where its paths would become too many, or go round a loop without an await,
they *pause* at a node that does nothing but take the next edge.

A *path* is one way through the code from a point to the next, and becomes one edge. A *handler* here is an `except` or
`finally` block. A cancellation is *deferred* if the operation that it should have cancelled has ended anyway.

The methods call each other along a path, and each end adds an edge:

    _explore ─► _enter ─► _follow ─► _end_block ─► _arrive              an await
                  ▲        │    ▲        │
                  │        _branch       ▼
                  └────────────────── _leave ─► _pause, _raise, _end

`_leave` takes a jump, an exception or a `return` into the next block or handler. Any method may raise Unsupported,
which the innermost `_attempt` records as a gap of that path only.
"""

from __future__ import annotations

import ast
import contextlib
from asyncio import CancelledError
from collections.abc import Iterator, Sequence
from functools import partial
from types import NoneType

from littlehorse._definitions.spec_extensions import (
    AWAITED,
    CANCELLING,
    EXCEPTION,
    GUARDED,
    RAISE,
    RETURN_NODE,
    TIMEOUT,
)
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.shortcuts import calls, exceptions
from littlehorse.durable.compiler.shortcuts.calls import Arrival
from littlehorse.durable.compiler.shortcuts.edges import Edges
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut
from littlehorse.durable.compiler.shortcuts.handlers import Route
from littlehorse.durable.compiler.shortcuts.points import HIDDEN, Action, Locals, Point
from littlehorse.durable.compiler.shortcuts.survey import Survey
from littlehorse.durable.compiler.shortcuts.terms import (
    FALSE,
    NONE,
    TRUE,
    Term,
    Unsupported,
    constant,
    is_present,
    message,
    negated,
    term,
    variable,
)
from littlehorse.durable.compiler.spec.flow import ENTRY_NODE
from littlehorse.durable.compiler.spec.graph import Graph, Step, is_void
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format.nodes import ASK
from littlehorse.durable.options import RESULT
from littlehorse.durable.primitives import UserTaskCancelled
from littlehorse.model.wf_spec_pb2 import Node

_FORKS_MAX = 7
"""Number of conditions at which the paths from one point divide. Each edge repeats the conditions before it."""


class Plan:
    """The shortcuts of a function. `points`, `steps` and `timeouts` are filled before `explore`."""

    def __init__(
        self, definition: AnyWorkflow, survey: Survey, graph: Graph, function: Blocks, variables: Locals
    ) -> None:
        self.variables = variables
        self.points: dict[int, Point] = {}
        """The points by the numbers of their blocks. `steps` and `timeouts` have the same keys."""
        self.steps: dict[int, Step | FanOut] = {}
        """What the function awaits before a block."""
        self.timeouts: dict[int, ast.expr] = {}
        """The timeout in seconds, if a `wait_for` surrounds that step."""
        self.edges = Edges(graph, function, variables)
        self._definition = definition
        self._survey = survey
        self._graph = graph
        self._function = function
        self._gaps: dict[Point, list[int]] = {}
        """The lines that need a worker, by the start of their paths. A point is a key once it has been explored."""
        self._entered_handlers: set[int] = set()
        self._forced_pauses: set[int] = set()
        """The blocks at which every path must pause, as `_raise` explains."""
        self._forks = 0
        """How often the paths from the current point have divided. `_new_route` resets the count."""

    def explore(self) -> None:
        """Finds the shortcuts of all points.

        One path can show something that changes other paths, such as a second name of a list. So the search is repeated
        until it shows nothing new.
        """
        self.variables.is_final = True
        while True:
            known = self._knowledge()
            self.edges = Edges(self._graph, self._function, self.variables)
            self._gaps = {}
            while self._unexplored():  # a pause gives a further point a node
                for point in self._unexplored():
                    self._gaps[point] = []
                    self._explore(point)
            if self._knowledge() == known:
                return

    def _unexplored(self) -> list[Point]:
        return [point for point in self.points.values() if point.node and point not in self._gaps]

    def _knowledge(self) -> int:
        """Returns a number that grows whenever a path shows something that affects other paths."""
        actions = sum(len(shapes) for point in self.points.values() for shapes in point.actions.values())
        return actions + len(self._forced_pauses) + len(self.variables.aliased)

    def _explore(self, point: Point) -> None:
        """Follows the paths after the success of a node and, if the server can handle it, after its failure."""
        may_catch = self.variables.is_standalone and bool(point.handlers)
        failure = variable(EXCEPTION)
        path = self._new_route(point)
        with self._attempt(path):
            if may_catch:
                path.require(term("is_none", failure))
            self._enter(path, point.pc)
        if not may_catch:
            return
        path = self._new_route(point)
        with self._attempt(path):
            path.require(is_present(failure))
            step = self.steps.get(point.pc)
            if isinstance(step, Step) and step.kind == ASK:
                cancelled = exceptions.described(UserTaskCancelled(f"The user task {step.label} was cancelled"))
                is_cancelled = term("eq", exceptions.field(failure, "name"), cancelled["name"])
                failure = term("if", is_cancelled, cancelled, failure)
            self._leave(path, Action("raise", operand=failure))

    def _new_route(self, point: Point) -> Route:
        self._forks = 0
        path = Route(self.variables, point)
        path.line = self._function.blocks[point.pc][0].lineno
        return path

    @contextlib.contextmanager
    def _attempt(self, path: Route) -> Iterator[None]:
        """Records a gap if a path meets something that only a worker can do."""
        try:
            yield
        except Unsupported:
            self._gaps[path.start].append(path.line)

    def _enter(self, path: Route, pc: int) -> None:
        path.enter(pc, self._function.live[pc])
        self._follow(path, self._function.blocks[pc])

    def _follow(self, path: Route, statements: Sequence[ast.stmt]) -> None:
        for index, statement in enumerate(statements):
            path.line = statement.lineno
            if isinstance(statement, ast.If):
                self._branch(path, statement, statements[index + 1 :])
                return
            if isinstance(statement, (ast.Raise, ast.Return)):
                self._end_block(path, statement)
                return
            path.execute(statement)

    def _branch(self, path: Route, statement: ast.If, rest: Sequence[ast.stmt]) -> None:
        """Follows each branch of an `if` that can be taken, and then the statements in `rest`."""
        holds = path.test(statement.test)
        if holds not in (TRUE, FALSE):
            self._forks += 1
            other = path.fork()
            with self._attempt(other):
                other.require(negated(holds))
                self._follow(other, [*statement.orelse, *rest])
            path.require(holds)
        if self._forks > _FORKS_MAX and not self.variables.is_standalone:
            raise Unsupported
        self._follow(path, [*(statement.orelse if holds == FALSE else statement.body), *rest])

    def _end_block(self, path: Route, statement: ast.Raise | ast.Return) -> None:
        """Follows an exception, or the action that a block returns."""
        depends_on_handlers = isinstance(statement, ast.Raise) or isinstance(statement.value, ast.Call)
        # What a `raise` or the end of a handler does may depend on how a running handler was entered. The path then
        # divides into one case for each possibility.
        cases = path.cases(statement) if depends_on_handlers else []
        for case in cases:
            with self._attempt(case):
                self._end_block(case, statement)
        if cases:
            return
        match statement:
            case ast.Raise():
                failure = path.raised(statement, self._survey.raising_call_sites.get(path.line))
                self._leave(path, Action("raise", operand=failure))
            case ast.Return(ast.Tuple([ast.Constant("await"), _, ast.Constant(int(pc))])):
                self._arrive(path, self.points[pc])
            case ast.Return(ast.Tuple([ast.Constant("return"), value])):
                self._return(path, value)
            case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(pc)), ast.Constant(int(depth))])):
                self._leave(path, Action("jump", pc, depth))
            case _:  # the end of a handler
                self._leave(path, path.interrupted(len(path.handlers) - 1))

    def _leave(self, path: Route, action: Action) -> None:
        """Continues with a jump, an exception or a `return`, through the first handler that interrupts it."""
        self._offer_cancellation(path, action)
        handler = path.unwind(action)
        if handler is not None:
            self._entered_handlers.add(handler)
            self._enter(path, handler)
        elif action.kind == "raise":
            self._raise(path, action.operand)
        elif action.kind == "return":
            self._end(path, lambda _: action.operand)
        elif self._needs_pause(path, action.block):
            self._pause(path, self.points[action.block])
        else:
            self._enter(path, action.block)

    def _needs_pause(self, path: Route, pc: int) -> bool:
        is_long = path.is_standalone and self._forks >= _FORKS_MAX
        return is_long or pc in path.visited or pc in self._forced_pauses

    def _pause(self, path: Route, point: Point) -> None:
        """Ends a path at a NOP node, from which new paths start. Only a standalone workflow can do that."""
        if not path.is_standalone:
            raise Unsupported
        point.node = f"{point.pc}-loop-INTERNAL"
        point.handlers = path.handlers
        marks = [GUARDED, AWAITED] if path.handlers else [AWAITED]
        arrival = Arrival(path, self._graph)
        arrival.nodes[point.node] = Node(nop={}, failure_handlers=[{"specific_failure": mark} for mark in marks])
        self._add_edge(path, arrival, point.node, point)

    def _arrive(self, path: Route, point: Point) -> None:
        """Ends a path at an await."""
        step = self.steps.get(point.pc)
        if step is None:
            raise Unsupported
        self._fork_if_cancelled(path)
        arrival = Arrival(path, self._graph, f"{HIDDEN}argument{point.pc}")
        if isinstance(step, Step):
            arrival.enter(step)
        else:
            step.enter(arrival)
        if point.pc in self.timeouts:
            arrival.writes[TIMEOUT] = calls.milliseconds(self.timeouts[point.pc], path)
            path.require(term("lt", 0, arrival.writes[TIMEOUT]))
        self._add_edge(path, arrival, step.name, point)

    def _fork_if_cancelled(self, path: Route) -> None:
        """Adds the path that raises a deferred cancellation here. `path` continues if there is no cancellation."""
        is_cancelled = path.is_cancelled()
        if is_cancelled == FALSE:
            return
        cancelled = path.fork()
        cancelled.conditions.insert(0, is_cancelled)
        cancelled.deferral = None
        with self._attempt(cancelled):
            self._leave(cancelled, Action("raise", operand=constant(exceptions.described(CancelledError()))))
        path.require(negated(is_cancelled))

    def _offer_cancellation(self, path: Route, action: Action) -> None:
        """Raises a deferred cancellation before a jump or a `return` leaves a `try` that would catch it.

        Otherwise the `except` clause would miss the cancellation (03/E-2901).
        """
        if not path.is_standalone or action.kind == "raise":
            return
        for depth in reversed(range(action.depth, len(path.handlers))):
            kind, block = path.handlers[depth]
            if kind == "finally":  # the action continues after that block
                return
            if block is not None and exceptions.catches_cancellation(dict(enumerate(self._function.blocks)), block):
                path.unwind(action._replace(depth=depth + 1))
                self._fork_if_cancelled(path)

    def _add_edge(self, path: Route, arrival: Arrival, node: str, sink: Point) -> None:
        if self.timeouts:  # the timeout of an earlier step must not apply to this step
            arrival.writes = {TIMEOUT: NONE} | arrival.writes
        arrival.writes |= path.handler_writes(sink)
        self.edges.add(arrival, node, sink)

    def _raise(self, path: Route, failure: Term) -> None:
        """Ends the run with an exception."""
        if not path.is_standalone:
            raise Unsupported
        # A rescue repeats the last shortcut. That must not assign a result again, or a correction would be lost.
        # So the next search pauses after the assignment, which puts the `raise` on a separate edge.
        site = self._function.sites.get(path.start.pc)
        is_rescuable = failure.function == "dict" and exceptions.field(failure, "name") == constant("TASK_FAILURE")
        if is_rescuable and site is not None and site.after is not None and site.after in path.visited:
            self._forced_pauses.add(site.after)
        arrival = Arrival(path, self._graph)
        arrival.writes[EXCEPTION] = failure
        self.edges.add(arrival, RAISE, None)

    def _return(self, path: Route, node: ast.expr) -> None:
        annotation = NoneType if is_void(self._definition) else self._definition.result_type
        result = partial(calls.passed, node, annotation)
        if not any(kind == "finally" for kind, _ in path.handlers):
            self._offer_cancellation(path, Action("return"))
            self._end(path, result)
            return
        if isinstance(node, ast.Name):  # the `finally` block must not change the object
            self.variables.aliased.update(path.evaluate(node).holders)
        self._leave(path, Action("return", operand=result(path)))

    def _end(self, path: Route, result: calls.Operand) -> None:
        """Ends the run with a result. All `return` statements share one node."""
        arrival = Arrival(path, self._graph, f"{HIDDEN}result")
        if is_void(self._definition):
            result(path)  # for its conditions
        else:
            content = arrival.operand(result, is_direct=self._survey.has_one_return)
            if RESULT in self.variables.masked:
                content = term("masked", content)
            arrival.nodes[RETURN_NODE] = Node(exit={"return_content": message(content)})
        if path.deferral is None:  # the run does not complete, since it has got its cancellation (03/E-2902)
            arrival.writes[CANCELLING] = NONE
        self.edges.add(arrival, RETURN_NODE, None)

    def first_gap(self) -> int | None:
        """Returns the first line that the server cannot execute, or None if the workflow needs no worker.

        Conditions that only unusual values fail, such as an overflow, do not count.
        """
        start = next(point for point in self.points.values() if point.node == ENTRY_NODE)
        lines = [line for point in self.edges.reached(start) for line in self._gaps[point]]
        if lines:
            return min(lines)
        # A handler that no path enters can only catch the exception of a computation, which the server cannot raise.
        opened = {handler for handlers in self._function.handlers_of.values() for handler in handlers}
        clauses = {block for kind, block in opened if kind == "except" and block is not None}
        return min((self._function.blocks[block][0].lineno for block in clauses - self._entered_handlers), default=None)
