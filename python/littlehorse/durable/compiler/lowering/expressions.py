"""Lowers expressions that suspend, keeping the order in which Python evaluates their parts."""

from __future__ import annotations

import ast
from typing import Any

from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.syntax.names import COMPREHENSIONS, SCOPES, static_value, suspends
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.compiler.syntax.trees import operands, walk, with_replaced


def _has_receiver(call: ast.Call) -> bool:
    """Returns whether a call is that of a method, of an object that a run may store."""
    if not isinstance(call.func, ast.Attribute) or hasattr(call.func, "static_"):
        return False
    return static_value(getattr(call.func.value, "func", None)) is not super


class Expressions(Blocks):
    """The part of a function's lowering that handles expressions."""

    def lower(self, template: str, **parts: Any) -> None:
        """Appends statements that may suspend."""
        raise NotImplementedError

    def value(self, node: Any) -> Any:
        """Emits the suspensions of an expression, and returns the rest of it."""
        if not suspends(node):
            return node
        if isinstance(node, (ast.Await, ast.Yield, ast.YieldFrom)):
            return self._suspension(node)
        if isinstance(node, (ast.IfExp, ast.BoolOp)):
            return self._choice(node)
        if isinstance(node, ast.Compare) and suspends(*node.comparators[1:]):
            return self._chain(node)
        if isinstance(node, SCOPES):
            self.refuse("a default cannot await: assign the result to a variable first", node)
            return expression("None", node)
        if isinstance(node, ast.Dict):
            parts = self.in_order([part for pair in zip(node.keys, node.values, strict=True) for part in pair])
            node.keys, node.values = parts[::2], parts[1::2]
        elif isinstance(node, ast.NamedExpr):
            node.value = self.value(node.value)
        elif isinstance(node, COMPREHENSIONS):
            node.generators[0].iter = self.value(node.generators[0].iter)
        elif isinstance(node, ast.Call) and _has_receiver(node):
            self._method_call(node)
        else:
            with_replaced(node, dict(zip(old := operands(node), self.in_order(old), strict=True)))
        return node

    def _method_call(self, node: Any) -> None:
        """Keeps the object instead of its bound method, so that `items.append(await f())` does not touch all items."""
        node.func.value = self.value(node.func.value)
        if suspends(*node.args, *node.keywords) and getattr(node.func.value, "id", "") != "_rt_":
            node.func.value = self.keep(node.func.value)
            if node.func.attr not in ("append", "add", "extend"):  # a missing method fails before the arguments
                self.emit(f"_rt_.receiver(V, {node.func.attr!r}).{node.func.attr}", V=node.func.value)
            else:
                self.emit(f"_rt_.inspected(V).{node.func.attr}", V=node.func.value)
        parts = self.in_order([*node.args, *node.keywords])
        node.args, node.keywords = parts[: len(node.args)], parts[len(node.args) :]

    def _suspension(self, node: Any) -> Any:
        text = ast.unparse(node)
        operand = self.value(node.value) or expression("None", node)
        places = [vars(each)["place_"] for each in walk(operand) if "place_" in vars(each)]
        is_operation = "place_" in vars(operand) and places[0].kind != "deadline"
        (label,) = self.labels(1)
        self.sites[label] = Site(
            operand,
            self.at,
            self.open,
            tuple(self.in_use),
            isinstance(node, ast.Await),
            node.lineno,
            text,
            [each.number for each in places],
            is_operation,
        )
        self.emit(f"return {type(node).__name__.lower()!r}, V, {label}", V=operand)
        self.current = label
        self.emit("pass")
        return expression("_v_", node)

    def _choice(self, node: ast.IfExp | ast.BoolOp) -> Any:
        result = self.temporary()
        if isinstance(node, ast.IfExp):
            self.lower("if C: T = A\nelse: T = B", T=result, C=node.test, A=node.body, B=node.orelse)
            return expression(result, node)
        (end,) = self.labels(1)
        for each in node.values:
            self.lower("T = V", T=result, V=each)
            if each is not node.values[-1]:
                self.emit(f"if {'not' * isinstance(node.op, ast.And)} T: {self.goto(end)}", T=result)
        self.jump(end, end)
        return expression(result, node)

    def _chain(self, node: ast.Compare) -> Any:
        """Lowers `a < b < await c` as `a < (t := b) and t < await c`."""
        middle = self.temporary()
        first = ast.Compare(node.left, node.ops[:1], [expression("(T := V)", node, T=middle, V=node.comparators[0])])
        rest = ast.Compare(expression(middle, node), node.ops[1:], node.comparators[1:])
        return self.value(
            expression("A and B", node, A=ast.copy_location(first, node), B=ast.copy_location(rest, node))
        )

    def in_order(self, nodes: list[Any]) -> list[Any]:
        """Lowers operands from left to right. Those before the last suspension are evaluated before it."""
        last = max((at for at, node in enumerate(nodes) if suspends(node)), default=-1)
        lowered = ((at, self.value(node)) for at, node in enumerate(nodes))
        return [node if node is None or at >= last else self._kept(node) for at, node in lowered]

    def _kept(self, node: Any) -> Any:
        if isinstance(node, ast.Starred):
            node.value = self.keep(expression("(*V,)", node, V=node.value))
        elif isinstance(node, ast.keyword):
            node.value = self.keep(node.value if node.arg else expression("{**V}", node, V=node.value))
        elif isinstance(node, ast.FormattedValue):
            text = self.keep(ast.copy_location(ast.JoinedStr([node]), node))
            return ast.copy_location(ast.FormattedValue(text, -1, None), node)
        elif isinstance(node, ast.Slice):
            node.lower, node.upper, node.step = (it and self.keep(it) for it in (node.lower, node.upper, node.step))
        else:
            return self.keep(node)
        return node
