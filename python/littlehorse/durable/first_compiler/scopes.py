"""Knows what the names in one call of a workflow's function may stand for.

`reach.py` walks the source of a workflow to find the classes and functions that the first compiler has found there.
Like that compiler, it follows the names whose values are known without running the workflow.
"""

from __future__ import annotations

import ast
import builtins
import contextlib
from collections.abc import Mapping
from typing import Any


class Scope:
    """One call of a function. `constants` has the objects that each name may stand for."""

    def __init__(self, function: Any, constants: Mapping[str, list[Any]], varying: set[str]) -> None:
        code = function.__code__
        self.globals = vars(builtins) | function.__globals__
        for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # the variable has no value
                self.globals[name] = cell.cell_contents
        self.constants: dict[str, list[Any]] = {name: [] for name in (*code.co_varnames, *code.co_cellvars)}
        self.constants |= constants
        self.inner: dict[str, Any] = {}
        """The syntax trees of the inner functions, by their names."""
        self.varying = varying
        """The variables whose values only a run knows."""

    def objects(self, node: ast.AST | None) -> list[Any]:
        """Returns the objects that a literal, a name or a dotted name may stand for."""
        match node:
            case ast.Constant(value=value):
                return [value]
            case ast.Name(id=name):
                return self.constants.get(name, [self.globals[name]] if name in self.globals else [])
            case ast.Attribute(value=owner, attr=name):
                return [getattr(each, name) for each in self.objects(owner) if hasattr(each, name)]
        return []

    def annotations(self, node: ast.expr | None) -> list[Any]:
        """Returns the type that an expression such as `list[Item]` stands for, if it is known."""
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            node = ast.parse(node.value, mode="eval").body
        if node is None or any(isinstance(each, ast.Call) for each in ast.walk(node)):
            return []
        names = {each.id: self.objects(each) for each in ast.walk(node) if isinstance(each, ast.Name)}
        if not all(names.values()):
            return []
        return [eval(ast.unparse(node), {name: found[0] for name, found in names.items()})]

    def varies(self, node: ast.AST) -> bool:
        """Returns whether only a run knows the value of an expression."""
        return any(isinstance(it, ast.Await) or getattr(it, "id", None) in self.varying for it in ast.walk(node))

    def is_open(self, test: ast.expr) -> bool:
        """Returns whether only a run can decide a condition, so that the first compiler has kept both branches."""
        match test:
            case ast.BoolOp(values=parts):
                return all(map(self.is_open, parts))
            case ast.UnaryOp(operand=part):
                return self.is_open(part)
            case ast.Compare(ops=[ast.Is() | ast.IsNot()]) | ast.Call(func=ast.Name(id="isinstance")):
                return False
        return self.varies(test)
