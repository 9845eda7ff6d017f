"""Holds the tables from Python's constructs and from callables to the functions that lower them."""

from __future__ import annotations

import ast
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

if TYPE_CHECKING:
    from littlehorse.durable.compiler.lower.flow import Path
    from littlehorse.durable.compiler.lower.lowering import Lowering
    from littlehorse.durable.compiler.lower.value import Value

F = TypeVar("F", bound=Callable[..., Any])


class Table(Generic[F]):
    """Lowering functions by key. Calling the table returns a decorator that registers a function."""

    def __init__(self) -> None:
        self.functions: dict[Any, F] = {}
        self._of_instances: dict[type, F] = {}

    def __call__(self, *keys: Any, instances_of: type | None = None) -> Callable[[F], F]:
        def register(function: F) -> F:
            self.functions |= dict.fromkeys(keys, function)
            if instances_of is not None:
                self._of_instances[instances_of] = function
            return function

        return register

    def find(self, thing: Any) -> F | None:
        """Returns the function for a callable itself, for the function of a bound method, or for its class."""
        for key in (thing, getattr(thing, "__func__", None)):
            if type(key).__hash__ is not None and key in self.functions:
                return self.functions[key]
        return next((found for cls, found in self._of_instances.items() if isinstance(thing, cls)), None)


class Chain(list[F]):
    """Lowering functions that are tried in order. As a decorator, it registers one."""

    def __call__(self, function: F) -> F:
        self.append(function)
        return function


expression: Table[Callable[[Lowering, Any], Value]] = Table()
"""By the class of the syntax node."""

statement: Table[Callable[[Lowering, Any], None]] = Table()
"""By the class of the syntax node."""

awaited: Table[Callable[[Lowering, ast.Call], Value]] = Table()
"""`await callee(...)`, by the callee, which `code.static(call.func)` returns."""

called: Table[Callable[[Lowering, ast.Call], Value]] = Table()
"""`callee(...)` without `await`."""

entered: Table[Callable[[Lowering, ast.Call, ast.expr | None, Callable[[], None]], None]] = Table()
"""`with callee(...) as target`, also with `async`. The last argument lowers the body."""

decorated: Table[Callable[[Lowering, ast.expr, ast.FunctionDef | ast.AsyncFunctionDef], None]] = Table()
"""An inner function with the decorator `@callee` or `@callee(...)`."""

method: Table[Callable[[Lowering, Value, ast.Call], Value]] = Table()
"""`receiver.name(...)`, by the kind of the receiver's type."""

assigned: Chain[Callable[[Lowering, str, ast.expr], Value | None]] = Chain()
"""`name = expression`. A result is the STATIC value that the name stands for."""

tested: Chain[Callable[[Lowering, ast.expr], Path | None]] = Chain()
"""A condition, with the result of `operators.test`."""

finished: Chain[Callable[[Lowering], None]] = Chain()
"""The graph, at the end of a pass."""
