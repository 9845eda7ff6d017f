"""Finds the defaults that must stay out of a WfSpec, which more people can read than the stored code (03/E-1357)."""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.durable.compiler.trees import walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition


def hidden_defaults(definition: TaskDefinition[..., Any] | WorkflowDefinition[..., Any]) -> list[str]:
    """Returns the masked parameters whose defaults are neither empty nor literals, and so may be secret settings."""
    masked = [
        name
        for name, each in definition.signature.parameters.items()
        if name in definition.options.masked
        or any(getattr(it, "masked", False) for it in getattr(each.annotation, "__metadata__", ()))
        if each.default is not each.empty and each.default
    ]
    literals = _with_literal_defaults(definition.function) if masked else set()
    return [name for name in masked if name not in literals]


def _with_literal_defaults(function: Any) -> set[str]:
    try:
        source = inspect.getsource(function)
        tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    except (OSError, TypeError, SyntaxError):  # without the source, every default counts as computed
        return set()
    arguments = next((it.args for it in walk(tree) if isinstance(it, (ast.FunctionDef, ast.AsyncFunctionDef))), None)
    if arguments is None:
        return set()
    names = [*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs]
    defaults = zip(reversed(names), reversed([*arguments.defaults, *arguments.kw_defaults]), strict=False)
    return {name.arg for name, default in defaults if isinstance(default, ast.Constant)}
