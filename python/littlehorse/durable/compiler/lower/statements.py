"""Lowers the statements that need no file of their own."""

from __future__ import annotations

import ast
from collections.abc import Sequence

from littlehorse.durable.compiler.lower import exceptions, hooks, places
from littlehorse.durable.compiler.lower.flow import Body, Cleanup
from littlehorse.durable.compiler.lower.jumps import innermost, throw, unwind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import test
from littlehorse.durable.compiler.lower.value import NONE_VALUE, Value


@hooks.statement(ast.Pass, ast.Nonlocal)
def _nothing(code: Lowering, node: ast.stmt) -> None:
    """Does nothing. Frames have already taken `nonlocal` into account."""


@hooks.statement(ast.Global)
def _global(code: Lowering, node: ast.Global) -> None:
    raise code.refusal("a run cannot change a global variable: use a local one, or change it in a task")


@hooks.statement(ast.Expr)
def _expression(code: Lowering, node: ast.Expr) -> None:
    code.unused = node.value
    value = code.value(node.value)
    if value.expr.may_fail:
        code.hold(value)


@hooks.statement(ast.Assign)
def _assign(code: Lowering, node: ast.Assign) -> None:
    first, source = node.targets[0], node.value
    if len(node.targets) == 1 and _bind(code, first, source):
        return
    if len(node.targets) == 1 and isinstance(first, ast.Tuple) and isinstance(source, ast.Tuple):
        has_star = any(isinstance(each, ast.Starred) for each in (*first.elts, *source.elts))
        if len(first.elts) == len(source.elts) and not has_star:
            for target, value in zip(first.elts, [code.hold(code.value(each)) for each in source.elts], strict=True):
                places.assign(code, target, value)
            return
    value = code.value(source)
    if len(node.targets) > 1:
        value = code.copy(value, "value")._replace(is_new=False)
    for target in node.targets:
        places.assign(code, target, value)


@hooks.statement(ast.AnnAssign)
def _annotated(code: Lowering, node: ast.AnnAssign) -> None:
    """Ignores the annotation, as Python does."""
    if node.value is not None and not _bind(code, node.target, node.value):
        places.assign(code, node.target, code.value(node.value))


def _bind(code: Lowering, target: ast.expr, source: ast.expr) -> bool:
    """Lets a name stand for an object that a run cannot store, such as a lock. Returns whether it is one."""
    if isinstance(target, ast.Name):
        for lower in hooks.assigned:
            if (value := lower(code, target.id, source)) is not None:
                code.frame.bindings[target.id] = value
                return True
    return False


@hooks.expression(ast.NamedExpr)
def _named(code: Lowering, node: ast.NamedExpr) -> Value:
    places.assign(code, node.target, code.value(node.value))
    return code.value(node.target)


@hooks.statement(ast.If)
def _if(code: Lowering, node: ast.If) -> None:
    otherwise = test(code, node.test)
    code.block(node.body)
    ended = code.switch(otherwise)
    code.block(node.orelse)
    code.join(ended)


@hooks.statement(ast.Assert)
def _assert(code: Lowering, node: ast.Assert) -> None:
    failed = test(code, node.test)
    holds = code.switch(failed)
    if code.path.edges:
        throw(code, exceptions.construct(code, AssertionError, code.values([node.msg] if node.msg else []), {}).expr)
    code.path = holds


@hooks.statement(ast.Return)
def _return(code: Lowering, node: ast.Return) -> None:
    value = NONE_VALUE if node.value is None else code.value(node.value)
    at = innermost(code, Body)
    if at < 0:
        raise code.refusal("`return` cannot leave this block: assign a variable, and return after the block")
    if innermost(code, Cleanup) > at or (at > 0 and value.expr.may_fail):
        value = code.hold(value, "result")
    unwind(code, at)
    body = code.blocks[at]
    assert isinstance(body, Body)
    body.returns.append((code.take(), value))
    body.lines.append(tuple(code.lines))


@hooks.statement(ast.With, ast.AsyncWith)
def _with(code: Lowering, node: ast.With | ast.AsyncWith) -> None:
    def lower_items(items: Sequence[ast.withitem]) -> None:
        if not items:
            code.block(node.body)
            return
        manager = items[0].context_expr
        if not isinstance(manager, ast.Call):
            manager = ast.copy_location(ast.Call(manager, [], []), manager)
        lower = hooks.entered.find(code.static(manager.func))
        if lower is None:
            raise code.refusal("a run cannot keep this context manager: use it in a task, or write try and finally")
        lower(code, manager, items[0].optional_vars, lambda: lower_items(items[1:]))

    lower_items(node.items)
