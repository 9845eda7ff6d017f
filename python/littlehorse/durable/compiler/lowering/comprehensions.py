"""Turns comprehensions that await, and generator expressions that may outlive their statement, into functions."""

from __future__ import annotations

import ast
from typing import Any

from littlehorse.durable.compiler.syntax.names import COMPREHENSIONS, SCOPES, own_nodes, suspends
from littlehorse.durable.compiler.syntax.templates import expression, statements
from littlehorse.durable.compiler.syntax.trees import Transformer

_CONSUMERS = frozenset((
    "all", "any", "dict", "extend", "frozenset", "join", "list", "max", "min", "next", "set", "sorted", "sum", "tuple",
    "update", "Counter", "deque",
))  # fmt: skip
"""Functions that do not keep their first argument, which therefore stays a native generator."""


class Comprehensions(Transformer):
    """Rewrites the statements of one function, and collects the functions that they then call."""

    def __init__(self) -> None:
        self.functions: list[ast.stmt] = []
        self._consumed: set[ast.AST] = set()

    def visit(self, node: Any) -> Any:
        """Returns a node with its comprehensions replaced."""
        if isinstance(node, SCOPES):
            return node
        if isinstance(node, ast.Starred):
            self._consumed.add(node.value)
        if isinstance(node, ast.Call) and _name(node) in _CONSUMERS and not suspends(*node.args[1:], *node.keywords):
            self._consumed.update(node.args[:1])
        if not isinstance(node, COMPREHENSIONS):
            return self.generic_visit(node)
        first, is_lazy = node.generators[0], isinstance(node, ast.GeneratorExp)
        source, first.iter = self.visit(first.iter), expression("_items_", node)
        is_async = suspends(node)
        assigned = [it.target.id for it in own_nodes(node) if isinstance(it, ast.NamedExpr)]
        if not is_async and (assigned or not is_lazy or node in self._consumed):
            first.iter = source
            return node
        name = f"_comprehension{len(self.functions)}_"
        start = "".join(f"nonlocal {each}; " for each in assigned)
        inside = "BODY" if is_lazy else "_out_ = START; BODY; return _out_"
        empty = expression({ast.ListComp: "[]", ast.DictComp: "{}"}.get(type(node), "{*()}"), node)
        self.functions += statements(
            "async " * is_async + f"def {name}(_items_): {start}{inside}", node, BODY=loops_of(node), START=empty
        )
        self.functions += [it for each in assigned for it in statements("if False: N = None", node, N=each)]
        call = f"{name}(_rt_.aiter(S))" if first.is_async else f"{name}(_rt_.iterate(S))"
        return expression(call if is_lazy else f"await {call}", node, S=source)


def _name(call: ast.Call) -> str:
    return str(getattr(call.func, "id", getattr(call.func, "attr", "")))


def loops_of(node: Any, **names: str) -> list[Any]:
    """Returns the statements of a comprehension. They use the variables `_out_` and `_key_`, or their `names`."""
    if isinstance(node, ast.DictComp):
        body = statements("_key_ = K; _out_[_key_] = V", node, K=node.key, V=node.value, **names)
    elif isinstance(node, ast.GeneratorExp):
        body = statements("yield V", node, V=node.elt)
    else:
        method = "append" if isinstance(node, ast.ListComp) else "add"
        body = statements(f"_out_.{method}(V)", node, V=node.elt, **names)
    return inside_loops(node, body)


def inside_loops(node: Any, body: list[Any]) -> list[Any]:
    """Returns statements inside the loops and conditions of a comprehension."""
    for loop in reversed(node.generators):
        for test in reversed(loop.ifs):
            body = statements("if C: BODY", node, C=test, BODY=body)
        body = statements("async " * loop.is_async + "for T in I: BODY", node, T=loop.target, I=loop.iter, BODY=body)
    return body
