"""Raises exceptions and leaves `try` statements symbolically, as `machine/frames.py` does (03/E-1190 to E-1192).

    try:
        return await charge()       # both the result and an exception lead through the `finally` block
    finally:
        await release()             # while this waits, the server must remember which of the two it was

A handler *interrupts* an action: a jump, a `return` or an exception. The action continues when the handler ends. If the
handler awaits, that happens on a later edge, so the server keeps the action in two hidden variables. The first has its
*shape*, which is its kind and the target of a jump. The second has the exception or the result. At the end of the
handler, the path splits into one path for each possible shape.

A *handler* here is an `except` or `finally` block, and a *path* is one way through the code from an await to the next.
A cancellation is *deferred* if the operation that it should have cancelled has ended anyway. It is then raised at a
later await.
"""

from __future__ import annotations

import ast
import json
from typing import NamedTuple, Self

from littlehorse._definitions.spec_extensions import ACTION_VARIABLE, CANCELLING, OPERAND_VARIABLE
from littlehorse.durable.compiler.shortcuts import exceptions
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE
from littlehorse.durable.compiler.shortcuts.paths import Path
from littlehorse.durable.compiler.shortcuts.points import Action, Locals, Point
from littlehorse.durable.compiler.shortcuts.terms import FALSE, NONE, Term, Unsupported, constant, term, variable
from littlehorse.durable.compiler.shortcuts.values import Value
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import static_value


class Deferral(NamedTuple):
    """The effect of a path on the variable `CANCELLING`, which becomes `max(minimum, CANCELLING + change)`.

    The variable counts the handlers that were entered, and not yet left, since a cancellation was deferred. It is null
    while no cancellation is deferred.
    """

    minimum: int = 0
    change: int = 0


def _shape_text(action: Action) -> str:
    """Returns the shape of an action as the JSON text that its hidden variable holds."""
    return json.dumps([action.kind, action.block, action.depth] if action.kind == "jump" else [action.kind])


class Route(Path):
    """A path that may enter and leave handlers."""

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__(variables, start)
        self.actions: dict[int, Action] = {}
        """The action that each handler entered on this path has interrupted, by the handler's index in `handlers`."""
        self.deferral: Deferral | None = Deferral()
        """None after the path has raised the deferred cancellation."""

    def fork(self) -> Self:
        """Returns an independent copy of the path."""
        other = super().fork()
        other.actions = self.actions.copy()
        return other

    def evaluate(self, node: ast.expr, expected: Annotation = UNKNOWN_TYPE) -> Value:
        """Evaluates an expression, including the calls of `_rt_` in lowered `except` clauses."""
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
        """Splits the path into one path for each action that a running handler may have interrupted.

        `statement` is a `raise` or the end of a handler. The result is empty if the action is already known.
        """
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
        """Returns the failure that a `raise` statement raises. `call_site` is the number of the statement."""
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
        """Leaves `try` statements for an action, until a handler interrupts it.

        Returns the first block of that handler, or None if no handler applies.
        """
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
        """Returns the term that tests whether the next await raises a deferred cancellation.

        A cancellation is deferred if the operation that it should have cancelled has ended anyway (03/E-2901). It is
        not raised inside a handler that was entered since then.
        """
        if not self.is_standalone or self.deferral is None or self.deferral.minimum:
            return FALSE
        # This tests `CANCELLING + change <= 0`, in a way that is false instead of an error if the variable is null.
        return term("contains", list(range(1 - self.deferral.change)), variable(CANCELLING))

    def handler_writes(self, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables that an edge must write for the handlers that are running at `sink`.

        It also adds the shapes of the interrupted actions to `sink.actions`, for the paths that start there.
        """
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
