"""Builds syntax trees from text with holes.

    statements("if not C: BODY", node, C=test, BODY=body)

parses the text once, and returns a new tree in which the name `C` is the expression `test`, and the statement `BODY` is
the list `body`. A hole can also be filled with another name. All new nodes get the position of `node`, so tracebacks
show the line that the user wrote.
"""

from __future__ import annotations

import ast
import copy
import functools
from collections.abc import Mapping, Sequence
from typing import cast

from littlehorse.durable.analysis.trees import FIELDS

Filling = ast.AST | Sequence[ast.stmt] | str | None
"""What takes the place of a name. None is for a hole that a template does not have."""

_parse = functools.lru_cache(maxsize=4096)(ast.parse)


def statements(template: str, at: ast.AST, **fillings: Filling) -> list[ast.stmt]:
    """Returns the statements of a template, at the position of a node."""
    return cast("list[ast.stmt]", _filled_list(_parse(template).body, at, fillings))


def statement(template: str, at: ast.AST, **fillings: Filling) -> ast.stmt:
    """Like `statements`, for a template with one statement."""
    return statements(template, at, **fillings)[0]


def expression(template: str, at: ast.AST, **fillings: Filling) -> ast.expr:
    """Like `statements`, for a template that is an expression."""
    assignment = cast(ast.Assign, _parse(f"_ = {template}").body[0])
    return cast(ast.expr, _filled(assignment.value, at, fillings))


def _filled_list(nodes: Sequence[object], at: ast.AST, fillings: Mapping[str, Filling]) -> list[object]:
    items: list[object] = []
    for node in nodes:
        if type(node) is ast.Expr and type(node.value) is ast.Name:
            filling = fillings.get(node.value.id)
            if isinstance(filling, list):
                items += filling
                continue
        items.append(_filled(node, at, fillings) if isinstance(node, ast.AST) else node)
    return items


def _filled(node: ast.AST, at: ast.AST, fillings: Mapping[str, Filling]) -> ast.AST:
    filling = fillings.get(node.id) if type(node) is ast.Name else None
    if isinstance(filling, ast.Name):  # it may fill several holes
        return copy.copy(filling)
    if isinstance(filling, ast.AST):
        return filling
    made = ast.AST.__new__(type(node))
    held = made.__dict__
    for name in node._fields:
        held[name] = getattr(node, name)
    for name in FIELDS[type(node)]:
        part = held[name]
        if type(part) is list:
            held[name] = _filled_list(part, at, fillings)
        elif isinstance(part, ast.AST):
            held[name] = _filled(part, at, fillings)
    if filling is not None:
        held["id"] = filling
    return ast.copy_location(made, at)
