"""Lowers expressions that suspend, keeping the order in which Python evaluates their parts.

    total = fee() + await charge()          _t1_ = fee()
                                            return "await", charge(), 1
                                        1:  total = _t1_ + _v_

Whatever Python evaluates before an `await` is kept in a hidden variable, because it must not be evaluated again, and
because the objects that it reads may change while the function waits.
"""

from __future__ import annotations

import abc
import ast
from collections.abc import Sequence
from typing import TypeVar, cast

from littlehorse.durable.analysis.names import Comprehension, suspends
from littlehorse.durable.analysis.trees import operands, replace_children, walk
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee
from littlehorse.durable.compiler.syntax.templates import Filling, expression
from littlehorse.durable.format.nodes import DEADLINE

_OperandT = TypeVar("_OperandT", bound=ast.expr | ast.keyword | None)

_COLLECTING_METHODS = ("append", "add", "extend")
"""Methods that read none of the items of their container."""


def _method_of(call: ast.Call) -> ast.Attribute | None:
    """Returns the callee of a call if it is a method of an object that a run may store."""
    callee = call.func
    if not isinstance(callee, ast.Attribute) or is_resolved(callee) or static_callee(callee.value) is super:
        return None
    return callee


class Expressions(Blocks, abc.ABC):
    """The part of a function's lowering that handles expressions."""

    @abc.abstractmethod
    def _lower(self, template: str, **fillings: Filling) -> None:
        """Appends statements that may suspend."""

    def _value(self, node: ast.expr) -> ast.expr:
        """Emits the blocks for the suspensions in an expression, and returns the expression that remains after them."""
        if not suspends(node):
            return node
        if isinstance(node, (ast.Await, ast.Yield, ast.YieldFrom)):
            return self._suspension(node)
        if isinstance(node, ast.IfExp):
            result = self._temporary()
            self._lower("if C: T = A\nelse: T = B", T=result, C=node.test, A=node.body, B=node.orelse)
            return expression(result, node)
        if isinstance(node, ast.BoolOp):
            return self._short_circuit(node)
        if isinstance(node, ast.Compare) and suspends(*node.comparators[1:]):
            return self._chain(node)
        if isinstance(node, ast.Lambda):
            self._options.refuse("a default cannot await: assign the result to a variable first", node.lineno)
            return expression("None", node)
        self._lower_operands(node)
        return node

    def _lower_operands(self, node: ast.expr) -> None:
        """Lowers the operands of an expression that evaluates all of them, and changes the node in place."""
        method = _method_of(node) if isinstance(node, ast.Call) else None
        if isinstance(node, ast.Dict):
            parts = self._in_order([part for pair in zip(node.keys, node.values, strict=True) for part in pair])
            node.keys = parts[::2]
            node.values = cast("list[ast.expr]", parts[1::2])
        elif isinstance(node, ast.NamedExpr):
            node.value = self._value(node.value)
        elif isinstance(node, Comprehension):  # `comprehensions.py` has replaced those that suspend anywhere else
            node.generators[0].iter = self._value(node.generators[0].iter)
        elif isinstance(node, ast.Call) and method is not None:
            self._lower_receiver(method, is_kept=suspends(*node.args, *node.keywords))
            self._replace_in_order(node, [*node.args, *node.keywords])
        else:
            self._replace_in_order(node, operands(node))

    def _lower_receiver(self, method: ast.Attribute, is_kept: bool) -> None:
        """Lowers the object of a method call. With `is_kept`, a hidden variable keeps it while the arguments wait.

        Keeping the bound method instead would make `items.append(await f())` report all items as possibly changed.
        """
        method.value = self._value(method.value)
        if not is_kept or (isinstance(method.value, ast.Name) and method.value.id == "_rt_"):
            return
        method.value = self._keep(method.value)
        # A missing method fails before the arguments are evaluated.
        if method.attr in _COLLECTING_METHODS:
            self._emit(f"_rt_.inspected(V).{method.attr}", V=method.value)
        else:
            self._emit(f"_rt_.receiver(V, {method.attr!r}).{method.attr}", V=method.value)

    def _suspension(self, node: ast.Await | ast.Yield | ast.YieldFrom) -> ast.expr:
        """Ends the current block with an `await` or a `yield`, and begins the block that gets its result."""
        text = ast.unparse(node)
        operand = expression("None", node) if node.value is None else self._value(node.value)
        call_sites = self._options.call_sites
        following = self._new_block()
        self.sites[following] = Site(
            operand=operand,
            statement=self._statement,
            handlers=self._handlers,
            temporaries=tuple(self._temporaries_in_use),
            is_await=isinstance(node, ast.Await),
            line=node.lineno,
            text=text,
            calls=[call_sites[inner].number for inner in walk(operand) if inner in call_sites],
            is_operation=operand in call_sites and call_sites[operand].kind != DEADLINE,
        )
        action = type(node).__name__.lower()
        self._emit(f"return {action!r}, V, {following}", V=operand)
        self._current = following
        self._emit("pass")
        return expression("_v_", node)

    def _short_circuit(self, node: ast.BoolOp) -> ast.expr:
        result = self._temporary()
        end = self._new_block()
        is_decided = "not T" if isinstance(node.op, ast.And) else "T"
        for operand in node.values:
            self._lower("T = V", T=result, V=operand)
            if operand is not node.values[-1]:
                self._emit(f"if {is_decided}: {self._goto(end)}", T=result)
        self._continue_in(end)
        return expression(result, node)

    def _chain(self, node: ast.Compare) -> ast.expr:
        """Lowers `a < b < await c` as `a < (t := b) and t < await c`."""
        middle = self._temporary()
        first = ast.Compare(node.left, node.ops[:1], [expression("(T := V)", node, T=middle, V=node.comparators[0])])
        rest = ast.Compare(expression(middle, node), node.ops[1:], node.comparators[1:])
        both = expression("A and B", node, A=ast.copy_location(first, node), B=ast.copy_location(rest, node))
        return self._value(both)

    def _replace_in_order(self, node: ast.expr, parts: list[ast.expr | ast.keyword]) -> None:
        replace_children(node, dict(zip(parts, self._in_order(parts), strict=True)))

    def _in_order(self, parts: Sequence[_OperandT]) -> list[_OperandT]:
        """Lowers operands from left to right. Each operand before the last that suspends is kept in a variable."""
        last = max((index for index, part in enumerate(parts) if suspends(part)), default=-1)
        lowered: list[ast.expr | ast.keyword | None] = []
        for index, part in enumerate(parts):
            is_kept = index < last
            if isinstance(part, ast.keyword):
                part.value = self._value(part.value)
                if is_kept:
                    part.value = self._keep(part.value if part.arg else expression("{**V}", part, V=part.value))
                lowered.append(part)
            elif isinstance(part, ast.expr):
                value = self._value(part)
                lowered.append(self._keep_operand(value) if is_kept else value)
            else:
                lowered.append(None)
        return cast("list[_OperandT]", lowered)

    def _keep_operand(self, node: ast.expr) -> ast.expr:
        """Like `_keep`, but also for operands that cannot be assigned: `*items`, a field of an f-string, a slice."""
        if isinstance(node, ast.Starred):
            node.value = self._keep(expression("(*V,)", node, V=node.value))
            return node
        if isinstance(node, ast.FormattedValue):
            text = self._keep(ast.copy_location(ast.JoinedStr([node]), node))
            return ast.copy_location(ast.FormattedValue(text, -1, None), node)
        if isinstance(node, ast.Slice):
            node.lower = node.lower and self._keep(node.lower)
            node.upper = node.upper and self._keep(node.upper)
            node.step = node.step and self._keep(node.step)
            return node
        return self._keep(node)
