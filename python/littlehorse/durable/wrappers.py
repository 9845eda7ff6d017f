"""Finds the decorators that give their function other positional arguments than they get (04/E-3302).

    def wrapper(*args, **kwargs):
        return function(session, *args, **kwargs)

The annotations and masks of the function then say nothing about the positions in a call.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
from collections.abc import Callable
from types import FunctionType

from littlehorse.durable.written_values import statement_of


def changes_positions(function: Callable[..., object]) -> bool:
    """Returns whether the source of any wrapper around a function shows that it changes the positional arguments."""
    return hasattr(inspect.unwrap(function, stop=_passes_others), "__wrapped__")


def _passes_others(layer: Callable[..., object]) -> bool:
    wrapper = getattr(layer, "__func__", layer)
    statement = statement_of(wrapper) if isinstance(wrapper, FunctionType) else None
    if statement is None or not isinstance(wrapper, FunctionType):
        return False
    received = [parameter.arg for parameter in (*statement.args.posonlyargs, *statement.args.args)]
    if statement.args.vararg:
        received.append(f"*{statement.args.vararg.arg}")
    callees = _names_of_wrapped(wrapper)
    for node in ast.walk(statement):
        match node:
            case ast.Call(ast.Name(name), passed) if name in callees and list(map(ast.unparse, passed)) != received:
                return True
            case ast.Name(name, ast.Store()) if name in received or f"*{name}" in received:
                return True
    return False


def _names_of_wrapped(wrapper: FunctionType) -> set[str]:
    names = set()
    for name, cell in zip(wrapper.__code__.co_freevars, wrapper.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # the cell is still empty
            if cell.cell_contents is vars(wrapper).get("__wrapped__"):
                names.add(name)
    return names
