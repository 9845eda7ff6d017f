"""Keeps the defaults of masked parameters from those who can read a WfSpec, but not its stored code (03/E-1357)."""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.durable.compiler.syntax.names import defaults_of
from littlehorse.durable.compiler.syntax.trees import walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition

Definition = TaskDefinition[..., Any] | WorkflowDefinition[..., Any]


def masked_defaults(definition: Definition) -> list[str]:
    """Returns the masked parameters whose defaults are not empty."""
    return [
        name
        for name, each in definition.signature.parameters.items()
        if name in definition.options.masked
        or any(getattr(it, "masked", False) for it in getattr(each.annotation, "__metadata__", ()))
        if each.default is not each.empty and each.default
    ]


def hidden_defaults(definition: Definition) -> list[str]:
    """Returns those of them that only a worker supplies. The server supplies a literal, and omits it from reads."""
    masked = masked_defaults(definition)
    try:
        written = _defaults_in(inspect.getsource(definition.function)) if masked else {}
    except (OSError, TypeError):  # without the source, every default counts as computed
        return masked
    return [name for name in masked if not isinstance(written.get(name), ast.Constant)]


def without_defaults(source: str, names: list[str]) -> str:
    """Returns the text of a function with the mask in place of the defaults of some parameters. Its lines stay."""
    lines = source.encode().splitlines(keepends=True)
    for name, node in reversed(_defaults_in(source).items() if names else {}.items()):
        if name in names and not isinstance(node, (ast.Name, ast.Attribute)):
            first, last = node.lineno - 2, (node.end_lineno or 0) - 2
            mask = b'"*****"' + b"\n" * (last - first)
            text = lines[first][: node.col_offset] + mask + lines[last][node.end_col_offset :]
            lines[first : last + 1] = text.splitlines(keepends=True)
    return b"".join(lines).decode()


def _defaults_in(source: str) -> dict[str, ast.expr]:
    """Returns the defaults of the first function in a text, in their order. Its first line has the number 2."""
    try:
        tree = ast.parse(("if True:\n" if source[0].isspace() else "\n") + source)
    except SyntaxError:  # a lambda in a part of a statement
        return {}
    return next((defaults_of(it) for it in walk(tree) if isinstance(it, ast.arguments)), {})
