"""Decides whether a repair may evaluate the arguments of an await a second time (03/E-1416).

After a variable is corrected, a worker executes the waiting statement again, so that the call gets the new value. That
is safe only if evaluating the arguments has no side effects:

    await charge(order.total)       after a correction of `order`, the statement is executed again
    await charge(queue.pop())       that would take a second item, so such a correction is refused
"""

from __future__ import annotations

import ast
import dis
import inspect
from datetime import datetime, timedelta
from decimal import Decimal
from types import FunctionType

from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value

_TAKING = {"clear", "discard", "get_nowait", "next", "pop", "popitem", "popleft", "remove", "rotate", "send"}
"""The names of functions and methods that take something out of an object."""
_STORING = {"DELETE_SUBSCR", "STORE_ATTR", "STORE_DEREF"}
"""The instructions by which a function changes something outside itself."""
_READING = {
    *(name for cls in (str, bytes, int, float, Decimal, datetime, timedelta, tuple, frozenset) for name in dir(cls)),
    *("get", "items", "keys", "values", "model_copy", "model_dump", "model_dump_json", "_asdict", "_replace"),
}
"""The methods that are known to leave their object as it is."""


def is_repeatable(wait: ast.Await, statement: ast.stmt) -> bool:
    """Returns whether a statement has no side effects before its await, as far as the source shows."""
    # The call that is awaited is meant to be repeated, and what contains the await is evaluated only after it.
    earlier = (node for node in walk(statement) if node is not wait.value and wait not in walk(node))
    return not any(map(_may_change, earlier))


def _may_change(node: ast.AST) -> bool:
    if not isinstance(node, ast.Call):
        return isinstance(node, ast.NamedExpr)
    callee = static_value(node.func)
    if callee is UNKNOWN:
        return not (isinstance(node.func, ast.Attribute) and node.func.attr in _READING)
    if isinstance(callee, FunctionType) and not inspect.iscoroutinefunction(callee):
        return _has_effects(callee)
    is_task = hasattr(callee, "options")  # a task may be named `send` or `remove` without changing anything here
    return getattr(callee, "__name__", "") in _TAKING and not is_task


def _has_effects(function: FunctionType) -> bool:
    if function.__module__.startswith(("asyncio", "littlehorse")):
        return False
    if not _TAKING.isdisjoint(function.__code__.co_names):
        return True
    return any(instruction.opname in _STORING for instruction in dis.get_instructions(function))
