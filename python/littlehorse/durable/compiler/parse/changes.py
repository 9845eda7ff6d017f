"""Finds the arguments and globals that functions change, as far as their text shows it."""

from __future__ import annotations

import ast
import functools
from collections.abc import Iterator
from typing import Any

from littlehorse.durable.compiler.parse.names import assigned_names, parameter_names
from littlehorse.durable.compiler.parse.source import Definition, source_of

CHANGING_METHODS = frozenset((
    "append", "extend", "insert", "remove", "pop", "clear", "sort", "reverse", "update", "setdefault", "popitem", "add",
    "discard", "difference_update", "intersection_update", "symmetric_difference_update",
))  # fmt: skip
"""The methods that change a list, a dict or a set."""


def _root(node: ast.AST) -> str | None:
    """Returns the name at the start of `name.field[key].get(key)`."""
    while True:
        match node:
            case ast.Subscript(slice=ast.Slice(), ctx=ast.Load()):  # a copy
                return None
            case ast.Attribute(value=node) | ast.Subscript(value=node):
                pass
            case ast.Call(func=ast.Attribute(value=node, attr="get" | "setdefault" | "values" | "items")):
                pass
            case _:
                return node.id if isinstance(node, ast.Name) else None


def _changed_roots(function: ast.AST) -> Iterator[str | None]:
    for node in ast.walk(function):
        match node:
            case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
                yield _root(node)
            case ast.Call(func=ast.Attribute(value=receiver, attr=name)) if name in CHANGING_METHODS:
                yield _root(receiver)
            case ast.AugAssign(target=ast.Name(id=name), value=ast.List() | ast.ListComp() | ast.Set() | ast.Dict()):
                yield name


def changed_parameters(function: Any) -> frozenset[str]:
    """Returns the parameters whose values a function changes in place, directly or through a local name."""
    source = source_of(function)
    return frozenset() if source is None else _changed_parameters(source.tree)


@functools.lru_cache(maxsize=1024)
def _changed_parameters(tree: Definition) -> frozenset[str]:
    changed = set(_changed_roots(tree))
    origins = []
    for node in ast.walk(tree):
        match node:
            case ast.Assign(targets=[target], value=value) | ast.For(target=target, iter=value):
                origins += [
                    (each.id, _root(value))
                    for each in ast.walk(target)
                    if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)
                ]
    while found := {origin for name, origin in origins if name in changed} - changed:
        changed |= found
    for statement in tree.body:
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Call()):  # `items = list(items)`
                changed.discard(name)
    return frozenset(name for name in parameter_names(tree.args) if name in changed)


@functools.lru_cache(maxsize=64)
def changed_globals(module: ast.Module) -> frozenset[str]:
    """Returns the global names that a function of a module assigns, or whose values it changes."""
    changed: set[str | None] = set()
    pending: list[ast.AST] = [module]
    while pending:
        node = pending.pop()
        if not isinstance(node, Definition):
            pending.extend(ast.iter_child_nodes(node))
            continue
        functions = [each for each in ast.walk(node) if isinstance(each, Definition)]
        local = {name for each in functions for name in (*assigned_names(each), *parameter_names(each.args))}
        changed |= set(_changed_roots(node)) - local
        changed.update(name for each in ast.walk(node) if isinstance(each, ast.Global) for name in each.names)
    return frozenset(name for name in changed if name)
