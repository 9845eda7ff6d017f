"""Walks, copies and rewrites syntax trees, several times faster than `ast` and `copy` do. No walk yields a `ctx`."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Mapping
from typing import TypeVar, cast

NodeT = TypeVar("NodeT", bound=ast.AST)

Replacement = ast.AST | list[ast.stmt]
"""What a visit makes of a node. Only a statement may become a list."""

_PLAIN_FIELDS = ("arg", "attr", "conversion", "ctx", "id", "is_async", "kind", "simple", "type_comment")
_CLASSES = [cls for cls in vars(ast).values() if isinstance(cls, type) and issubclass(cls, ast.AST)]
_VISITS = {cls: f"visit_{cls.__name__}" for cls in _CLASSES}

FIELDS: dict[type, list[str]] = {cls: [name for name in cls._fields if name not in _PLAIN_FIELDS] for cls in _CLASSES}
"""The fields of each class that may hold nodes."""
FIELDS[ast.Constant] = []


def children(node: ast.AST, fields: Iterable[str] | None = None) -> list[ast.AST]:
    """Returns the nodes directly inside a node, or inside some of its fields."""
    found: list[ast.AST] = []
    held = node.__dict__
    for name in FIELDS[type(node)] if fields is None else fields:
        part = held.get(name)
        if type(part) is list:
            for item in part:
                if type(item) in FIELDS:
                    found.append(item)
        elif part is not None and type(part) in FIELDS:
            found.append(part)
    return found


def operands(node: ast.AST) -> list[ast.expr | ast.keyword]:
    """Returns the expressions and the keyword arguments directly inside a node."""
    return [child for child in children(node) if isinstance(child, (ast.expr, ast.keyword))]


def replace_children(node: ast.AST, replacements: Mapping[ast.AST, ast.AST]) -> None:
    """Replaces some of the nodes directly inside a node."""
    held = vars(node)
    for name in FIELDS[type(node)]:
        part = held.get(name)
        if type(part) is list:
            held[name] = [replacements.get(item, item) for item in part]
        elif isinstance(part, ast.AST):
            held[name] = replacements.get(part, part)


def walk(root: ast.AST) -> list[ast.AST]:
    """Returns all nodes of a tree, level by level."""
    nodes = [root]
    for node in nodes:
        if FIELDS[type(node)]:
            nodes += children(node)
    return nodes


def copied[NodeT: ast.AST](node: NodeT) -> NodeT:
    """Returns a deep copy of a tree, with what `resolution.py` knows about its names."""
    if not (node._fields or node._attributes):  # an operator
        return node
    twin = ast.AST.__new__(type(node))
    held = twin.__dict__
    held.update(node.__dict__)
    for name in FIELDS[type(node)]:
        part = held.get(name)
        if type(part) is list:
            held[name] = [copied(item) if type(item) in FIELDS else item for item in part]
        elif isinstance(part, ast.AST):
            held[name] = copied(part)
    return twin


def line_of(node: ast.AST) -> int:
    """Returns the first line of a node; 0 for one without a position."""
    return getattr(node, "lineno", 0)


def last_name(node: ast.AST | None) -> str:
    """Returns `c` for the expressions `c` and `a.b.c`; nothing for any other node."""
    if isinstance(node, ast.Name):
        return node.id
    return node.attr if isinstance(node, ast.Attribute) else ""


def path_of(node: ast.AST | None) -> tuple[str, ...]:
    """Returns the names of `a.b.c`; none for any other node."""
    if isinstance(node, ast.Name):
        return (node.id,)
    if not isinstance(node, ast.Attribute):
        return ()
    outer = path_of(node.value)
    return (*outer, node.attr) if outer else ()


def without_call(node: ast.expr) -> ast.expr:
    """Returns `f` for both `f(...)` and `f`."""
    return node.func if isinstance(node, ast.Call) else node


class Transformer:
    """Works like `ast.NodeTransformer`: a method `visit_CLASS` returns what replaces a node of that class."""

    def visit(self, node: ast.AST) -> Replacement:
        """Returns what the method for the class of a node makes of it."""
        replacement: Replacement = getattr(self, _VISITS[type(node)], self.generic_visit)(node)
        return replacement

    def rewrite(self, node: NodeT) -> NodeT:
        """Like `visit`, for a node that is replaced by a single node of the same type, such as an expression."""
        return cast(NodeT, self.visit(node))

    def generic_visit(self, node: ast.AST) -> Replacement:
        """Replaces the nodes directly inside a node, and returns that node."""
        self.visit_fields(node, FIELDS[type(node)])
        return node

    def visit_fields(self, node: ast.AST, fields: Iterable[str]) -> None:
        """Replaces the nodes in some fields of a node."""
        held = node.__dict__
        for name in fields:
            part = held.get(name)
            if type(part) is list:
                if part:
                    part[:] = self.visit_all(part)
            elif part is not None and type(part) in FIELDS:
                held[name] = self.visit(part)

    def visit_all(self, nodes: list[NodeT]) -> list[NodeT]:
        """Visits the items of a list, and returns their replacements. Items that are not nodes stay."""
        replaced: list[object] = []
        for node in nodes:
            replacement = self.visit(node) if type(node) in FIELDS else node
            if type(replacement) is list:
                replaced += replacement
            else:
                replaced.append(replacement)
        return cast("list[NodeT]", replaced)
