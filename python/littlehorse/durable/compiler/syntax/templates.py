"""Builds syntax trees from text with holes."""

from __future__ import annotations

import ast
import copy
import functools
from typing import Any

from littlehorse.durable.compiler.syntax.trees import FIELDS

_parse = functools.lru_cache(maxsize=4096)(ast.parse)


def _filled(node: Any, at: Any, parts: dict[str, Any]) -> Any:
    if (cls := type(node)) is list:
        items: list[Any] = []
        for each in node:
            items += new if type(new := _filled(each, at, parts)) is list else [new]
        return items
    if cls not in FIELDS:
        return node
    if cls is ast.Expr and isinstance(part := parts.get(getattr(node.value, "id", "")), list):
        return part
    if cls is ast.Name and isinstance(part := parts.get(node.id), ast.AST):
        return copy.copy(part) if isinstance(part, ast.Name) else part
    made = ast.AST.__new__(cls)
    for name in cls._fields:
        value = getattr(node, name)
        setattr(made, name, _filled(value, at, parts) if name in FIELDS[cls] else value)
    if cls is ast.Name:
        vars(made)["id"] = parts.get(node.id, node.id)
    return ast.copy_location(made, at)


def statements(template: str, at: ast.AST, **parts: Any) -> list[Any]:
    """Parses statements, and replaces names by nodes, by lists of statements, or by other names."""
    filled: list[Any] = _filled(_parse(template).body, at, parts)
    return filled


def expression(template: str, at: ast.AST, **parts: Any) -> Any:
    """Does the same for an expression."""
    return statements(f"_ = {template}", at, **parts)[0].value
