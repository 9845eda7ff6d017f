"""Makes lowered code report the objects that it uses to `machine/tracking.py`.

To store its changes, an activation compares objects with their rows. Comparing all objects would be slow with 100,000
records in the state, so it compares only those that the code may have changed. In general, reading a variable *touches*
its value, which reports the object and everything that it refers to. Expressions that can reach only a part of the
value report less:

    show(order)             show(_rt_.touch(order))
    order.lines[0]          _rt_.view(_rt_.holder(order, "lines").lines)[0]
    items.append(item)      _rt_.receiver(items, "append").append(_rt_.touch(item))
    if key in prices:       if _rt_.touch(key) in _rt_.inspected(prices):
    same = order            same = order
"""

from __future__ import annotations

import ast
import inspect
from collections.abc import Set
from typing import TypeGuard

from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.trees import Replacement, Transformer, path_of
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.definitions import DEFINITION_CLASSES

_OWN_VARIABLES = ("_f_", "_v_", "_rt_", "_live_", "__class__")
_REPORTING_FUNCTIONS = {("_rt_", name) for name in ("iterate", "Enumerated", "Zipped", "inspected", "receiver")}


def _is_path(node: ast.AST) -> TypeGuard[ast.Name | ast.Attribute]:
    """Returns whether an expression is a local variable or a chain of its attributes, such as `order.lines`.

    An attribute that begins with two underscores does not count, because Python may mangle its name.
    """
    if isinstance(node, ast.Attribute):
        return not node.attr.startswith("__") and _is_path(node.value)
    return isinstance(node, ast.Name) and not is_resolved(node) and node.id not in _OWN_VARIABLES


def _reports_arguments(call: ast.Call) -> bool:
    """Returns whether a callee reports by itself what it reads of its positional arguments."""
    callee = static_value(call.func)
    if inspect.isfunction(callee):
        flags = callee.__code__.co_flags
        return bool(flags & inspect.CO_COROUTINE) and not flags & inspect.CO_VARARGS
    return isinstance(callee, DEFINITION_CLASSES) or path_of(call.func) in _REPORTING_FUNCTIONS


class Tracking(Transformer):
    """Adds tracking to statements and their plain functions. The blocks of `lowered` functions get it separately."""

    def __init__(self, lowered: Set[ast.AST]) -> None:
        self._lowered = lowered

    def _untouched(self, node: ast.expr) -> ast.expr:
        """Rewrites an expression. For a path, only the owners of its attributes are reported, and not its value."""
        if not _is_path(node):
            return self.rewrite(node)
        if isinstance(node, ast.Attribute):
            node.value = expression(f"_rt_.holder(V, {node.attr!r})", node, V=self._untouched(node.value))
        return node

    def _through(self, function: str, node: ast.expr) -> ast.expr:
        """Rewrites an expression. A path is wrapped in the tracking function `_rt_.FUNCTION`."""
        if not _is_path(node):
            return self.rewrite(node)
        return expression(f"_rt_.{function}(V)", node, V=self._untouched(node))

    def visit(self, node: ast.AST) -> Replacement:
        """Returns a node with its reads reported."""
        if isinstance(node, NamedFunction) and node in self._lowered:
            self.visit_fields(node, ("args", "decorator_list"))
            return node
        if isinstance(node, (ast.pattern, ast.arg)):
            return node
        if not _is_path(node):
            return super().visit(node)
        return self._through("touch", node) if isinstance(node.ctx, ast.Load) else self._untouched(node)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> ast.stmt:
        """Leaves the annotation of a field as it is."""
        self.visit_fields(node, ("target", "value"))
        return node

    def visit_Assign(self, node: ast.Assign) -> ast.stmt:
        """Does not touch a path that is only copied to a variable, because reading that variable will touch it."""
        is_copy = all(isinstance(target, ast.Name) for target in node.targets)
        node.value = self._untouched(node.value) if is_copy else self.rewrite(node.value)
        node.targets = self.visit_all(node.targets)
        return node

    def visit_AugAssign(self, node: ast.AugAssign) -> Replacement:
        """Touches the old value, which an operator may change in place."""
        target = node.target
        if not _is_path(target):
            return self.generic_visit(node)
        node.value = self.rewrite(node.value)
        if isinstance(target, ast.Attribute):  # a property must run only once
            target.value = expression(f"_rt_.holder(V, {target.attr!r}, True)", node, V=self._untouched(target.value))
            return node
        touching = ast.Expr(self.rewrite(expression(target.id, node)))
        return [ast.copy_location(touching, node), node]

    def visit_Subscript(self, node: ast.Subscript) -> ast.expr:
        """Reports only the item that is accessed, instead of the whole container."""
        node.value = self._through("view", node.value)
        node.slice = self.rewrite(node.slice)
        return node

    def visit_Compare(self, node: ast.Compare) -> Replacement:
        """Reports nothing for `is`, and for `in` on a built-in container."""
        match node.ops:
            case [ast.Is() | ast.IsNot()]:
                node.left = self._untouched(node.left)
            case [ast.In() | ast.NotIn()]:
                node.left = self.rewrite(node.left)
            case _:
                return self.generic_visit(node)
        node.comparators = [self._through("inspected", node.comparators[0])]
        return node

    def visit_UnaryOp(self, node: ast.UnaryOp) -> ast.expr:
        """Reports nothing for the truth of a built-in container."""
        node.operand = self._through("inspected" if isinstance(node.op, ast.Not) else "touch", node.operand)
        return node

    def visit_If(self, node: ast.If | ast.While | ast.IfExp) -> ast.AST:
        """Reports nothing for a built-in container that is only used as a condition."""
        self.visit_fields(node, ("body", "orelse"))
        node.test = self._through("inspected", node.test)
        return node

    visit_While = visit_IfExp = visit_If

    def visit_Call(self, node: ast.Call) -> ast.expr:
        """Leaves arguments to a callee that reports its own reads."""
        if static_value(node.func) is len and len(node.args) == 1:
            node.args = [self._through("inspected", node.args[0])]
        elif _reports_arguments(node):
            node.args = list(map(self._untouched, node.args))
        else:
            node.args = self.visit_all(node.args)
        node.keywords = self.visit_all(node.keywords)
        callee = node.func
        if _is_path(callee) and isinstance(callee, ast.Attribute):
            callee.value = expression(f"_rt_.receiver(V, {callee.attr!r})", node, V=self._untouched(callee.value))
        else:
            node.func = self.rewrite(callee)
        return node
