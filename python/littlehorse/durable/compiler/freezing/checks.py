"""Refuses what a coroutine cannot do in a run, and notes which methods it may call."""

from __future__ import annotations

import ast
import asyncio
import inspect
from functools import partial
from types import FunctionType, ModuleType
from typing import Any

from littlehorse.durable import primitives
from littlehorse.durable.compiler.freezing.classes import is_async_function
from littlehorse.durable.compiler.freezing.lookup import Lookup, StaysLive
from littlehorse.durable.compiler.freezing.methods import ANY_METHOD
from littlehorse.durable.compiler.freezing.sources import changed_path, path_of
from littlehorse.durable.compiler.syntax.names import UNKNOWN, own_nodes
from littlehorse.durable.library.substitutes import substitute
from littlehorse.durable.machine.statements import affects_process

ANNOTATIONS = "annotations"
"""The finding that the code reads the annotations of functions, which are otherwise left out."""

CONTEXT_METHODS = ("__aenter__", "__aexit__")
NOT_A_VARIABLE = "{} is not a variable of the workflow, so a run cannot change it: use a task"


class Checks(Lookup):
    """Checks each node of a unit."""

    def _refuse(self, reason: str, node: Any) -> None:
        """Refuses a node in a coroutine. Anywhere else, it raises StaysLive."""
        if (coroutine := self._coroutine) is None:
            raise StaysLive
        refuse = partial(self._freezer.refuse, reason, self._unit, node.lineno)
        if self._unit.stored["kind"] == "class":
            self._methods.refusals.append((coroutine.name, refuse))
        else:
            refuse()

    def generic_visit(self, node: Any) -> Any:
        """Refuses what a coroutine cannot do in a run: changing a global, and awaiting code that is not frozen."""
        if isinstance(node, ast.Call) and not self._unit.is_library:
            self._note_call(node)
        for item in node.items if isinstance(node, ast.With) and self._coroutine and _awaits(node) else ():
            value = self._static(maker := getattr(item.context_expr, "func", item.context_expr))
            if affects_process(type(value) if maker is item.context_expr else value):
                self._refuse(f"{ast.unparse(maker)} affects the whole worker: leave it before the `await`", node)
        for item in node.items if isinstance(node, ast.AsyncWith) else ():
            self._check_awaited(item.context_expr, is_context=True)
        if isinstance(node, (ast.Await, ast.AsyncFor)) and not self._unit.is_library:
            self._check_awaited(node.value if isinstance(node, ast.Await) else node.iter, is_context=False)
        if (path := changed_path(node)) and self._coroutine and (found := self._lookup(path[0])):
            is_container = isinstance(found.value, (list, dict, set)) or type(found.value).__name__ == "deque"
            if path[-1] or is_container:
                self._refuse(NOT_A_VARIABLE.format(path[0]), node)
        return super().generic_visit(node)

    def _note_call(self, call: ast.Call) -> None:
        name = path_of(call.func)[-1:]
        is_computed = name == ("getattr",) and not any(isinstance(each, ast.Constant) for each in call.args[1:2])
        if is_computed or name == ("getmembers",):
            self._methods.named.add(ANY_METHOD)
        callee = self._static(call.func)
        if (callee is primitives.on or callee is primitives.on_request) and call not in self._decorators:
            self._freezer.findings.add(ANNOTATIONS)
        if self._coroutine and type(callee) is FunctionType and inspect.iscoroutinefunction(callee):
            self._check_awaited(call, is_context=False)

    def _check_awaited(self, operand: ast.expr, is_context: bool) -> None:
        """Refuses the operand of an `await`, `async for` or `async with` that visibly leads to a native coroutine."""
        callee = operand.func if isinstance(operand, ast.Call) else operand
        value, project = substitute(self._static(callee)), self._freezer.project
        self._methods.awaited.add(getattr(callee, "attr", ""))
        if self._coroutine and isinstance(callee, ast.Call) and self._static(callee.func) is getattr and callee.args:
            module = self._static(callee.args[0])
            if type(module) is ModuleType and project.has_module(module.__name__):
                self._refuse("getattr() hides which functions to deploy: choose from a dict that names them", operand)
        function = getattr(value, "__func__", value)
        if is_context and not is_async_function(function) and value is not UNKNOWN:
            function = inspect.getattr_static(value, "__aenter__", None)
        if is_context and not str(getattr(value, "__module__", "")).startswith("littlehorse"):
            self._methods.named.update(CONTEXT_METHODS)
            self._methods.awaited.update(CONTEXT_METHODS)
        if not (self._coroutine and is_async_function(function)) or needs_event_loop(value):
            return
        owner: Any = callee
        while (found := self._path(owner)) is None or (found.variable is None and isinstance(owner, ast.Attribute)):
            owner = owner.value
        entry = self._freezer.entry_of(found.value, found.variable, self._unit, True, operand.lineno)
        is_frozen = project.has_function(inspect.unwrap(function)) and not self._freezer.is_live(entry)
        if is_frozen or entry in self._freezer.definitions:
            return
        is_decorated = function is value and project.has_function(inspect.unwrap(function))
        why = "has a decorator from a package" if is_decorated else "is not deployed with the workflow"
        self._refuse(f"{ast.unparse(callee)} {why}, so a run cannot wait for it: use it in a task", operand)


def _awaits(statement: ast.With) -> bool:
    return any(isinstance(it, (ast.Await, ast.AsyncFor, ast.AsyncWith)) for it in own_nodes(*statement.body))


def needs_event_loop(value: Any) -> bool:
    """Returns whether a value is a function or a class of asyncio that `library/` does not replace."""
    if (
        not (issubclass(type(value), (type, FunctionType)) or inspect.isbuiltin(value))
        or substitute(value) is not value
    ):
        return False
    is_plain = value is asyncio.AbstractEventLoop or (isinstance(value, type) and issubclass(value, BaseException))
    return not is_plain and str(value.__module__).startswith(("asyncio", "_asyncio"))
