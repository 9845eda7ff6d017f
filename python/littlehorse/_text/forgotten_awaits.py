"""Finds the calls whose results nothing can await, such as that in `if not check(order):` (03/E-2250).

A result that is passed on, stored in an object, returned or closed may be awaited elsewhere, or dropped on purpose.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Callable, Container, Iterator

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.GeneratorExp)
_COMPUTING = (ast.Expr, ast.UnaryOp, ast.BinOp, ast.Compare, ast.FormattedValue, ast.AugAssign, ast.Starred)
_TESTING = (ast.If, ast.While, ast.Assert, ast.For, ast.match_case)

_READERS = frozenset(("bool", "float", "int", "len", "print", "str"))
"""Built-in functions that only look at their argument."""
_READERS_OF_ITEMS = frozenset(("all", "any", "sum"))

_COROUTINE_ATTRIBUTES = ("__", "cr_", "close", "send", "throw")


def explanation(callee: str) -> str:
    """Returns the text of the error for a call without `await`."""
    return f"{callee}() is never awaited, so it does nothing: put `await` before it"


def unawaited_calls(
    tree: ast.AST, is_identity: Callable[[ast.Call], bool] = lambda call: False, data: Container[ast.AST] = ()
) -> list[ast.Call]:
    """Returns those of the calls in a tree that do nothing if their function is `async`.

    `is_identity` recognises the calls that only return their first argument. `data` has further expressions whose
    values nothing awaits.
    """
    uses = _Uses(tree, is_identity, data)
    return [node for node in ast.walk(tree) if isinstance(node, ast.Call) and not uses.may_await(node)]


def only_counted_calls(tree: ast.AST) -> Iterator[ast.Call]:
    """Yields the calls in a list that a variable holds, if the code only counts, tests or prints that list."""
    uses = _Uses(tree, lambda call: False, ())
    for node in ast.walk(tree):
        match node:
            case ast.Assign([ast.Name() as target], ast.ListComp() | ast.List() | ast.Tuple() as items):
                if uses.only_counts(target):
                    parts = [items.elt] if isinstance(items, ast.ListComp) else items.elts
                    yield from (part for part in parts if isinstance(part, ast.Call))


class _Uses:
    """What a tree does with the values of its expressions."""

    def __init__(self, tree: ast.AST, is_identity: Callable[[ast.Call], bool], data: Container[ast.AST]) -> None:
        self._is_identity = is_identity
        self._data = data
        self._parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
        self._names: dict[ast.AST, dict[str, list[ast.AST]]] = {}
        self._followed: set[tuple[ast.AST, str]] = set()

    def may_await(self, node: ast.AST) -> bool:
        """Returns whether the value of an expression can reach an `await`. In doubt, it returns True."""
        if node in self._data:
            return False
        parent = self._parents.get(node)
        match parent:
            case ast.IfExp():
                return node is not parent.test and self.may_await(parent)
            case ast.BoolOp():
                return self.may_await(parent)
            case ast.NamedExpr():
                return self._may_await_target(parent.target) or self.may_await(parent)
            case ast.Assign():
                return node is not parent.value or any(map(self._may_await_target, parent.targets))
            case ast.AnnAssign():
                return node is not parent.value or self._may_await_target(parent.target)
            case ast.Attribute():
                return parent.attr.startswith(_COROUTINE_ATTRIBUTES)
            case ast.Subscript():
                return node is not parent.value
            case ast.comprehension():
                return bool(parent.is_async) and node is parent.iter
            case ast.Call() if self._is_identity(parent):
                return self.may_await(parent)
            case ast.Call():
                return node not in parent.args or _name_of(parent.func) not in _READERS
        if isinstance(parent, _COMPREHENSIONS):
            return self._may_await_items(parent)
        return not isinstance(parent, _COMPUTING + _TESTING)

    def only_counts(self, target: ast.Name) -> bool:
        """Returns whether nothing reads the items of a local variable."""
        scopes = [node for node in self._ancestors(target) if isinstance(node, (*_FUNCTIONS, ast.ClassDef))]
        if not scopes or isinstance(scopes[0], ast.ClassDef):
            return False
        function = [scope for scope in scopes if isinstance(scope, _FUNCTIONS)][-1]
        readers = (self._parents.get(use) for use in self._uses_in(function)[target.id])
        return all(
            isinstance(reader, (ast.If, ast.FormattedValue))
            or (isinstance(reader, ast.Call) and _name_of(reader.func) in _READERS)
            for reader in readers
        )

    def _may_await_items(self, comprehension: ast.AST) -> bool:
        parent = self._parents.get(comprehension)
        is_read = isinstance(parent, ast.Call) and _name_of(parent.func) in _READERS_OF_ITEMS
        return not (is_read or isinstance(parent, ast.Expr))

    def _may_await_target(self, target: ast.expr) -> bool:
        """Returns whether a value that is assigned to this target can be awaited later."""
        if not isinstance(target, ast.Name):
            return not isinstance(target, (ast.Tuple, ast.List))
        scopes = [node for node in self._ancestors(target) if isinstance(node, (*_FUNCTIONS, ast.ClassDef))]
        if not scopes or isinstance(scopes[0], ast.ClassDef):
            return True
        function = [scope for scope in scopes if isinstance(scope, _FUNCTIONS)][-1]  # inner ones share its variables
        key = function, target.id
        if key in self._followed:  # `first = second`, and the reverse
            return False
        self._followed.add(key)
        try:
            uses = self._uses_in(function)[target.id]
            return any(not _is_load(use) or self.may_await(use) for use in uses)
        finally:
            self._followed.remove(key)

    def _ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        while node in self._parents:
            node = self._parents[node]
            yield node

    def _uses_in(self, function: ast.AST) -> dict[str, list[ast.AST]]:
        """Returns the nodes that read or delete each variable, or make it global."""
        if function not in self._names:
            uses = self._names[function] = defaultdict(list)
            for node in ast.walk(function):
                if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Store):
                    uses[node.id].append(node)
                elif isinstance(node, ast.Global):
                    for name in node.names:
                        uses[name].append(node)
        return self._names[function]


def _is_load(node: ast.AST) -> bool:
    return isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else ""


def task_line(callee: str) -> str:
    """Returns the statement that makes a task of a callable, given as a path such as `client.responses.create`."""
    name = "_".join(callee.split(".")[-2:]) if "." in callee else f"{callee}_task"
    return f'{name} = task({callee}, name="{name}")'
