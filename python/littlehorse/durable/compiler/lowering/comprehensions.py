"""Turns comprehensions that await, and generator expressions that may outlive their statement, into functions.

    prices = [await quote(item) for item in items]

    async def _comprehension0_(_items_):
        _out_ = []
        for item in _items_:
            _out_.append(await quote(item))
        return _out_
    prices = await _comprehension0_(_rt_.iterate(items))

CPython creates similar functions itself, but a run cannot store their frames. The explicit functions are lowered like
any other function.
"""

from __future__ import annotations

import ast

from littlehorse.durable.analysis.names import Comprehension, Definition, own_nodes, suspends
from littlehorse.durable.analysis.trees import Replacement, Transformer, last_name
from littlehorse.durable.compiler.syntax.templates import expression, statement, statements

FUNCTION_PREFIX = "_comprehension"

_CONSUMERS = frozenset((
    "all", "any", "dict", "extend", "frozenset", "join", "list", "max", "min", "next", "set", "sorted", "sum", "tuple",
    "update", "Counter", "deque",
))  # fmt: skip
"""Functions that do not keep their first argument. A generator expression in that position can stay native."""
_EMPTY_RESULTS = {ast.ListComp: "[]", ast.DictComp: "{}", ast.SetComp: "{*()}"}


class Comprehensions(Transformer):
    """Rewrites the statements of one function, and collects the `functions` that they then call."""

    def __init__(self) -> None:
        self.functions: list[ast.stmt] = []
        self._consumed: set[ast.AST] = set()
        """The expressions whose items are all taken at once."""

    def visit(self, node: ast.AST) -> Replacement:
        """Returns a node with its comprehensions replaced."""
        if isinstance(node, Definition):
            return node
        if isinstance(node, Comprehension):
            return self._replacement(node)
        if isinstance(node, ast.Starred):
            self._consumed.add(node.value)
        is_consumer = isinstance(node, ast.Call) and last_name(node.func) in _CONSUMERS
        if is_consumer and isinstance(node, ast.Call) and not suspends(*node.args[1:], *node.keywords):
            self._consumed.update(node.args[:1])
        return self.generic_visit(node)

    def _replacement(self, node: Comprehension) -> ast.expr:
        first_loop = node.generators[0]
        source = self.rewrite(first_loop.iter)  # Python evaluates it outside the comprehension
        first_loop.iter = expression("_items_", node)
        is_async = suspends(node)
        is_lazy = isinstance(node, ast.GeneratorExp)
        assigned = [inner.target.id for inner in own_nodes(node) if isinstance(inner, ast.NamedExpr)]
        may_be_kept = is_lazy and not assigned and node not in self._consumed
        if not (is_async or may_be_kept):
            first_loop.iter = source
            return node
        name = self._add_function(node, is_async, assigned)
        call = f"{name}(_rt_.aiter(S))" if first_loop.is_async else f"{name}(_rt_.iterate(S))"
        return expression(call if is_lazy else f"await {call}", node, S=source)

    def _add_function(self, node: Comprehension, is_async: bool, assigned: list[str]) -> str:
        """Adds the function of a comprehension, and returns its name. `assigned` has the targets of its `:=`."""
        name = f"{FUNCTION_PREFIX}{len(self.functions)}_"
        head = f"{'async def' if is_async else 'def'} {name}(_items_):"
        declarations = "".join(f"nonlocal {variable}; " for variable in assigned)
        if isinstance(node, ast.GeneratorExp):
            body = "BODY"
        else:
            body = f"_out_ = {_EMPTY_RESULTS[type(node)]}; BODY; return _out_"
        self.functions.append(statement(f"{head} {declarations}{body}", node, BODY=loops_of(node)))
        for variable in assigned:  # `nonlocal` needs the enclosing function to bind the variable
            self.functions.append(statement("if False: N = None", node, N=variable))
        return name


def loops_of(node: Comprehension, result: str = "_out_", key: str = "_key_") -> list[ast.stmt]:
    """Returns the statements of a comprehension, which fill the variable `result`."""
    if isinstance(node, ast.DictComp):
        body = statements("KEY = K; OUT[KEY] = V", node, K=node.key, V=node.value, KEY=key, OUT=result)
    elif isinstance(node, ast.GeneratorExp):
        body = statements("yield V", node, V=node.elt)
    else:
        method = "append" if isinstance(node, ast.ListComp) else "add"
        body = statements(f"OUT.{method}(V)", node, V=node.elt, OUT=result)
    return inside_loops(node, body)


def inside_loops(node: Comprehension, body: list[ast.stmt]) -> list[ast.stmt]:
    """Returns statements inside the loops and conditions of a comprehension."""
    for loop in reversed(node.generators):
        for test in reversed(loop.ifs):
            body = statements("if C: BODY", node, C=test, BODY=body)
        template = "async for T in I: BODY" if loop.is_async else "for T in I: BODY"
        body = statements(template, node, T=loop.target, I=loop.iter, BODY=body)
    return body
