"""Rewrites the expressions in frozen code that create a decorator or a retry loop of a library.

    @retry(stop=stop_after_attempt(3))      @_resumable_(_decorate_, retry(stop=stop_after_attempt(3)))
    async def pay(self): ...                async def pay(self): ...

The library's own wrapper is a native coroutine, in which a run cannot wait. So the frozen code reads the options of the
decorator, its *policy*, and gives them to a replacement in `library/decorators`. `decorators.py` lists all cases.

A *strategy* is one of tenacity's objects in these options, such as `stop_after_attempt(3)`. A *setting* is a global
whose value may differ between machines.
"""

from __future__ import annotations

import ast
from collections.abc import Callable
from functools import partial
from typing import TypeGuard

from littlehorse.durable.analysis.names import Definition
from littlehorse.durable.analysis.trees import Replacement, path_of, without_call
from littlehorse.durable.analysis.variables import variable_at
from littlehorse.durable.compiler.freezing import decorators
from littlehorse.durable.compiler.freezing.checks import Checks
from littlehorse.durable.compiler.freezing.constants import holds_coroutines
from littlehorse.durable.compiler.freezing.settings.stored import path_of_options
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, resolve
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.units import Entry
from littlehorse.durable.library.decorators.calls import resumable
from littlehorse.durable.policies import (
    is_retry_decorator,
    is_retry_factory,
    package_of,
    policy_of_decorator,
    policy_of_loop,
    tenacity_options,
)
from littlehorse.durable.policy_settings import OptionsPath, with_settings


class DecoratorUses(Checks):
    """The layer of the visitor that rewrites decorators. Those that visibly apply to plain functions stay."""

    _parent: ast.AST | None = None

    def visit(self, node: ast.AST) -> Replacement:
        """Returns a node, or what replaces it."""
        if self._unit.is_library:
            return super().visit(node)
        parent = self._parent
        self._parent = node
        replacement = self._replacement(node, parent) if self._is_candidate(node, parent) else None
        visited = replacement or super().visit(node)
        self._parent = parent
        return visited

    def visit_definition(self, node: Definition) -> None:
        """Visits a definition. A deferred method does not pass through `visit`."""
        self._parent = node
        super().visit_definition(node)

    def _is_candidate(self, node: ast.AST, parent: ast.AST | None) -> TypeGuard[ast.expr]:
        """Returns whether a node may be a library's decorator or retry loop.

        This quickly rules out most nodes, because they begin with a local variable, a built-in function or a task.
        """
        if not isinstance(node, (ast.Call, ast.Name, ast.Attribute)):
            return False
        if isinstance(parent, ast.AsyncFunctionDef) or self._imported_names or self._unit.closure:
            return True
        path = path_of(without_call(node))
        first = self._unit.variables.get(path[0]) if path else None
        return first is not None and not issubclass(type(first), DEFINITION_CLASSES)

    def _replacement(self, node: ast.expr, parent: ast.AST | None) -> ast.expr | None:
        """Returns the expression that replaces a decorator or a retry loop, or None if the node stays as it is."""
        value = self._static(without_call(node))
        if type(value) is partial:
            value = value.func
        context_package = self._context_package(node) if isinstance(parent, ast.AsyncFunctionDef) else None
        is_loop_class = decorators.is_member(value, "tenacity", "AsyncRetrying")
        package = context_package or ("tenacity" if is_loop_class else package_of(value))
        if package not in decorators.REWRITTEN_PACKAGES or self._table.project.has_module(package):
            return None
        module = partial(decorators.add_replacement, package, self._table, self._unit)
        if self._makes_loop(node, value, parent):
            return self._call(module().resumable_loop, self._visited(node))
        if context_package or self._makes_decorator(node, value, parent):
            return self._call(resumable, self._library_name(module().decorate, node), self._visited(node))
        if isinstance(node, ast.Call):
            return None
        if decorators.is_member(type(value), "tenacity", "AsyncRetrying"):
            make = decorators.bind_policy(module().AsyncRetrying, policy_of_loop(value), self._options_path(node))
            return self._policy_call(make, node)
        if is_retry_decorator(value) and self._is_target_async(node, parent):
            decorate = decorators.bind_policy(module().decorate, policy_of_decorator(value), self._options_path(node))
            return self._policy_name(decorate, node)
        return None

    def _options_path(self, node: ast.expr) -> OptionsPath | None:
        """Returns the path at which a worker finds the options that `node` names, if they depend on settings."""
        first, *rest = path_of(node)
        binding = self._lookup(first)
        if binding is None or binding.variable is None:
            return None
        variable, attributes = variable_at(binding.variable.namespace, (binding.variable.name, *rest))
        return path_of_options(variable, attributes, self._table)

    def _context_package(self, decorator: ast.expr) -> str | None:
        """Returns the package of a decorator such as `logger.catch` or `logger.bind(...).catch(...)`."""
        method = first = without_call(decorator)
        while isinstance(first, ast.Attribute) and isinstance(first.value, ast.Call):
            first = first.value.func
        package = package_of(self._static(first))
        is_factory = isinstance(method, ast.Attribute) and method.attr == decorators.CONTEXT_FACTORIES.get(package)
        return package if is_factory else None

    def _makes_loop(self, node: ast.expr, callee: object, parent: ast.AST | None) -> bool:
        if decorators.is_member(callee, "stamina", "retry_context"):  # it also serves a plain `for`
            return isinstance(parent, ast.AsyncFor)
        return isinstance(node, ast.Call) and decorators.is_member(callee, "tenacity", "AsyncRetrying")

    def _makes_decorator(self, node: ast.expr, callee: object, parent: ast.AST | None) -> bool:
        is_async = self._is_target_async(node, parent)
        takes_function = decorators.is_member(callee, "tenacity", "retry")  # as in `@retry` and `retry(function)`
        if isinstance(node, ast.Call):
            return is_retry_factory(callee) and not (takes_function and node.args) and is_async is not False
        if is_async is None and _argument_of(node, parent) is not None:
            return takes_function or is_retry_decorator(callee)
        return takes_function and bool(is_async)

    def _is_target_async(self, decorator: ast.expr, parent: ast.AST | None) -> bool | None:
        """Returns whether a decorator is applied to a coroutine function or a task; None if only a run knows."""
        if isinstance(parent, (ast.FunctionDef, ast.AsyncFunctionDef)):
            return isinstance(parent, ast.AsyncFunctionDef)
        argument = _argument_of(decorator, parent)
        if isinstance(argument, ast.Lambda):
            return False
        target = UNKNOWN if argument is None else self._static(argument)
        return None if target is UNKNOWN else holds_coroutines(target)

    def _visited(self, node: ast.expr) -> ast.expr:
        """Visits the original call of the library, which stays in the code as the source of the policy."""
        self._table.policy_expressions.add(node)
        shared = {}
        for keyword in node.keywords if isinstance(node, ast.Call) else ():
            if name := self._shared_options(keyword):
                shared[keyword] = name
                keyword.value = ast.Constant(None)  # so that the global does not become a worker-supplied unit
        visited = super().visit(node)
        for keyword, name in shared.items():
            keyword.value = name
        assert isinstance(visited, ast.expr)
        return visited

    def _shared_options(self, keyword: ast.keyword) -> ast.expr | None:
        """Freezes a keyword argument that names a global with strategies of tenacity, and returns its replacement.

        If the global stayed worker-supplied, a run could not store the functions in these strategies.
        """
        value = self._static(keyword.value)
        options = {keyword.arg: value} if keyword.arg else value
        if type(options) is not dict or "tenacity" not in map(package_of, options.values()):
            return None
        policy = tenacity_options(options)
        part = policy[keyword.arg] if keyword.arg else policy
        if place := self._options_path(keyword.value):
            return self._policy_call(partial(with_settings, part, place), keyword.value)
        return self._policy_name(part, keyword.value)

    def _policy_call(self, make: partial[object], position: ast.expr) -> ast.expr | None:
        name = self._policy_name(make, position)
        return name and ast.copy_location(ast.Call(name, [], []), position)

    def _call(self, function: Callable[..., object], *arguments: ast.expr) -> ast.expr:
        callee = self._library_name(function, arguments[0])
        return ast.copy_location(ast.Call(callee, list(arguments), []), callee)

    def _library_name(self, function: Callable[..., object], position: ast.expr) -> ast.expr:
        return self._name(f"_{function.__name__}_", self._entry_of(function, None), position)

    def _policy_name(self, policy: object, position: ast.expr) -> ast.expr | None:
        entry = self._table.policy_entry(policy, self._unit.variables, self._unit)
        if entry is None:
            self._refuse(f"{ast.unparse(position)} has an option that a run cannot store: use it in a task", position)
            return None
        return self._name("_policy_", entry, position)

    def _name(self, name: str, entry: Entry, position: ast.expr) -> ast.expr:
        node = ast.copy_location(ast.Name(self._table.bind(self._unit, name, entry), ast.Load()), position)
        resolve(node, self._table.unit(entry).value)
        return node


def _argument_of(callee: ast.expr, parent: ast.AST | None) -> ast.expr | None:
    """Returns the first positional argument with which an expression is called."""
    return parent.args[0] if isinstance(parent, ast.Call) and parent.func is callee and parent.args else None
