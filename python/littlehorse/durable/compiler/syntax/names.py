"""Tells the names that a function binds from those that it finds outside."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from typing import Any

from littlehorse.durable.compiler.syntax.trees import FIELDS, Transformer, children, walk

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
SCOPES = (*FUNCTIONS, ast.ClassDef)
COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_SUSPENSIONS = (ast.Await, ast.Yield, ast.YieldFrom, ast.AsyncFor, ast.AsyncWith)


def own_nodes(*roots: ast.AST | None) -> Iterator[ast.AST]:
    """Yields the nodes that are evaluated in the scope of the roots, in the order of the source."""
    pending = [root for root in reversed(roots) if root is not None]
    while pending:
        yield (node := pending.pop())
        if fields := FIELDS[type(node)]:
            pending += children(node, [it for it in fields if it != "body"] if type(node) in SCOPES else fields)[::-1]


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


def defaults_of(arguments: ast.arguments) -> dict[str, ast.expr]:
    """Returns the defaults of the parameters that have one, in their order."""
    positional = [*arguments.posonlyargs, *arguments.args]
    names = [*positional[len(positional) - len(arguments.defaults) :], *arguments.kwonlyargs]
    pairs = zip(names, [*arguments.defaults, *arguments.kw_defaults], strict=True)
    return {name.arg: default for name, default in pairs if default}


def names_in(nodes: Iterable[ast.AST]) -> list[str]:
    """Returns the names anywhere in some trees."""
    return [each.id for node in nodes for each in walk(node) if isinstance(each, ast.Name)]


def loop_variables(comprehension: Any) -> list[str]:
    """Returns the variables that a comprehension has of its own."""
    return names_in(loop.target for loop in comprehension.generators)


def bound_names(statements: Iterable[ast.AST], has_imports: bool = True) -> list[str]:
    """Returns the names that statements bind in their own scope, in the order of the source."""
    nodes = list(own_nodes(*statements))
    inner = {id(name) for loop in nodes if isinstance(loop, ast.comprehension) for name in walk(loop.target)}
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


class Scoped(Transformer):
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

    def visit_scope(self, node: Any) -> Any:
        """Visits a definition: its head outside, and its body inside its scope."""
        vars(node).setdefault("is_lowered_", is_lowered(node))
        self.scopes.append((node, {each.name for each in getattr(node, "type_params", ())}, set()))
        if not self.scopes[-1][1]:
            self.scopes.pop()
        self.visit_fields(node, (name for name in FIELDS[type(node)] if name != "body"))
        self.scopes[:] = [each for each in self.scopes if each[0] is not node]
        self.scopes.append((node, set(local_names(node)), declared_names(node, ast.Global)))
        self.visit_fields(node, ["body"])
        self.scopes.pop()
        return node

    def visit_comprehension_scope(self, node: Any) -> Any:
        """Visits a comprehension, whose first iterable is evaluated outside."""
        first = node.generators[0]
        source, first.iter = self.visit(first.iter), ast.Constant(None)
        self.scopes.append((node, set(loop_variables(node)), set()))
        self.generic_visit(node)
        self.scopes.pop()
        first.iter = source
        return node

    def visit(self, node: Any) -> Any:
        """Returns a node as the method for its class or its scope has changed it."""
        if type(node) in SCOPES:
            return self.visit_scope(node)
        return self.visit_comprehension_scope(node) if type(node) in COMPREHENSIONS else super().visit(node)


UNKNOWN: Any = object()


def static_value(node: ast.AST | None) -> Any:
    """Returns the object that a literal or a global name had at the deployment; UNKNOWN for other expressions."""
    return node.value if isinstance(node, ast.Constant) else getattr(node, "static_", UNKNOWN)
