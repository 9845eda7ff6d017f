"""Finds the calls of this package's functions that the source shows to be invalid (03/E-7601)."""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse.durable import misuse
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition, TaskDefinition
from littlehorse.durable.misuse import HIDDEN
from littlehorse.durable.options import require_own_worker, task_overrides, workflow_overrides
from littlehorse.durable.refusal import CompileError, Location


def invalid_calls(trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each call that would fail in every run."""
    names = {id(function): name for name, function in misuse.CHECKED_FUNCTIONS.items()}
    for unit, tree in trees.items():
        for call in (node for node in walk(tree) if isinstance(node, ast.Call)):
            name = names.get(id(static_value(call.func)))
            try:
                if name is not None:
                    _check_function(name, call)
                elif isinstance(call.func, ast.Attribute) and (definition := _definition_in(call.func.value)):
                    name = f"{definition.__name__}.{call.func.attr}"
                    _check_method(definition, call.func.attr, call)
            except (TypeError, ValueError) as error:
                yield CompileError(misuse.refusal_text(str(name), error), Location(unit.file, call.lineno))


def _check_function(name: str, call: ast.Call) -> None:
    args = [_value_of(argument) for argument in call.args if not isinstance(argument, ast.Starred)]
    kwargs, has_all_keywords = _keywords_of(call)
    if has_all_keywords and len(args) == len(call.args):
        misuse.check_call(name, args, kwargs)
    else:
        misuse.check_signature(name, len(args), tuple(kwargs), is_complete=False)


def _check_method(definition: AnyDefinition, name: str, call: ast.Call) -> None:
    if not hasattr(definition, name):
        raise TypeError("there is no such method")
    if name != "with_options":
        return
    if not all(isinstance(argument, ast.Starred) for argument in call.args):
        raise TypeError("give each option by its name")
    given, has_all_keywords = _keywords_of(call)
    options: dict[str, Any] = {name: None if it is HIDDEN else it for name, it in given.items()}
    if not isinstance(definition, TaskDefinition):
        if given.get("key") is HIDDEN or not has_all_keywords:
            options["key"] = "any key"  # `join` needs one
        workflow_overrides(**options)
    elif (overrides := task_overrides(**options)) and definition.is_external:
        require_own_worker(definition.name, overrides)


def _definition_in(owner: ast.expr) -> AnyDefinition | None:
    match owner:
        case ast.Call(func=ast.Attribute(attr="with_options", value=inner)):
            return _definition_in(inner)
    value = static_value(owner)
    return value if isinstance(value, DEFINITION_CLASSES) else None


def _keywords_of(call: ast.Call) -> tuple[dict[str, object], bool]:
    """Returns the keyword arguments, including those in constant tables, and whether there can be no others."""
    found: dict[str, object] = {}
    are_all = True
    for keyword in call.keywords:
        if keyword.arg is not None:
            found[keyword.arg] = _value_of(keyword.value)
        elif isinstance(table := _value_of(keyword.value), dict):
            found |= {str(name): _of_global(value) for name, value in table.items()}
        else:
            are_all = False
    return found, are_all


def _value_of(node: ast.expr) -> object:
    """Returns the value of a literal or of a global, any function for a lambda, and otherwise HIDDEN."""
    if isinstance(node, ast.Lambda):
        return _value_of
    if (value := static_value(node)) is not UNKNOWN and not isinstance(node, ast.Constant):
        return _of_global(value)
    with contextlib.suppress(TypeError, ValueError):
        return ast.literal_eval(node)
    return HIDDEN


def _of_global(value: object) -> object:
    """Hides an iterator, which a check would use up, and an empty value, which may be a setting of workers."""
    is_empty = value is None or (isinstance(value, str) and not value)
    return HIDDEN if is_empty or isinstance(value, Iterator) else value
