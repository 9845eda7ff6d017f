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

_AWAITING_FUNCTIONS = ("create_task", "each", "shield", "wait_for")
"""Functions that pass on the results of their first argument."""


class _Function(NamedTuple):
    """The origins of a function's values, each the name of a class, a function or a variable.

    The result of a function is written as `name()`, and its parameter as both `name(0)` and `name(keyword)`.
    """

    name: str
    returned: set[str]
    changed: set[str]
    passed: list[tuple[str, set[str]]]
    """The parameters of the functions that it calls, each with the origins of its argument."""


def is_changed_by_receiver(cls: type, variables: set[str]) -> bool:
    """Returns whether a function visibly changes an instance that may come from one of the module's `variables`."""
    origins = {cls.__name__, *variables}
    producers = {function.name for function in _functions_near(origins) if function.returned & origins}
    origins |= {f"{name}()" for name in producers}
    arguments = [argument for function in _functions_near(origins) for argument in function.passed]
    origins |= {parameter for parameter, sources in arguments if sources & origins}
    return any(function.changed & origins for function in _functions_near(origins))


def _functions_near(origins: set[str]) -> Iterator[_Function]:
    """Yields the functions of the modules that mention any of the origins. Most modules need no parsing."""
    words = {_text_to_search(origin).encode() for origin in origins}
    for module in program_modules():
        source = read_source(str(module.__file__))
        if any(word in source for word in words):
            yield from _functions_of(source)


def _text_to_search(origin: str) -> str:
    name, _, parameter = origin.removesuffix(")").partition("(")
    return f"def {name}(" if parameter else name


@functools.lru_cache(maxsize=256)
def _functions_of(source: bytes) -> list[_Function]:
    return [_summarize(function) for function in functions_in(syntax_tree(source))]


def _summarize(function: ast.FunctionDef | ast.AsyncFunctionDef) -> _Function:
    variables: dict[str, set[str]] = {}
    returned = _names_in(function.returns)
    passed: list[tuple[str, set[str]]] = []
    nodes = [node for node in ast.walk(function) if isinstance(node, (ast.stmt, ast.arg, ast.NamedExpr, ast.Call))]
    for node in sorted(nodes, key=lambda node: (node.lineno, node.col_offset)):
        match node:
            case ast.arg(name, annotation):
                variables[name] = _names_in(annotation) | _parameter_origins(function, node)
            case (
                ast.Assign([target], value)
                | ast.AnnAssign(target, _, ast.expr() as value)
                | ast.For(target, value)
                | ast.NamedExpr(target, value)
            ):
                for name, part in _bindings(target, value):
                    earlier = set() if node in function.body else variables.get(name, set())  # a branch may be skipped
                    variables[name] = earlier | _origins(part, variables)
            case ast.Call(called, positional, keywords):
                arguments = [*enumerate(positional), *((keyword.arg, keyword.value) for keyword in keywords)]
                passed += [(f"{_called_name(called)}({key})", _origins(value, variables)) for key, value in arguments]
            case ast.Return(ast.expr() as value):
                returned |= _origins(value, variables)
    owners = [owner for path in changed_paths(function) if (owner := _owner_of_first_attribute(path))]
    changed = {origin for owner in owners for origin in variables.get(owner, ())}
    return _Function(function.name, returned, changed, passed)


def _parameter_origins(function: ast.FunctionDef | ast.AsyncFunctionDef, parameter: ast.arg) -> set[str]:
    """Returns how calls refer to a parameter. Methods are left out, because unrelated classes share their names."""
    positional = [*function.args.posonlyargs, *function.args.args]
    if positional and positional[0].arg in ("self", "cls"):
        return set()
    positions = [position for position, each in enumerate(positional) if each is parameter]
    return {f"{function.name}({key})" for key in (parameter.arg, *positions)}


def _bindings(target: ast.expr, value: ast.expr) -> Iterator[tuple[str, ast.expr]]:
    """Yields the variables of an assignment with their values, also for `a, b = await gather(f(), g())`."""
    match target, value:
        case ast.Name(name), _:
            yield name, value
        case ast.Tuple(targets), ast.Await(ast.Call(called, parts)) if _called_name(called) == "gather":
            for inner, part in zip(targets, parts, strict=False):
                yield from _bindings(inner, part)


def _called_name(called: ast.expr) -> str:
    match called:
        case ast.Name(name) | ast.Attribute(attr=name):
            return name
        case ast.Call(ast.Attribute(definition, "with_options")):
            return _called_name(definition)
    return ""


def _names_in(annotation: ast.expr | None) -> set[str]:
    return set() if annotation is None else set(re.findall(r"\w+", ast.unparse(annotation)))


def _origins(value: ast.expr, variables: dict[str, set[str]]) -> set[str]:
    """Returns where a value comes from."""
    match value:
        case ast.Name(name):
            return variables.get(name, {name})
        case ast.Await(inner) | ast.Subscript(inner) | ast.Call(ast.Attribute(inner, "get" | "values")):
            return _origins(inner, variables)
        case ast.ListComp(inner) | ast.GeneratorExp(inner) | ast.Starred(inner):
            return _origins(inner, variables)
        case ast.Call(called, [inner, *_]) if _called_name(called) in _AWAITING_FUNCTIONS:
            return _origins(inner, variables)
        case ast.Call(called, [ast.Starred(inner)]) if _called_name(called) == "gather":
            return _origins(inner, variables)
        case ast.Call(called):
            return {f"{_called_name(called)}()"}
        case ast.IfExp(_, first, second):
            return _origins(first, variables) | _origins(second, variables)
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
