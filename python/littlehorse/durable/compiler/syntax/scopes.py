"""Rewrites a tree, and knows by Python's rules which scope binds each name."""

from __future__ import annotations

import ast
from collections.abc import Set
from typing import NamedTuple

from littlehorse.durable.analysis.names import (
    OUTER_FIELDS,
    Comprehension,
    Definition,
    declared_names,
    local_names,
    loop_variables,
    type_parameter_names,
)
from littlehorse.durable.analysis.trees import Replacement, Transformer


class Scope(NamedTuple):
    """A definition or a comprehension."""

    node: Definition | Comprehension
    names: Set[str]
    global_names: Set[str] = frozenset()


class ScopedTransformer(Transformer):
    """Has the `scopes` around the node that it visits, outermost first."""

    def __init__(self) -> None:
        self.scopes: list[Scope] = []

    def owner_of(self, name: str) -> ast.AST | None:
        """Returns the scope that binds a name; None if it is outside the tree."""
        for distance, scope in enumerate(reversed(self.scopes)):
            if name in scope.global_names:
                return None
            is_visible = distance == 0 or not isinstance(scope.node, ast.ClassDef)
            if is_visible and name in scope.names:
                return scope.node
        return None

    def visit(self, node: ast.AST) -> Replacement:
        """Returns a node as the method for its class or its scope has changed it."""
        if isinstance(node, Definition):
            self.visit_definition(node)
        elif isinstance(node, Comprehension):
            self._visit_comprehension(node)
        else:
            return super().visit(node)
        return node

    def visit_definition(self, node: Definition) -> None:
        """Visits the head of a definition outside its scope, where only its type parameters count, then its body."""
        depth = len(self.scopes)
        type_parameters = type_parameter_names(node)
        if type_parameters:
            self.scopes.append(Scope(node, set(type_parameters)))
        self.visit_fields(node, OUTER_FIELDS[type(node)])
        del self.scopes[depth:]
        self.scopes.append(Scope(node, set(local_names(node)), declared_names(node, ast.Global)))
        self.visit_fields(node, ["body"])
        self.scopes.pop()

    def _visit_comprehension(self, node: Comprehension) -> None:
        """Visits a comprehension, whose first iterable is evaluated outside its scope."""
        first_loop = node.generators[0]
        iterable = self.rewrite(first_loop.iter)
        first_loop.iter = ast.Constant(None)
        self.scopes.append(Scope(node, set(loop_variables(node))))
        self.generic_visit(node)
        self.scopes.pop()
        first_loop.iter = iterable
