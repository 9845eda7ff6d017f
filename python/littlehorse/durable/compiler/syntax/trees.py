"""Walks, copies and rewrites syntax trees, several times faster than `ast` and `copy` do. No walk yields a `ctx`."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from typing import Any

_PLAIN_FIELDS = ("arg", "attr", "conversion", "ctx", "id", "is_async", "kind", "simple", "type_comment")
_CLASSES = [each for each in vars(ast).values() if isinstance(each, type) and issubclass(each, ast.AST)]
_VISITS = {cls: f"visit_{cls.__name__}" for cls in _CLASSES}

FIELDS = {cls: [it for it in cls._fields if it not in _PLAIN_FIELDS and cls is not ast.Constant] for cls in _CLASSES}
"""The fields of each class that may hold nodes."""


def children(node: ast.AST, fields: Iterable[str] | None = None) -> list[Any]:
    """Returns the nodes directly inside a node, or inside some of its fields."""
    found: list[Any] = []
    for name in FIELDS[type(node)] if fields is None else fields:
        if type(part := getattr(node, name, None)) is list:
            found += [each for each in part if type(each) in FIELDS]
        elif type(part) in FIELDS:
            found.append(part)
    return found


def operands(node: ast.AST) -> list[Any]:
    """Returns the expressions and the keyword arguments directly inside a node."""
    return [each for each in children(node) if isinstance(each, (ast.expr, ast.keyword))]


def with_replaced(node: Any, new: dict[Any, Any]) -> Any:
    """Replaces some of the nodes directly inside a node, and returns that."""
    for name in FIELDS[type(node)]:
        part = getattr(node, name, None)
        setattr(node, name, [new.get(it, it) for it in part] if type(part) is list else new.get(part, part))
    return node


def walk(root: ast.AST) -> list[Any]:
    """Returns all nodes of a tree, level by level."""
    nodes = [root]
    for node in nodes:
        if FIELDS[type(node)]:
            nodes += children(node)
    return nodes


def copied(node: Any) -> Any:
    """Returns a deep copy of a tree."""
    if type(node) is list:
        return list(map(copied, node))
    if not (type(node) in FIELDS and (node._fields or node._attributes)):
        return node
    twin = ast.AST.__new__(type(node))
    vars(twin).update(vars(node))
    for name in FIELDS[type(node)]:
        setattr(twin, name, copied(getattr(node, name, None)))
    return twin


class Transformer:
    """Works like `ast.NodeTransformer`. A statement may be replaced by a list of them."""

    def visit(self, node: Any) -> Any:
        """Returns what the method for the class of a node makes of it."""
        return getattr(self, _VISITS[type(node)], self.generic_visit)(node)

    def generic_visit(self, node: Any) -> Any:
        """Replaces the nodes directly inside a node."""
        return self.visit_fields(node, FIELDS[type(node)])

    def visit_fields(self, node: Any, fields: Iterable[str]) -> Any:
        """Replaces those in some of its fields."""
        for name in fields:
            if type(part := getattr(node, name, None)) in FIELDS:
                setattr(node, name, self.visit(part))
            elif type(part) is list and part:
                part[:] = self.visit_all(part)
        return node

    def visit_all(self, nodes: list[Any]) -> list[Any]:
        """Returns what replaces the items of a list."""
        replaced: list[Any] = []
        for each in nodes:
            new = self.visit(each) if type(each) in FIELDS else each
            replaced += new if type(new) is list else [new]
        return replaced
