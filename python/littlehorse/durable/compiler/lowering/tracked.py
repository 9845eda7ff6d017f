"""Makes lowered code report the objects that it uses to `machine/tracking.py`.

Every read of a variable is touched, except in the forms below, which reach only a part of the value.
"""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.durable.compiler.syntax.names import static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.compiler.syntax.trees import Transformer
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition

_RAW_ARGUMENTS = ("iterate", "Enumerated", "Zipped", "inspected", "receiver")


def _is_variable(node: ast.AST) -> bool:
    return (
        isinstance(node, ast.Name)
        and not hasattr(node, "static_")
        and node.id not in ("_f_", "_v_", "_rt_", "_live_", "__class__")
    )


def _is_path(node: ast.AST) -> bool:
    """Returns whether an expression is a variable, or an attribute of a path. A private name would be mangled."""
    return _is_variable(node) or (isinstance(node, ast.Attribute) and node.attr[:2] != "__" and _is_path(node.value))


class Tracking(Transformer):
    """Rewrites the statements of a block, with the plain functions in them."""

    def _raw(self, node: Any) -> Any:
        """Returns an expression whose value is not touched if it is a path."""
        if not _is_path(node):
            return self.visit(node)
        if isinstance(node, ast.Attribute):
            node.value = expression(f"_rt_.holder(V, {node.attr!r})", node, V=self._raw(node.value))
        return node

    def _through(self, function: str, node: Any) -> Any:
        return expression(f"_rt_.{function}(V)", node, V=self._raw(node)) if _is_path(node) else self.visit(node)

    def visit(self, node: Any) -> Any:
        """Returns a node with its reads reported."""
        if hasattr(node, "blocks_"):  # its own blocks are rewritten separately
            node.args, node.decorator_list = self.visit(node.args), [self.visit(it) for it in node.decorator_list]
        if isinstance(node, (ast.pattern, ast.arg)) or hasattr(node, "blocks_"):
            return node
        if not _is_path(node):
            return super().visit(node)
        return self._through("touch", node) if isinstance(node.ctx, ast.Load) else self._raw(node)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> Any:
        """Leaves the annotation of a field as it is."""
        node.target, node.value = self.visit(node.target), node.value and self.visit(node.value)
        return node

    def visit_Assign(self, node: ast.Assign) -> Any:
        """Copies a path to a variable without touching it, since reading that variable does."""
        is_copy = all(isinstance(each, ast.Name) for each in node.targets)
        node.value = self._raw(node.value) if is_copy else self.visit(node.value)
        node.targets = [self.visit(each) for each in node.targets]
        return node

    def visit_AugAssign(self, node: ast.AugAssign) -> Any:
        """Touches the old value, which an operator may change in place."""
        if not _is_path(node.target):
            return self.generic_visit(node)
        old = expression(ast.unparse(node.target), node)
        if isinstance(node.target, ast.Attribute):  # a property must run only once
            node.target.value = expression(
                f"_rt_.holder(V, {node.target.attr!r}, True)", node, V=self._raw(node.target.value)
            )
            node.value = self.visit(node.value)
            return node
        node.value = self.visit(node.value)
        return [ast.copy_location(ast.Expr(self.visit(old)), node), node]

    def visit_Subscript(self, node: ast.Subscript) -> Any:
        """Reports one item."""
        node.value, node.slice = self._through("view", node.value), self.visit(node.slice)
        return node

    def visit_Compare(self, node: ast.Compare) -> Any:
        """Reports nothing for `is`, and for `in` on a built-in container."""
        if len(node.ops) > 1 or not isinstance(node.ops[0], (ast.In, ast.NotIn, ast.Is, ast.IsNot)):
            return self.generic_visit(node)
        node.left = self._raw(node.left) if isinstance(node.ops[0], (ast.Is, ast.IsNot)) else self.visit(node.left)
        node.comparators = [self._through("inspected", node.comparators[0])]
        return node

    def visit_UnaryOp(self, node: ast.UnaryOp) -> Any:
        """Reports nothing for the truth of a built-in container."""
        node.operand = self._through("inspected" if isinstance(node.op, ast.Not) else "touch", node.operand)
        return node

    def visit_If(self, node: Any) -> Any:
        """Does the same for a condition."""
        test, node.test = node.test, ast.Constant(None)
        self.generic_visit(node)
        node.test = self._through("inspected", test)
        return node

    visit_While = visit_IfExp = visit_If

    def visit_Call(self, node: ast.Call) -> Any:
        """Leaves arguments to a callee that reports its own reads."""
        callee, function = static_value(node.func), node.func
        is_runtime = (
            getattr(getattr(function, "value", None), "id", "") == "_rt_" and vars(function)["attr"] in _RAW_ARGUMENTS
        )
        flags = callee.__code__.co_flags if inspect.isfunction(callee) else 0
        is_lowered = flags & inspect.CO_COROUTINE and not flags & inspect.CO_VARARGS
        if callee is len and len(node.args) == 1:
            node.args = [self._through("inspected", node.args[0])]
        elif is_lowered or is_runtime or isinstance(callee, (TaskDefinition, WorkflowDefinition)):
            node.args = [self._raw(each) for each in node.args]
        else:
            node.args = [self.visit(each) for each in node.args]
        node.keywords = [self.visit(each) for each in node.keywords]
        if isinstance(function, ast.Attribute) and _is_path(function):
            function.value = expression(f"_rt_.receiver(V, {function.attr!r})", node, V=self._raw(function.value))
        else:
            node.func = self.visit(function)
        return node
