"""Tells the names that a function binds from those that it finds outside."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from typing import Any

SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)
COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_SUSPENSIONS = (ast.Await, ast.Yield, ast.YieldFrom, ast.AsyncFor, ast.AsyncWith)


def own_nodes(*roots: ast.AST | None) -> Iterator[ast.AST]:
    """Yields the nodes that are evaluated in the scope of the roots, in the order of the source."""
    pending = [root for root in reversed(roots) if root is not None]
    while pending:
        yield (node := pending.pop())
        for name in reversed(node._fields):
            if name == "body" and isinstance(node, SCOPES):
                continue
            if type(part := getattr(node, name, None)) is list:
                pending += [each for each in reversed(part) if isinstance(each, ast.AST)]
            elif isinstance(part, ast.AST) and name != "ctx":
                pending.append(part)


def body_of(node: Any) -> list[Any]:
    """Returns the statements of a definition, or the expression of a lambda."""
    return node.body if isinstance(node.body, list) else [node.body]


def suspends(*nodes: ast.AST | None) -> bool:
    """Returns whether any of the nodes awaits or yields."""
    return any(isinstance(node, _SUSPENSIONS) or getattr(node, "is_async", 0) for node in own_nodes(*nodes))


def is_lowered(node: ast.AST) -> bool:
    """Returns whether a node is a coroutine function or a generator function."""
    return isinstance(node, ast.AsyncFunctionDef) or (isinstance(node, ast.FunctionDef) and suspends(*node.body))


def parameter_names(arguments: ast.arguments) -> list[str]:
    """Returns the names of all parameters."""
    listed = (*arguments.posonlyargs, *arguments.args, arguments.vararg, *arguments.kwonlyargs, arguments.kwarg)
    return [each.arg for each in listed if each is not None]


def bound_names(statements: Iterable[ast.AST], has_imports: bool = True) -> list[str]:
    """Returns the names that statements bind in their own scope, in the order of the source."""
    nodes = list(own_nodes(*statements))
    inner = {id(name) for loop in nodes if isinstance(loop, ast.comprehension) for name in ast.walk(loop.target)}
    names: list[Any] = []
    for node in nodes:
        if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load) and id(node) not in inner:
            names.append(node.id)
        elif isinstance(node, ast.alias) and has_imports:
            names.append(node.asname or node.name.partition(".")[0])
        elif isinstance(node, (*SCOPES, ast.ExceptHandler, ast.MatchAs, ast.MatchStar, ast.MatchMapping)):
            names.append(getattr(node, "name", None) or getattr(node, "rest", None))
    return [name for name in dict.fromkeys(names) if name is not None]


def declared_names(function: Any, *kinds: type) -> set[str]:
    """Returns the names of a function's `global` or `nonlocal` statements."""
    return {name for node in own_nodes(*body_of(function)) if isinstance(node, kinds) for name in vars(node)["names"]}


def local_names(function: Any) -> list[str]:
    """Returns the parameters and variables of a function or a class."""
    parameters = parameter_names(function.args) if hasattr(function, "args") else []
    parameters += [each.name for each in getattr(function, "type_params", ())]
    outer = declared_names(function, ast.Global, ast.Nonlocal)
    return [name for name in dict.fromkeys((*parameters, *bound_names(body_of(function)))) if name not in outer]


class Scoped(ast.NodeTransformer):
    """Visits a tree, and knows the scopes around each node."""

    def __init__(self) -> None:
        self.scopes: list[tuple[ast.AST, set[str], set[str]]] = []
        """The definition or comprehension, its own names, and those that it declares as global."""

    def owner_of(self, name: str) -> ast.AST | None:
        """Returns the scope that binds a name; None if it is outside the tree."""
        for index, (scope, names, declared) in enumerate(reversed(self.scopes)):
            if name in declared:
                return None
            if name in names and (index == 0 or not isinstance(scope, ast.ClassDef)):
                return scope
        return None

    @property
    def is_in_lowered(self) -> bool:
        """Whether the current node is inside a coroutine function or a generator function."""
        return any(vars(scope).get("is_lowered_") for scope, _, _ in self.scopes)

    def _visit_all(self, node: Any, fields: Iterable[str]) -> None:
        for name in fields:
            value = getattr(node, name, None)
            if isinstance(value, list):
                visited = [self.visit(each) if isinstance(each, ast.AST) else each for each in value]
                setattr(node, name, [it for each in visited for it in (each if isinstance(each, list) else [each])])
            elif isinstance(value, ast.AST):
                setattr(node, name, self.visit(value))

    def visit_scope(self, node: Any) -> Any:
        """Visits a definition: its head outside, and its body inside its scope."""
        vars(node).setdefault("is_lowered_", is_lowered(node))
        self.scopes.append((node, {each.name for each in getattr(node, "type_params", ())}, set()))
        if not self.scopes[-1][1]:
            self.scopes.pop()
        self._visit_all(node, (name for name in node._fields if name != "body"))
        self.scopes[:] = [each for each in self.scopes if each[0] is not node]
        self.scopes.append((node, set(local_names(node)), declared_names(node, ast.Global)))
        self._visit_all(node, ["body"])
        self.scopes.pop()
        return node

    def visit_comprehension_scope(self, node: Any) -> Any:
        """Visits a comprehension, whose first iterable is evaluated outside."""
        first = node.generators[0]
        source, first.iter = self.visit(first.iter), ast.Constant(None)
        targets = {it.id for loop in node.generators for it in ast.walk(loop.target) if isinstance(it, ast.Name)}
        self.scopes.append((node, targets, set()))
        self.generic_visit(node)
        self.scopes.pop()
        first.iter = source
        return node

    def visit(self, node: Any) -> Any:
        """Dispatches like a NodeTransformer."""
        if isinstance(node, SCOPES):
            return self.visit_scope(node)
        return self.visit_comprehension_scope(node) if isinstance(node, COMPREHENSIONS) else super().visit(node)


UNKNOWN: Any = object()


def static_value(node: ast.AST | None) -> Any:
    """Returns the object that a literal or a global name had at the deployment; UNKNOWN for other expressions."""
    return node.value if isinstance(node, ast.Constant) else getattr(node, "static_", UNKNOWN)
