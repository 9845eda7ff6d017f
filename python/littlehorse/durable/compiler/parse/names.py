"""Finds the names that a function binds, by Python's rules of scope."""

from __future__ import annotations

import ast
import functools
from collections.abc import Iterator

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


def own_nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes below this one, except the bodies of inner functions and the targets of comprehensions."""
    pending = list(ast.iter_child_nodes(node))
    while pending:
        child = pending.pop()
        yield child
        if isinstance(child, ast.comprehension):
            pending += [child.iter, *child.ifs]
        elif not isinstance(child, FUNCTIONS):
            pending.extend(ast.iter_child_nodes(child))


@functools.lru_cache(maxsize=1024)
def assigned_names(function: ast.AST) -> frozenset[str]:
    """Returns the local names that the body of a function assigns or deletes."""
    names: set[str | None] = set()
    outer: set[str] = set()
    for node in own_nodes(function):
        match node:
            case ast.Name(ctx=ast.Store() | ast.Del()):
                names.add(node.id)
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ExceptHandler() | ast.MatchAs() | ast.MatchStar():
                names.add(node.name)
            case ast.MatchMapping():
                names.add(node.rest)
            case ast.Nonlocal() | ast.Global():
                outer.update(node.names)
    return frozenset(name for name in names - outer if name)


@functools.lru_cache(maxsize=1024)
def names_assigned_in_expressions(function: ast.AST) -> frozenset[str]:
    """Returns the names that `:=` or an inner function may assign while an expression is evaluated."""
    nodes = list(ast.walk(function))
    inner = (name for node in nodes if isinstance(node, ast.Nonlocal) for name in node.names)
    return frozenset(node.target.id for node in nodes if isinstance(node, ast.NamedExpr)).union(inner)


def parameter_names(arguments: ast.arguments) -> list[str]:
    """Returns the names of all parameters."""
    every = (*arguments.posonlyargs, *arguments.args, arguments.vararg, *arguments.kwonlyargs, arguments.kwarg)
    return [each.arg for each in every if each is not None]


def names_in(node: ast.AST) -> frozenset[str]:
    """Returns all names that occur in a node."""
    return frozenset(each.id for each in ast.walk(node) if isinstance(each, ast.Name))


@functools.lru_cache(maxsize=1024)
def occurrences(node: ast.AST) -> dict[str, list[ast.Name]]:
    """Returns the places at which each name occurs in a node."""
    found: dict[str, list[ast.Name]] = {}
    for each in ast.walk(node):
        if isinstance(each, ast.Name):
            found.setdefault(each.id, []).append(each)
    return found


def has_effects(node: ast.AST) -> bool:
    """Returns whether evaluating an expression may change a variable."""
    return any(isinstance(each, (ast.Call, ast.Await, ast.NamedExpr)) for each in ast.walk(node))


@functools.lru_cache(maxsize=1024)
def is_assigned_once(tree: ast.AST, name: str) -> bool:
    """Returns whether a variable of a function is assigned only once: as a parameter, or by a top-level statement."""
    if not isinstance(tree, (ast.FunctionDef, ast.AsyncFunctionDef)):
        return False
    if any(isinstance(each, ast.Nonlocal) and name in each.names for each in ast.walk(tree)):
        return False
    if name in parameter_names(tree.args):
        return name not in assigned_names(tree)
    stores = [each for each in own_nodes(tree) if _binds(each, name)]
    simple = (each for each in tree.body if isinstance(each, (ast.Assign, ast.AnnAssign)))
    top_level = [*tree.body, *(child for each in simple for child in ast.iter_child_nodes(each))]
    return len(stores) == 1 and stores[0] in top_level


def _binds(node: ast.AST, name: str) -> bool:
    if isinstance(node, ast.Name):
        return node.id == name and not isinstance(node.ctx, ast.Load)
    return getattr(node, "name", None) == name
