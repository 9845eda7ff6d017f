"""Lowers `asyncio.Semaphore`, `Lock` and `Event`. Their names stand for hidden variables, which branches share."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable

from littlehorse.durable.compiler.expression import NULL, call, literal, variable
from littlehorse.durable.compiler.lower import hooks, loops
from littlehorse.durable.compiler.lower.exceptions import catching, is_instance
from littlehorse.durable.compiler.lower.flow import Cleanup
from littlehorse.durable.compiler.lower.jumps import throw, throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.value import NONE_VALUE, Value, known, plain
from littlehorse.durable.compiler.waits.branches import count, is_catchable, new_variable, wait_for_condition, when
from littlehorse.durable.compiler.waits.calls import callee_of, named_arguments
from littlehorse.durable.values.types import BOOL, INT, STATIC, list_of

_CLASSES = (asyncio.Semaphore, asyncio.BoundedSemaphore, asyncio.Lock, asyncio.Event)


class Semaphore:
    """A number of free places, and the tickets of the branches that wait for one, the oldest first."""

    def __init__(self, code: Lowering, name: str, places: Value) -> None:
        if places.type != INT:
            raise code.refusal(f"a Semaphore takes an int, not {places.type}: convert the value")
        self._name, self._free = name, code.copy(places, f"{name}-free").expr
        error = ValueError("Semaphore initial value must be >= 0")
        throw_unless(code, call("le", literal(0), self._free), error)
        self._queue, self._tickets = new_variable(code, f"{name}-queue", []), new_variable(code, f"{name}-tickets", 0)

    def lower_block(self, code: Lowering, node: ast.Call, body: Callable[[], None]) -> None:
        """Lowers `async with`."""
        is_free = call("if", variable(self._queue), literal(False), call("lt", literal(0), self._free))
        when(code, call("not", is_free), lambda: self._wait_for_turn(code, node))
        count(code, self._free.data, -1)
        is_held = new_variable(code, f"{self._name}-is-held", True)  # a rescue may lead to a release again

        def release() -> None:
            when(code, variable(is_held), lambda: count(code, self._free.data, 1))
            code.assign(is_held, literal(False))

        with code.within(Cleanup(release)):
            failed, error = catching(code, body)
        release()
        ended = code.switch(failed)
        # After an exception that ends the run, the place stays taken for the step that a rescue repeats.
        when(code, literal(True) if is_catchable(code) else is_instance(error.expr, [asyncio.CancelledError]), release)
        throw(code, error.expr)
        code.path = ended

    def _wait_for_turn(self, code: Lowering, node: ast.Call) -> None:
        queue = variable(self._queue)
        count(code, self._tickets, 1)
        ticket = code.copy(Value(variable(self._tickets), INT), "ticket").expr
        code.assign(self._queue, call("append", queue, ticket))
        is_first = call("eq", call("getitem", queue, literal(0)), ticket)
        is_turn = call("if", call("lt", literal(0), self._free), is_first, literal(False))
        failed, error = catching(code, lambda: wait_for_condition(code, is_turn, self._name))
        code.assign(self._queue, call("slice", queue, literal(1), NULL))
        ended = code.switch(failed)
        others = new_variable(code, "tickets", [])

        def keep(item: Value) -> None:
            is_other = call("not", call("eq", item.expr, ticket))
            when(code, is_other, lambda: code.assign(others, call("append", variable(others), item.expr)))

        loops.iterate(code, known(Value(queue, list_of(INT)), node), keep)
        code.assign(self._queue, variable(others))
        throw(code, error.expr)
        code.path = ended


class Event:
    """A flag, and how often it has been set: a branch that waits continues even if it is cleared again at once."""

    def __init__(self, code: Lowering, name: str) -> None:
        self._name = name
        self._flag, self._count = new_variable(code, f"{name}-flag", False), new_variable(code, f"{name}-count", 0)
        code.signals.add(self._flag)

    def set(self, code: Lowering) -> Value:
        """Lowers `event.set()`."""
        code.assign(self._flag, literal(True))
        count(code, self._count, 1)
        return NONE_VALUE

    def clear(self, code: Lowering) -> Value:
        """Lowers `event.clear()`."""
        code.assign(self._flag, literal(False))
        return NONE_VALUE

    def is_set(self, code: Lowering) -> Value:
        """Lowers `event.is_set()`."""
        return Value(call("bool", variable(self._flag)), BOOL)

    def wait(self, code: Lowering) -> Value:
        """Lowers `await event.wait()`."""
        before = code.copy(Value(variable(self._count), INT), f"{self._name}-seen").expr
        has_been_set = call("lt", before, variable(self._count))
        when(code, call("not", variable(self._flag)), lambda: wait_for_condition(code, has_been_set, self._name))
        return plain(True)


@hooks.assigned
def _create(code: Lowering, name: str, node: ast.expr) -> Value | None:
    cls = callee_of(code, node)
    if not isinstance(node, ast.Call) or not any(cls is each for each in _CLASSES):
        return None
    if name not in code.frame.names or not code.frame.variable(name).is_fixed:
        return _misplaced(code, node)
    title, takes_value = name.strip("_"), cls in (asyncio.Semaphore, asyncio.BoundedSemaphore)
    arguments = named_arguments(code, node, *(["value"] if takes_value else []), required=0)
    places = code.value(arguments["value"]) if arguments else plain(1)
    return Value(NULL, STATIC, static=Event(code, title) if cls is asyncio.Event else Semaphore(code, title, places))


@hooks.called(*_CLASSES)
def _misplaced(code: Lowering, node: ast.Call) -> Value:
    raise code.refusal("this object needs a name of its own: assign it once, outside the blocks of its function", node)


@hooks.entered(instances_of=Semaphore)
def _hold(code: Lowering, node: ast.Call, target: ast.expr | None, body: Callable[[], None]) -> None:
    if target is not None:
        raise code.refusal("a lock has no value: remove `as`")
    code.static(node.func).lower_block(code, node, body)


@hooks.called(Event.set, Event.clear, Event.is_set)
@hooks.awaited(Event.wait)
def _use_event(code: Lowering, node: ast.Call) -> Value:
    named_arguments(code, node, required=0)
    result: Value = code.static(node.func)(code)
    return result
