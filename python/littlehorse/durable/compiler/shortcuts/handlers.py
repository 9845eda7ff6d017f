"""Raises exceptions and leaves `try` statements symbolically, as `machine/frames.py` does (03/E-1190 to E-1192).

    try:
        return await charge()       # both the result and an exception lead through the `finally` block
    finally:
        await release()             # while this waits, the server must remember which of the two it was

A handler that is running at a point has the shape of the action that it has interrupted in one hidden variable, and the
exception or the result in another. The end of the handler divides the path by that shape.
"""

from __future__ import annotations

import ast
import json
from typing import NamedTuple, Self

from littlehorse.definitions.spec_extensions import ACTION_VARIABLE, CANCELLING, OPERAND_VARIABLE
from littlehorse.durable.compiler.shortcuts import exceptions
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE
from littlehorse.durable.compiler.shortcuts.paths import Path
from littlehorse.durable.compiler.shortcuts.points import Action, Locals, Point
from littlehorse.durable.compiler.shortcuts.terms import FALSE, NONE, Term, Unsupported, constant, term, variable
from littlehorse.durable.compiler.shortcuts.values import Value
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import static_value


class Deferral(NamedTuple):
    """How a path changes `CANCELLING`, which counts the handlers entered since a cancellation was deferred."""

    minimum: int = 0
    change: int = 0


def _shape_text(action: Action) -> str:
    """Returns what the hidden variable of an action holds, which is its form in a frame without the operand."""
    return json.dumps([action.kind, action.block, action.depth] if action.kind == "jump" else [action.kind])


class Route(Path):
    """A path that may enter and leave handlers."""

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__(variables, start)
        self.actions: dict[int, Action] = {}
        """What the handlers that it has entered have interrupted, by their depths in `handlers`."""
        self.deferral: Deferral | None = Deferral()
        """None once it has raised the cancellation."""

    def fork(self) -> Self:
        """Returns a copy that continues by itself."""
        other = super().fork()
        other.actions = self.actions.copy()
        return other

    def evaluate(self, node: ast.expr, expected: Annotation = UNKNOWN_TYPE) -> Value:
        """Also evaluates what lowered `except` clauses call."""
        match node:
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "exception")):
                return Value(self._current_error(), BaseException)
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "is_caught"), [classes]):
                return Value(exceptions.is_instance(self._current_error(), classes), bool)
        return super().evaluate(node, expected)

    def _running(self) -> list[int]:
        """Returns the depths of the running handlers, the innermost first."""
        return [depth for depth in reversed(range(len(self.handlers))) if self.handlers[depth][0] == "interrupted"]

    def _possible(self, depth: int) -> list[Action]:
        """Returns the actions that a running handler may have interrupted."""
        if depth in self.actions:
            return [self.actions[depth]]
        operand = variable(f"{OPERAND_VARIABLE}{depth}")
        shapes = sorted(self.start.actions.get(depth, ()))
        return [shape if shape.kind == "jump" else shape._replace(operand=operand) for shape in shapes]

    def cases(self, statement: ast.stmt) -> list[Route]:
        """Divides the path by what a handler has interrupted, if a `raise` or the end of a handler depends on that."""
        relevant = self._running() if isinstance(statement, ast.Raise) else self._running()[:1]
        depth = next((depth for depth in relevant if len(self._possible(depth)) > 1), None)
        if depth is None:
            return []
        cases: list[Route] = []
        for action in self._possible(depth):
            case = self.fork()
            case.require(term("eq", variable(f"{ACTION_VARIABLE}{depth}"), _shape_text(action)))
            case.actions[depth] = action
            cases.append(case)
        return cases

    def interrupted(self, depth: int) -> Action:
        """Returns the action that a running handler has interrupted."""
        actions = self._possible(depth)
        if len(actions) != 1:
            raise Unsupported
        return actions[0]

    def _handled_error(self) -> Term | None:
        """Returns the exception that is being handled."""
        for depth in self._running():
            action = self.interrupted(depth)
            if action.kind == "raise":
                return action.operand
        return None

    def _current_error(self) -> Term:
        error = self._handled_error()
        if error is None:
            raise Unsupported
        return error

    def _error(self, node: ast.expr) -> Term:
        value = self.evaluate(node)
        if value.annotation is not BaseException:
            raise Unsupported
        return value.term

    def raised(self, statement: ast.Raise, call_site: int | None) -> Term:
        """Returns the exception of a `raise` statement, which has the number of a call site."""
        match statement.exc:
            case None:
                return self._current_error()
            case ast.Name(name) if name in self.variables.errors and statement.cause is None:
                return self._error(statement.exc)
            case ast.Call(callee, arguments, []):
                failure = exceptions.created(static_value(callee), list(map(self._scalar, arguments)))
            case cls:
                failure = exceptions.created(static_value(cls), [])
        if statement.cause is not None and static_value(statement.cause) is not None:
            failure = exceptions.linked(failure, "__cause__", self._error(statement.cause))
        else:
            context = self._handled_error()
            if context is not None:
                failure = exceptions.linked(failure, "__context__", context)
        return constant(failure | {"place": call_site})

    def unwind(self, action: Action) -> int | None:
        """Leaves `try` statements for an action. Returns the block of the handler that interrupts it, if any."""
        while len(self.handlers) > action.depth:
            kind, block = self.handlers[-1]
            self.handlers = self.handlers[:-1]
            if kind == "finally" or (kind == "except" and action.kind == "raise"):
                if not self.is_standalone:
                    raise Unsupported
                self.actions[len(self.handlers)] = action
                self.handlers += (("interrupted", None),)
                self._count_handlers(1)
                return block
            if kind == "interrupted":
                self._count_handlers(-1)
        return None

    def _count_handlers(self, change: int) -> None:
        if self.deferral is not None:
            self.deferral = Deferral(max(0, self.deferral.minimum + change), self.deferral.change + change)

    def is_cancelled(self) -> Term:
        """Returns whether the next await is cancelled, because the work that a cancellation has met has succeeded."""
        if not self.is_standalone or self.deferral is None or self.deferral.minimum:
            return FALSE
        return term("contains", list(range(1 - self.deferral.change)), variable(CANCELLING))

    def handler_writes(self, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables for the handlers that run at a point, and tells the point of their actions."""
        writes: dict[str, Term] = {}
        if not self.is_standalone:
            return writes
        for depth in self._running():
            shapes = sink.actions.setdefault(depth, set())
            action = self.actions.get(depth)
            if action is None:  # it was running at the start already
                shapes.update(self.start.actions.get(depth, ()))
                continue
            shapes.add(action.shape)
            writes[f"{ACTION_VARIABLE}{depth}"] = constant(_shape_text(action))
            if action.kind != "jump":
                writes[f"{OPERAND_VARIABLE}{depth}"] = action.operand
        if self.deferral is None:
            writes[CANCELLING] = NONE
        elif self.deferral != Deferral():
            count = term("add", variable(CANCELLING), self.deferral.change)
            limited = term("if", term("lt", count, self.deferral.minimum), self.deferral.minimum, count)
            writes[CANCELLING] = term("if", term("ok", count), limited, None)  # null means that nothing is deferred
        return writes
