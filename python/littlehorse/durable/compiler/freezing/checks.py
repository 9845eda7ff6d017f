"""Refuses what a coroutine cannot do in a run, and notes which methods it may call.

A run can be suspended only in frozen code, and must not depend on the worker that continues it. So a coroutine cannot:

    await client.get(url)       await code that is not frozen
    CACHE[key] = value          change a global
    with redirect_stdout(out):  await inside a context that affects the whole process
        await step()

A plain function that does any of this is not refused, but stays worker-supplied: it ends within one activation.
"""

from __future__ import annotations

import ast
import asyncio
import inspect
from functools import partial
from types import FunctionType, ModuleType

from littlehorse._text.forgotten_awaits import task_line
from littlehorse.durable import primitives
from littlehorse.durable.analysis.names import NamedFunction, own_nodes
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.analysis.sources import changed_path
from littlehorse.durable.analysis.trees import Replacement, path_of, without_call
from littlehorse.durable.compiler.freezing.classes import is_async_function
from littlehorse.durable.compiler.freezing.lookup import Binding, CannotFreeze, Lookup
from littlehorse.durable.compiler.freezing.methods import ANY_METHOD
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN
from littlehorse.durable.compiler.syntax.substitutes import substitute
from littlehorse.durable.machine.statements import affects_process

CONTEXT_METHODS = ("__aenter__", "__aexit__")
NOT_A_VARIABLE = "{} is not a variable of the workflow, so a run cannot change it: use a task"


class Checks(Lookup):
    """The layer of the visitor that refuses code, and records which methods the code names and awaits."""

    _decorators: tuple[ast.expr, ...] = ()
    """The decorators of the functions that were visited so far."""

    def _note_decorators(self, function: NamedFunction) -> None:
        self._decorators += tuple(function.decorator_list)

    def _refuse(self, reason: str, node: ast.expr | ast.stmt) -> None:
        """Refuses a node in a coroutine. Elsewhere it raises CannotFreeze, which leaves the unit to the worker.

        In a class, the refusal counts only if frozen code awaits a method with the name of the coroutine.
        """
        coroutine = self._coroutine
        if coroutine is None:
            raise CannotFreeze
        refuse = partial(self._table.refuse, reason, self._unit, node.lineno)
        if self._unit.kind == "class":
            self._methods.refusals.append((coroutine.name, refuse))
        else:
            refuse()

    def generic_visit(self, node: ast.AST) -> Replacement:
        """Checks a node, and visits its children."""
        is_own = not self._unit.is_library
        if isinstance(node, ast.Call) and is_own:
            self._check_call(node)
        elif isinstance(node, ast.With):
            self._check_contexts(node)
        elif isinstance(node, ast.AsyncWith):
            for item in node.items:
                self._check_awaited(item.context_expr, is_context=True)
        elif isinstance(node, ast.Await) and is_own:
            self._check_awaited(node.value)
        elif isinstance(node, ast.AsyncFor) and is_own:
            self._check_awaited(node.iter)
        if isinstance(node, (ast.Call, ast.Attribute, ast.Subscript)):
            self._check_change(node)
        return super().generic_visit(node)

    def _check_call(self, call: ast.Call) -> None:
        """Checks the call of a coroutine function, and records calls that may reach any method or annotation."""
        name = path_of(call.func)[-1:]
        has_literal_name = any(isinstance(argument, ast.Constant) for argument in call.args[1:2])
        if (name == ("getattr",) and not has_literal_name) or name == ("getmembers",):
            self._methods.named.add(ANY_METHOD)
        callee = self._static(call.func)
        if (callee is primitives.on or callee is primitives.on_request) and call not in self._decorators:
            self._table.revisions.reads_annotations = True  # any function may become its handler
        if self._coroutine and type(callee) is FunctionType and inspect.iscoroutinefunction(callee):
            self._check_awaited(call)

    def _check_contexts(self, statement: ast.With) -> None:
        """Refuses an `await` inside a context manager whose effect other runs would notice."""
        if self._coroutine is None or not has_await(statement):
            return
        for item in statement.items:
            maker = without_call(item.context_expr)
            value = self._static(maker)
            if affects_process(type(value) if maker is item.context_expr else value):
                self._refuse(f"{ast.unparse(maker)} affects the whole worker: leave it before the `await`", statement)

    def _check_change(self, node: ast.expr) -> None:
        """Refuses the change of a global's attribute, or of a global container."""
        path = changed_path(node)
        binding = self._lookup(path[0]) if path and self._coroutine else None
        if binding is None:
            return
        is_container = isinstance(binding.value, (list, dict, set)) or type(binding.value).__name__ == "deque"
        # The last part of the path names the assigned attribute. It is empty if an item or a method makes the change.
        if path[-1] or is_container:
            self._refuse(NOT_A_VARIABLE.format(path[0]), node)

    def _check_awaited(self, operand: ast.expr, is_context: bool = False) -> None:
        """Refuses the operand of an `await`, `async for` or `async with` that visibly leads to unfrozen code.

        Such code would run as a native coroutine, whose frame a run cannot store. The method also records the names of
        the awaited methods.
        """
        callee = without_call(operand)
        value = substitute(self._static(callee))
        if isinstance(callee, ast.Attribute):
            self._methods.awaited.add(callee.attr)
        if self._coroutine and self._is_chosen_from_module(callee):
            self._refuse("getattr() hides which functions to deploy: choose from a dict that names them", operand)
        function = getattr(value, "__func__", value)
        if is_context and not is_async_function(function) and value is not UNKNOWN:
            function = inspect.getattr_static(value, "__aenter__", None)
        if is_context and not str(getattr(value, "__module__", "")).startswith("littlehorse"):
            self._methods.named.update(CONTEXT_METHODS)
            self._methods.awaited.update(CONTEXT_METHODS)
        if not (self._coroutine and is_async_function(function)) or needs_event_loop(value) or is_mock(value):
            return
        owner = self._owner(callee)
        entry = self._entry_of(owner.value, owner.variable, is_needed=True, line=operand.lineno)
        is_own = self._table.project.has_function(inspect.unwrap(function))
        if (is_own and not self._table.is_worker_supplied(entry)) or entry in self._table.definitions:
            return
        is_decorated = is_own and function is value and hasattr(function, "__wrapped__")
        why = "has a decorator from a package" if is_decorated else "is not deployed with the workflow"
        advice = "use it in a task"
        if isinstance(operand, ast.Call) and not is_context and inspect.iscoroutinefunction(inspect.unwrap(function)):
            advice += f", or make it one with `{task_line(ast.unparse(callee))}`"
        if not is_own or is_decorated:
            advice += ". If it only awaits what a workflow can, name its package in @workflow(packages=...)"
        self._refuse(f"{ast.unparse(callee)} {why}, so a run cannot wait for it: {advice}", operand)

    def _is_chosen_from_module(self, callee: ast.expr) -> bool:
        """Returns whether a callee is `getattr(module, ...)` for a module of the project."""
        if not (isinstance(callee, ast.Call) and self._static(callee.func) is getattr and callee.args):
            return False
        module = self._static(callee.args[0])
        return type(module) is ModuleType and self._table.project.has_module(module.__name__)

    def _owner(self, path: ast.expr) -> Binding:
        """Returns the last variable on a path: for `module.client.get`, that is `client`."""
        binding = self._follow_path(path)
        if isinstance(path, ast.Attribute) and (binding is None or binding.variable is None):
            return self._owner(path.value)
        assert binding is not None
        return binding


def has_await(statement: ast.With) -> bool:
    """Returns whether the body of a `with` statement awaits anything."""
    return any(isinstance(node, (ast.Await, ast.AsyncFor, ast.AsyncWith)) for node in own_nodes(*statement.body))


def needs_event_loop(value: object) -> bool:
    """Returns whether a value is a function or a class of asyncio that `library/` does not replace."""
    is_code = issubclass(type(value), (type, FunctionType)) or inspect.isbuiltin(value)
    if not is_code or substitute(value) is not value:
        return False
    is_plain = value is asyncio.AbstractEventLoop or (isinstance(value, type) and issubclass(value, BaseException))
    return not is_plain and str(value.__module__).startswith(("asyncio", "_asyncio"))
