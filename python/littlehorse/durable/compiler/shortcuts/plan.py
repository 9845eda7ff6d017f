"""Follows the paths between the points of the workflow function."""

from __future__ import annotations

import ast
import contextlib
from asyncio import CancelledError
from collections.abc import Iterator, Sequence
from functools import partial
from types import NoneType
from typing import Any

from littlehorse.definitions.spec_extensions import AWAITED, EXCEPTION, GUARDED, RAISE, RETURN_NODE, TIMEOUT
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.shortcuts import calls, exceptions
from littlehorse.durable.compiler.shortcuts.calls import Arrival
from littlehorse.durable.compiler.shortcuts.edges import Edges
from littlehorse.durable.compiler.shortcuts.fan_outs import FanOut
from littlehorse.durable.compiler.shortcuts.handlers import Action, Route
from littlehorse.durable.compiler.shortcuts.paths import Locals, Point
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
from littlehorse.durable.compiler.spec.graph import START, Graph, Step
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.machine.operations import ASK
from littlehorse.durable.options import RESULT
from littlehorse.durable.primitives import UserTaskCancelled
from littlehorse.model.wf_spec_pb2 import Node

_FORKS_MAX = 7
"""Number of conditions at which the paths from one point divide. Each edge repeats the conditions before it."""


class Plan:
    """The shortcuts of a function. Its points, and the attributes that describe them, are set before `explore`."""

    def __init__(
        self, definition: WorkflowDefinition[..., Any], graph: Graph, function: Blocks, variables: Locals
    ) -> None:
        self.variables, self._definition, self._graph, self._function = variables, definition, graph, function
        self.points: dict[int, Point] = {}
        self.steps: dict[int, Step | FanOut] = {}
        self.timeouts: dict[int, ast.expr] = {}
        """The seconds of `wait_for` around a step."""
        self.raising_places: dict[int, int] = {}
        """The places of `raise` statements, by their lines."""
        self.has_one_return = False
        self.edges = Edges(graph, function, variables)
        self._gaps: dict[Point, list[int]] = {}
        self._entered: set[int] = set()
        self._stops: set[int] = set()

    def explore(self) -> None:
        """Finds the shortcuts of all points. What one path shows may change others, so they are repeated until then."""
        self.variables.is_settled, known = True, -1
        while known < (known := self._knowledge()):
            self.edges, self._gaps = Edges(self._graph, self._function, self.variables), {}
            while found := [it for it in self.points.values() if it.node and it not in self._gaps]:
                for point in found:
                    self._gaps[point] = []
                    self._explore(point)

    def _knowledge(self) -> int:
        actions = sum(len(each) for point in self.points.values() for each in point.actions.values())
        return actions + len(self._stops) + len(self.variables.aliased)

    def _explore(self, point: Point) -> None:
        may_catch = self.variables.is_standalone and bool(point.handlers)
        with self._attempt(path := self._route(point)):
            path.require(term("is_none", variable(EXCEPTION)) if may_catch else TRUE)
            self._enter(path, point.pc)
        if may_catch:
            with self._attempt(path := self._route(point)):
                path.require(is_present(failure := variable(EXCEPTION)))
                if isinstance(step := self.steps.get(point.pc), Step) and step.place.kind == ASK:
                    own = exceptions.described(UserTaskCancelled(f"The user task {step.label} was cancelled"))
                    failure = term("if", term("eq", exceptions.field(failure, "name"), own["name"]), own, failure)
                self._leave(path, ("raise", failure))

    def _route(self, point: Point) -> Route:
        self._forks, path = 0, Route(self.variables, point)
        path.line = self._function.blocks[point.pc][0].lineno
        return path

    @contextlib.contextmanager
    def _attempt(self, path: Route) -> Iterator[None]:
        try:
            yield
        except Unsupported:
            self._gaps[path.start].append(path.line)

    def _follow(self, path: Route, statements: Sequence[ast.stmt]) -> None:
        for at, statement in enumerate(statements, 1):
            path.line = statement.lineno
            match statement:
                case ast.If(test, body, orelse):
                    if (holds := path.test(test)) not in (TRUE, FALSE):
                        self._forks += 1
                        with self._attempt(other := path.fork()):
                            other.require(negated(holds))
                            self._follow(other, [*orelse, *statements[at:]])
                        path.require(holds)
                    if self._forks > _FORKS_MAX and not self.variables.is_standalone:
                        raise Unsupported
                    return self._follow(path, [*(orelse if holds == FALSE else body), *statements[at:]])
                case ast.Raise() | ast.Return(ast.Call()) if cases := path.cases(statement):
                    for other in cases:
                        with self._attempt(other):
                            self._follow(other, [statement])
                    return None
                case ast.Raise():
                    return self._leave(path, ("raise", path.raised(statement, self.raising_places.get(path.line))))
                case ast.Return(ast.Tuple([ast.Constant("await"), _, ast.Constant(int(pc))])):
                    return self._arrive(path, self.points[pc])
                case ast.Return(ast.Tuple([ast.Constant("return"), value])):
                    return self._return(path, value)
                case ast.Return(ast.Tuple() as jump):
                    return self._leave(path, ast.literal_eval(jump))
                case ast.Return():  # the end of a handler
                    return self._leave(path, path.interrupted(len(path.handlers) - 1))
            path.execute(statement)
        return None

    def _leave(self, path: Route, action: Action) -> None:
        """Continues with a jump, an exception, or a result that a `finally` block precedes."""
        if (handler := path.unwind(action)) is not None:
            self._entered.add(handler)
            self._enter(path, handler)
        elif action[0] == "raise":
            self._raise(path, action[1])
        elif action[0] == "return":
            self._end(path, lambda _: action[1])
        elif self._needs_pause(path, pc := action[1]):
            self._pause(path, self.points[pc])
        else:
            self._enter(path, pc)

    def _enter(self, path: Route, pc: int) -> None:
        path.enter(pc, self._function.live[pc])
        self._follow(path, self._function.blocks[pc])

    def _needs_pause(self, path: Route, pc: int) -> bool:
        return pc in path.visited or pc in self._stops or (path.is_standalone and self._forks >= _FORKS_MAX)

    def _pause(self, path: Route, point: Point) -> None:
        """Ends a long path, or one that has gone round a loop, at a node that only takes the next shortcut."""
        if not path.is_standalone:
            raise Unsupported
        point.node, point.handlers = f"{point.pc}-loop-INTERNAL", path.handlers
        arrival, marks = Arrival(path, self._graph, ""), [GUARDED] * bool(path.handlers) + [AWAITED]
        arrival.nodes[point.node] = Node(nop={}, failure_handlers=[{"specific_failure": each} for each in marks])
        self._add(path, arrival, point.node, point)

    def _arrive(self, path: Route, point: Point) -> None:
        if (step := self.steps.get(point.pc)) is None:
            raise Unsupported
        if (is_cancelled := path.is_cancelled()) != FALSE:
            with self._attempt(other := path.fork()):
                other.conditions.insert(0, is_cancelled)
                other.deferral = None
                self._leave(other, ("raise", constant(exceptions.described(CancelledError()))))
            path.require(negated(is_cancelled))
        arrival = Arrival(path, self._graph, f"_@argument{point.pc}")
        (partial(arrival.enter, step) if isinstance(step, Step) else partial(step.enter, arrival))()
        if point.pc in self.timeouts:
            arrival.writes[TIMEOUT] = calls.milliseconds(self.timeouts[point.pc], path)
            path.require(term("lt", 0, arrival.writes[TIMEOUT]))
        self._add(path, arrival, step.name, point)

    def _add(self, path: Route, arrival: Arrival, node: str, sink: Point) -> None:
        arrival.writes = ({TIMEOUT: NONE} if self.timeouts else {}) | arrival.writes | path.handler_writes(sink)
        self.edges.add(arrival, node, sink)

    def _raise(self, path: Route, failure: Term) -> None:
        if not path.is_standalone:
            raise Unsupported
        # A rescue repeats the last shortcut. That must not assign a result again, or a correction would be lost.
        site = self._function.sites.get(path.start.pc)
        is_rescuable = failure.function == "dict" and exceptions.field(failure, "name") == constant("TASK_FAILURE")
        if is_rescuable and site is not None and site.after is not None and site.after in path.visited:
            self._stops.add(site.after)
        arrival = Arrival(path, self._graph, "")
        arrival.writes[EXCEPTION] = failure
        self.edges.add(arrival, RAISE, None)

    def _return(self, path: Route, node: ast.expr) -> None:
        is_void = self._definition.signature.return_annotation in (None, NoneType)
        result = partial(calls.passed, node, NoneType if is_void else self._definition.result_type)
        if not any(kind == "finally" for kind, _ in path.handlers):
            return self._end(path, result)
        self.variables.aliased.update(path.evaluate(node).variables if isinstance(node, ast.Name) else ())
        return self._leave(path, ("return", result(path)))

    def _end(self, path: Route, result: calls.Operand) -> None:
        arrival = Arrival(path, self._graph, "_@result")
        if self._definition.signature.return_annotation in (None, NoneType):
            result(path)
        else:
            content = arrival.operand(result, self.has_one_return)
            content = term("masked", content) if RESULT in self.variables.masked else content
            arrival.nodes[RETURN_NODE] = Node(exit={"return_content": message(content)})
        self.edges.add(arrival, RETURN_NODE, None)

    def first_gap(self) -> int | None:
        """Returns the first line that needs a worker for other reasons than unusual values."""
        reached = self.edges.reached(next(it for it in self.points.values() if it.node == START))
        opened = {it for handlers in self._function.handlers_of.values() for it in handlers if it[0] == "except"}
        lines = [line for point in reached for line in self._gaps[point]]
        # Only a computation can lead to these handlers, and the server does not know its exceptions.
        others = [self._function.blocks[label][0].lineno for _, label in opened if label and label not in self._entered]
        return min(lines or others, default=None)
