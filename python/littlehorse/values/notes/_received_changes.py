"""Finds out whether the program changes the instances of a class that it gets as arguments or results (03/E-5130).

    terms = await load_terms()      # -> Terms, and may return the module's STANDARD
    terms.days += 10

Such a receiver needs a copy. If it got the module's own instance, its change would reach the worker's later runs.
"""

from __future__ import annotations

import ast
import functools
import re
from collections.abc import Iterator
from typing import NamedTuple

from littlehorse.values.notes.program_source import (
    changed_paths,
    functions_in,
    program_modules,
    read_source,
    syntax_tree,
)


class _Function(NamedTuple):
    """The origins of a function's values, each the name of a class, a function or a variable."""

    name: str
    returned: set[str]
    changed: set[str]


def is_changed_by_receiver(cls: type, variables: set[str]) -> bool:
    """Returns whether a function visibly changes an instance that may come from one of the module's `variables`."""
    origins = {cls.__name__, *variables}
    producers = {function.name for function in _functions_near(origins) if function.returned & origins}
    origins |= {f"{name}()" for name in producers}
    return any(function.changed & origins for function in _functions_near(origins))


def _functions_near(origins: set[str]) -> Iterator[_Function]:
    """Yields the functions of the modules that mention any of the origins. Most modules need no parsing."""
    words = [origin.removesuffix("()").encode() for origin in origins]
    for module in program_modules():
        source = read_source(str(module.__file__))
        if any(word in source for word in words):
            yield from _functions_of(source)


@functools.lru_cache(maxsize=256)
def _functions_of(source: bytes) -> list[_Function]:
    return [_summarize(function) for function in functions_in(syntax_tree(source))]


def _summarize(function: ast.FunctionDef | ast.AsyncFunctionDef) -> _Function:
    variables: dict[str, set[str]] = {}
    returned = _names_in(function.returns)
    nodes = [node for node in ast.walk(function) if isinstance(node, (ast.stmt, ast.arg))]
    for node in sorted(nodes, key=lambda node: (node.lineno, node.col_offset)):
        match node:
            case ast.arg(name, annotation):
                variables[name] = _names_in(annotation)
            case (
                ast.Assign([ast.Name(name)], value)
                | ast.AnnAssign(ast.Name(name), _, ast.expr() as value)
                | ast.For(ast.Name(name), value)
            ):
                earlier = set() if node in function.body else variables.get(name, set())  # a branch may be skipped
                variables[name] = earlier | _origins(value, variables)
            case ast.Return(ast.expr() as value):
                returned |= _origins(value, variables)
    owners = [owner for path in changed_paths(function) if (owner := _owner_of_first_attribute(path))]
    return _Function(function.name, returned, {origin for owner in owners for origin in variables.get(owner, ())})


def _names_in(annotation: ast.expr | None) -> set[str]:
    return set() if annotation is None else set(re.findall(r"\w+", ast.unparse(annotation)))


def _origins(value: ast.expr, variables: dict[str, set[str]]) -> set[str]:
    """Returns where a value comes from. The result of a call is written as `name()`."""
    match value:
        case ast.Name(name):
            return variables.get(name, {name})
        case ast.Await(inner) | ast.Subscript(inner) | ast.Call(ast.Attribute(inner, "get" | "values")):
            return _origins(inner, variables)
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return {f"{name}()"}
        case ast.BoolOp(values=choices):
            return {origin for choice in choices for origin in _origins(choice, variables)}
    return set()


def _owner_of_first_attribute(path: ast.expr) -> str | None:
    """Returns `a` for `a.b` and `a[0].b`, but None for `a[0]`, which changes only a container."""
    has_attribute = False
    while isinstance(path, (ast.Attribute, ast.Subscript)):
        has_attribute |= isinstance(path, ast.Attribute)
        path = path.value
    return path.id if has_attribute and isinstance(path, ast.Name) else None
