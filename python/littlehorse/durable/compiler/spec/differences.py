"""Finds code that would silently give another result than in plain Python (03/E-7540, E-7541)."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from types import FunctionType, ModuleType
from typing import Any

from littlehorse.durable.analysis.names import names_in_code, targets_of
from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.analysis.trees import last_name, path_of, walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.annotations import written_tree
from littlehorse.durable.compiler.syntax.resolution import static_callee, static_value
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.refusal import CompileError, Location


def unsent_context_variables(table: UnitTable) -> Iterator[CompileError]:
    """Yields an error for each ContextVar that the workflow sets, and that one of its callees only reads."""
    trees = table.own_trees()
    for unit, tree in trees.items():
        for node in (node for node in walk(tree) if isinstance(node, ast.Attribute) and node.attr == "set"):
            match node.value:
                case ast.Subscript(ast.Name("_live_"), ast.Constant(str(entry))):  # a global of the worker
                    variable = table.unit(entry).value
                case other:
                    variable = static_value(other)
            if type(variable) is ContextVar and (reader := _reader_of(variable, trees)):
                reason = (
                    f"{reader} reads the ContextVar {variable.name}, but runs on a worker that lacks this value: pass "
                    f"it as an argument, and set it in {reader}"
                )
                yield CompileError(reason, Location(unit.file, node.lineno))


def _reader_of(variable: ContextVar[object], trees: Mapping[Unit, ast.AST]) -> str | None:
    values = (static_value(node) for tree in trees.values() for node in walk(tree))
    callees: list[Any] = [value for value in values if issubclass(type(value), TaskDefinition | WorkflowDefinition)]
    for callee in callees:
        uses = list(_uses_of(variable, callee.function))
        if uses and not any("set" in names for names in uses):
            return str(callee.__name__)
    return None


def _uses_of(variable: ContextVar[object], root: FunctionType) -> Iterator[set[str]]:
    """Yields the names in each function that refers to a variable: `root`, or one of the project that it names."""
    project, pending, seen = Project(root.__module__.partition(".")[0]), [root], set()
    for function in pending:
        if type(function) is not FunctionType or function in seen or not project.has_function(function):
            continue
        seen.add(function)
        names = set(names_in_code(function.__code__))
        values = [function.__globals__.get(name) for name in names]
        owners = [value for value in values if issubclass(type(value), ModuleType | type)]
        values += [inspect.getattr_static(owner, name, None) for owner in owners for name in names]
        if any(value is variable for value in values):
            yield names
        pending += (value for value in (*values, getattr(function, "__wrapped__", None)) if type(value) is FunctionType)


def zipped_sets(table: UnitTable) -> Iterator[CompileError]:
    """Yields an error for each `zip` that relies on the order which a set had before an `await`."""
    for unit, tree in table.own_trees().items():
        written = written_tree(table, unit) if any(static_callee(node) is zip for node in walk(tree)) else None
        for function in (node for node in (walk(written) if written else ()) if isinstance(node, ast.AsyncFunctionDef)):
            for call in (call for call in _calls_of("zip", function) if len(call.args) > 1):
                for name in (argument.id for argument in call.args if isinstance(argument, ast.Name)):
                    if _is_set(name, function) and _is_looped_before_await(name, function, call):
                        reason = f"the order of the set {name} may change at an `await`: make it a list with sorted()"
                        yield CompileError(reason, Location(unit.file, call.lineno))


def _calls_of(builtin: str, tree: ast.AST) -> list[ast.Call]:
    return [node for node in walk(tree) if isinstance(node, ast.Call) and path_of(node.func) == (builtin,)]


def _is_set(name: str, function: ast.AsyncFunctionDef) -> bool:
    """Returns whether every assignment and annotation of a variable shows that it is a set."""
    arguments = (*function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs)
    sources = [argument.annotation for argument in arguments if argument.arg == name]
    for node in walk(function):
        if any(isinstance(target, ast.Name) and target.id == name for target in targets_of(node)):
            match node:
                case ast.AnnAssign(annotation=source) | ast.Assign(value=source):
                    sources.append(source)
                case ast.AugAssign():
                    pass
                case _:
                    sources.append(None)
    return bool(sources) and all(map(_makes_set, sources))


def _makes_set(node: ast.AST | None) -> bool:
    match node:
        case ast.Call(func=inner) | ast.Subscript(value=inner):
            return isinstance(inner, ast.Name) and _makes_set(inner)
        case ast.BinOp(left=left):
            return _makes_set(left)
    return isinstance(node, ast.Set | ast.SetComp) or last_name(node) in ("set", "frozenset")


def _is_looped_before_await(name: str, function: ast.AsyncFunctionDef, zipping: ast.Call) -> bool:
    """Returns whether a loop over a variable comes before the end of an `await`, and that before the end of a `zip`."""
    nodes = walk(function)
    iterables = [node.iter for node in nodes if isinstance(node, ast.For | ast.comprehension)]
    iterables += [argument for call in _calls_of("map", function) for argument in call.args]
    loops = [_end_of(node) for node in iterables if isinstance(node, ast.Name) and node.id == name]
    waits = [_end_of(node) for node in nodes if isinstance(node, ast.Await)]
    return any(loop < wait < _end_of(zipping) for loop in loops for wait in waits)


def _end_of(node: ast.expr) -> tuple[int, int]:
    return node.end_lineno or 0, node.end_col_offset or 0
