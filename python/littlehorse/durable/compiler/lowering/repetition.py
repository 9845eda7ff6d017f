"""Decides whether a repair may evaluate the arguments of an await a second time (03/E-1416)."""

from __future__ import annotations

import ast
import dis
import inspect
from datetime import datetime, timedelta
from decimal import Decimal

from littlehorse.durable.compiler.syntax.names import UNKNOWN, static_value

_TAKING = {"clear", "discard", "get_nowait", "next", "pop", "popitem", "popleft", "remove", "rotate", "send"}
_STORING = {"DELETE_SUBSCR", "STORE_ATTR", "STORE_DEREF"}
_READING = {
    *(name for cls in (str, bytes, int, float, Decimal, datetime, timedelta, tuple, frozenset) for name in dir(cls)),
    *("get", "items", "keys", "values", "model_copy", "model_dump", "model_dump_json", "_asdict", "_replace"),
}
"""The methods that are known to leave their object as it is."""


def is_repeatable(wait: ast.Await, statement: ast.stmt) -> bool:
    """Returns whether the statement of an await changes nothing before it, as far as its source shows."""
    later = {it for it in ast.walk(statement) if wait in ast.walk(it)} | {wait.value}
    return not any(map(_may_change, set(ast.walk(statement)) - later))


def _may_change(node: ast.AST) -> bool:
    if not isinstance(node, ast.Call):
        return isinstance(node, ast.NamedExpr)
    callee = static_value(node.func)
    if callee is UNKNOWN:
        return not isinstance(node.func, ast.Attribute) or node.func.attr not in _READING
    if inspect.isfunction(callee) and not inspect.iscoroutinefunction(callee):
        stores = (it.opname in _STORING for it in dis.get_instructions(callee))
        is_own = not callee.__module__.startswith(("asyncio", "littlehorse"))
        return is_own and (not _TAKING.isdisjoint(callee.__code__.co_names) or any(stores))
    return getattr(callee, "__name__", "") in _TAKING and not hasattr(callee, "options")  # a task may have any name
