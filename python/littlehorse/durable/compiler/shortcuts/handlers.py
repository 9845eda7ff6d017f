"""Raises exceptions and leaves `try` statements symbolically, as `machine/frames.py` does (03/E-1190 to E-1192)."""

from __future__ import annotations

import ast
import json
from typing import Any

from littlehorse.definitions.spec_extensions import ACTION_VARIABLE, CANCELLING, OPERAND_VARIABLE
from littlehorse.durable.compiler.shortcuts import exceptions
from littlehorse.durable.compiler.shortcuts.conversions import Value
from littlehorse.durable.compiler.shortcuts.paths import Locals, Path, Point
from littlehorse.durable.compiler.shortcuts.terms import FALSE, NONE, Term, Unsupported, constant, term, variable
from littlehorse.durable.compiler.syntax.names import static_value

Action = tuple[Any, ...]
"""As in `machine/frames.py`, with a term for an exception or a result."""


def _shape(action: Action) -> Action:
    return action if action[0] == "jump" else action[:1]


class Route(Path):
    """A path that may enter and leave handlers.

    `deferral` says how it changes `CANCELLING`: to at least its first number, by adding the second. It is None once the
    path has raised the cancellation.
    """

    def __init__(self, variables: Locals, start: Point) -> None:
        super().__init__(variables, start)
        self.actions: dict[int, Action] = {}
        """What the handlers that it has entered have interrupted, by their places in `handlers`."""
        self.deferral: tuple[int, int] | None = (0, 0)

    def evaluate(self, node: Any, expected: Any = Any) -> Value:
        """Also evaluates what lowered `except` clauses call."""
        match node:
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "exception")):
                return Value(self._current(), BaseException)
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "is_caught"), [classes]):
                return Value(exceptions.is_instance(self._current(), classes), bool)
        return super().evaluate(node, expected)

    def _running(self) -> list[int]:
        """Returns the places of the running handlers, the innermost first."""
        return [at for at, (_, label) in reversed(list(enumerate(self.handlers))) if label is None]

    def _possible(self, at: int) -> list[Action]:
        operand = variable(f"{OPERAND_VARIABLE}{at}")
        stored = [it if it[0] == "jump" else (*it, operand) for it in sorted(self.start.actions.get(at, ()))]
        return [self.actions[at]] if at in self.actions else stored

    def cases(self, statement: ast.stmt) -> list[Route]:
        """Divides the path by what a handler has interrupted, if a `raise` or the end of a handler depends on that."""
        relevant, found = self._running()[: None if isinstance(statement, ast.Raise) else 1], []
        for at in [each for each in relevant if len(self._possible(each)) > 1][:1]:
            for action in self._possible(at):
                found.append(other := self.fork())
                other.require(term("eq", variable(f"{ACTION_VARIABLE}{at}"), json.dumps(_shape(action))))
                other.actions[at] = action
        return found

    def interrupted(self, at: int) -> Action:
        """Returns the action that a running handler has interrupted."""
        if len(actions := self._possible(at)) != 1:
            raise Unsupported
        return actions[0]

    def _handled(self) -> Term | None:
        """Returns the exception that is being handled."""
        return next((action[1] for action in map(self.interrupted, self._running()) if action[0] == "raise"), None)

    def _current(self) -> Term:
        if (error := self._handled()) is None:
            raise Unsupported
        return error

    def _error(self, node: ast.expr) -> Term:
        if (value := self.evaluate(node)).annotation is not BaseException:
            raise Unsupported
        return value.term

    def raised(self, statement: ast.Raise, place: int | None) -> Term:
        """Returns the exception of a `raise` statement, which has the number of a place."""
        match statement.exc:
            case None:
                return self._current()
            case ast.Name(name) if name in self.variables.errors and statement.cause is None:
                return self._error(statement.exc)
            case ast.Call(callee, arguments, []):
                scalars = [self.scalar(self.evaluate(each)).term for each in arguments]
                failure = exceptions.created(static_value(callee), scalars)
            case cls:
                failure = exceptions.created(static_value(cls), [])
        if statement.cause is not None and static_value(statement.cause) is not None:
            failure = exceptions.linked(failure, "__cause__", self._error(statement.cause))
        elif (context := self._handled()) is not None:
            failure = exceptions.linked(failure, "__context__", context)
        return constant(failure | {"place": place})

    def unwind(self, action: Action) -> int | None:
        """Leaves `try` statements for an action. Returns the block of the handler that interrupts it, if any."""
        while len(self.handlers) > (action[2] if action[0] == "jump" else 0):
            (kind, label), self.handlers = self.handlers[-1], self.handlers[:-1]
            if kind == "finally" or (kind == "except" and action[0] == "raise"):
                if not self.is_standalone:
                    raise Unsupported
                self.actions[len(self.handlers)] = action
                self.handlers += (("interrupted", None),)
                self._count_handlers(1)
                return label
            if kind == "interrupted":
                self._count_handlers(-1)
        return None

    def _count_handlers(self, change: int) -> None:
        self.deferral = self.deferral and (max(0, self.deferral[0] + change), self.deferral[1] + change)

    def is_cancelled(self) -> Term:
        """Returns whether the next await is cancelled, because the work that a cancellation has met has succeeded."""
        if not self.is_standalone or self.deferral is None or self.deferral[0]:
            return FALSE
        return term("contains", list(range(1 - self.deferral[1])), variable(CANCELLING))

    def handler_writes(self, sink: Point) -> dict[str, Term]:
        """Returns the hidden variables for the handlers that run at a point, and tells the point of their actions."""
        writes: dict[str, Term] = {}
        for at in self._running() if self.is_standalone else ():
            if (action := self.actions.get(at)) is None:
                sink.actions.setdefault(at, set()).update(self.start.actions.get(at, ()))
                continue
            sink.actions.setdefault(at, set()).add(_shape(action))
            writes[f"{ACTION_VARIABLE}{at}"] = constant(json.dumps(_shape(action)))
            writes |= {} if action[0] == "jump" else {f"{OPERAND_VARIABLE}{at}": action[1]}
        if self.deferral is None:
            writes[CANCELLING] = NONE
        elif self.is_standalone and self.deferral != (0, 0):
            least, count = self.deferral[0], term("add", variable(CANCELLING), self.deferral[1])
            writes[CANCELLING] = term("if", term("ok", count), term("if", term("lt", count, least), least, count), None)
        return writes
