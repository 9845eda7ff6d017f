"""Finds what people write when they come from other engines, and what could never work in a run (03/E-6440)."""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping
from types import FunctionType
from typing import cast

from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.resolution import static_callee, static_value
from littlehorse.durable.declarations import TASK_START, stray_handlers
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.primitives import on, on_request
from littlehorse.durable.refusal import CompileError, Location


def first_attempts(freezer: Freezer) -> Iterator[CompileError]:
    """Yields an error with advice for each such mistake. Call it before lowering."""
    trees = freezer.own_trees()
    classes = [cast(type, unit.value) for unit in freezer.units if issubclass(type(unit.value), type)]
    members = (member for cls in classes for base in cls.__mro__ for member in vars(base).values())
    methods = [member for member in members if type(member) is FunctionType]
    yield from _stray_handlers(freezer.main.variables, methods)
    yield from _handlers_with_several_parameters(trees, methods)
    yield from _started_tasks(trees)


def _stray_handlers(namespace: object, methods: list[FunctionType]) -> Iterator[CompileError]:
    """Yields the handlers that are declared in the workflow's module, or among the methods of its classes."""
    for handler, decorator in list(stray_handlers.items()):
        owner, _, name = handler.__qualname__.rpartition(".")
        if handler in methods if owner else handler.__globals__ is namespace:
            registered = f"{owner.rpartition('.')[2].lower()}.{name}" if owner else name
            reason = (
                f"@{decorator} has no effect outside a workflow, because a handler belongs to one run: remove it, and "
                f"write `{decorator}({registered})` in the workflow"
            )
            yield CompileError(reason, Location(handler.__code__.co_filename, handler.__code__.co_firstlineno))


def _handlers_with_several_parameters(
    trees: Mapping[Unit, ast.AST], methods: list[FunctionType]
) -> Iterator[CompileError]:
    for unit, node in ((unit, node) for unit, tree in trees.items() for node in walk(tree)):
        required = 0
        match node:
            case ast.FunctionDef(decorator_list=[*_, innermost]) | ast.AsyncFunctionDef(decorator_list=[*_, innermost]):
                required = _required_parameters(node) if _is_listener(innermost) else 0
            case ast.Call(ast.Call() as listener, [ast.Attribute(attr=name)]) if _is_listener(listener):
                named = (method for method in methods if method.__name__ == name)
                counts = (method.__code__.co_argcount - len(method.__defaults__ or ()) for method in named)
                required = min(counts, default=0) - 1  # `self` is bound
        if required > 1:
            reason = (
                f"a handler gets one argument, the content of its event, but this one needs {required}: combine them "
                "in a dataclass"
            )
            yield CompileError(reason, Location(unit.file, getattr(node, "lineno", 1)))


def _is_listener(call: ast.expr) -> bool:
    return static_callee(call) is on or static_callee(call) is on_request


def _required_parameters(function: NamedFunction) -> int:
    arguments = function.args
    return (
        len(arguments.posonlyargs) + len(arguments.args) - len(arguments.defaults) + arguments.kw_defaults.count(None)
    )


def _started_tasks(trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    for unit, tree in trees.items():
        for node in walk(tree):
            match node:
                case ast.Call(ast.Attribute(ast.Call(ast.Attribute(owner, "with_options")) | owner, "start")):
                    if isinstance(task := static_value(owner), TaskDefinition):
                        yield CompileError(TASK_START.format(name=task.__name__), Location(unit.file, node.lineno))
