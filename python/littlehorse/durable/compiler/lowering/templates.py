"""Builds syntax trees from text with holes."""

from __future__ import annotations

import ast
import copy
import functools
from typing import Any

_parse = functools.lru_cache(maxsize=4096)(ast.parse)


def _filled(node: Any, at: ast.AST, parts: dict[str, Any]) -> Any:
    if isinstance(node, list):
        items = [_filled(each, at, parts) for each in node]
        return [it for each in items for it in (each if isinstance(each, list) else [each])]
    if not isinstance(node, ast.AST):
        return node
    if isinstance(node, ast.Expr) and isinstance(part := parts.get(getattr(node.value, "id", "")), list):
        return part
    if isinstance(node, ast.Name) and isinstance(part := parts.get(node.id), ast.AST):
        return copy.copy(part) if isinstance(part, ast.Name) else part
    made = type(node)(**{name: _filled(value, at, parts) for name, value in ast.iter_fields(node)})
    if isinstance(made, ast.Name):
        made.id = parts.get(made.id, made.id)
    return ast.copy_location(made, at)


def statements(template: str, at: ast.AST, **parts: Any) -> list[Any]:
    """Parses statements, and replaces names by nodes, by lists of statements, or by other names."""
    filled: list[Any] = _filled(_parse(template).body, at, parts)
    return filled


def expression(template: str, at: ast.AST, **parts: Any) -> Any:
    """Does the same for an expression."""
    return statements(f"_ = {template}", at, **parts)[0].value
