"""Lowers all functions of a definition, and assembles their blocks to Python again."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable
from typing import Any

from littlehorse.durable.compiler.lowering.comprehensions import Comprehensions
from littlehorse.durable.compiler.lowering.liveness import find_live_variables
from littlehorse.durable.compiler.lowering.statements import Statements
from littlehorse.durable.compiler.lowering.tracked import Tracking
from littlehorse.durable.compiler.syntax.names import (
    declared_names,
    is_lowered,
    own_nodes,
    parameter_names,
    static_value,
)
from littlehorse.durable.compiler.syntax.templates import expression, statements
from littlehorse.durable.compiler.syntax.trees import Transformer
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition

_LINEAR_BLOCKS_MAX = 4


class Lowering(Transformer):
    """Gives each coroutine function and generator function its blocks, as `blocks_` and as its body."""

    def __init__(self, refuse: Callable[[str, Any], None], main: ast.AST | None, tracks_all: bool = False) -> None:
        """With `tracks_all`, plain functions report what they use too. Those inside lowered ones always do."""
        self.functions: list[Statements] = []
        self._refuse, self._main, self._tracks_all = refuse, main, tracks_all

    def visit_FunctionDef(self, node: Any) -> Any:
        """Lowers a function, and those in it."""
        needs_blocks, tracks_all, self._tracks_all = is_lowered(node), self._tracks_all, False
        nodes = list(own_nodes(*node.body))
        for call in nodes if needs_blocks else ():
            if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "super" and not call.args:
                call.args = [expression(name, call) for name in ("__class__", *parameter_names(node.args)[:1])]
        for statement in nodes if isinstance(node, ast.AsyncFunctionDef) else ():
            if isinstance(statement, ast.Expr) and _returns_coroutine(statement.value):
                self._refuse("this call does nothing unless it is awaited: put `await` before it", statement)
        hoisting = Comprehensions()
        body = [hoisting.visit(statement) for statement in node.body]
        node.body = hoisting.functions + body
        self.generic_visit(node)
        self._tracks_all = tracks_all
        if not needs_blocks:
            vars(node).update({"kind_": ""} if tracks_all else {})
            return node
        yields = any(isinstance(each, (ast.Yield, ast.YieldFrom)) for each in nodes)
        function = Statements(node, self._refuse, node is self._main)
        vars(node)["outer_"] = sorted(declared_names(node, ast.Nonlocal))
        vars(node)["kind_"] = (
            "Generator" if isinstance(node, ast.FunctionDef) else "AsyncGenerator" if yields else "Coroutine"
        )
        function.add(node.body)
        function.at = node.body[-1]
        function.emit("return 'return', None")
        find_live_variables(function)
        # The function around it still needs the names that it reads.
        node.body = [statement for block in function.blocks for statement in block]
        vars(node)["blocks_"] = function
        self.functions.append(function)
        return node

    visit_AsyncFunctionDef = visit_FunctionDef


def _returns_coroutine(call: ast.expr) -> bool:
    callee = static_value(getattr(call, "func", None))
    return isinstance(callee, (TaskDefinition, WorkflowDefinition)) or inspect.iscoroutinefunction(callee)


class Assembly(Transformer):
    """Replaces each function that has blocks by one that returns a frame."""

    def visit_FunctionDef(self, node: Any) -> Any:
        """Assembles a function, and those in it."""
        if not hasattr(node, "blocks_"):
            return self.generic_visit(Tracking().visit(node) if hasattr(node, "kind_") else node)
        function: Statements = node.blocks_
        blocks = [[self.visit(it) for it in _reported(block, function)] for block in function.blocks]
        names = sorted({*function.locals, *function.temporaries} - {it.name for it in getattr(node, "type_params", ())})
        cells = statements(f"nonlocal {', '.join((*names, *node.outer_))}", node) if names or node.outer_ else []
        declared = "".join(f"{name}: ...\n" for name in names if name not in parameter_names(node.args))
        body = statements(
            f"{declared}def _step_(_f_, _v_): STEP\nreturn _rt_.{node.kind_}(_step_)",
            node,
            STEP=cells + _dispatch(blocks, 0, node),
        )
        vars(body[-2])["step_of_"] = function
        fields: dict[str, Any] = {name: getattr(node, name, None) for name in node._fields} | {"body": body}
        assembled = ast.FunctionDef(**fields)
        vars(assembled)["kind_"] = node.kind_
        return ast.copy_location(assembled, node)

    visit_AsyncFunctionDef = visit_FunctionDef


def _reported(block: list[ast.stmt], function: Statements) -> list[ast.stmt]:
    """Returns the statements of a block with their tracking, and with the hook for corrected variables."""
    result: list[ast.stmt] = []
    for statement in block:
        names = (it for it in own_nodes(statement) if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Store))
        assigned = sorted({it.id for it in names if function.is_main} & set(function.locals))
        result += Tracking().visit_all([statement])
        for name in assigned:
            result += statements(f"_f_.pin({name!r})", statement)
    return result


def _dispatch(blocks: list[list[ast.stmt]], first: int, at: ast.AST) -> list[ast.stmt]:
    """Returns statements that find the current block by bisection."""
    if len(blocks) <= _LINEAR_BLOCKS_MAX:
        tests = (
            statements(f"if _f_.pc == {number}: BODY", at, BODY=block)
            for number, block in enumerate(blocks, first)
            if block
        )
        return [test for each in tests for test in each] or statements("pass", at)
    half = len(blocks) // 2
    lower, upper = _dispatch(blocks[:half], first, at), _dispatch(blocks[half:], first + half, at)
    return statements(f"if _f_.pc < {first + half}: A\nelse: B", at, A=lower, B=upper)
