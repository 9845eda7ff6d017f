"""Lowers calls that are awaited later or in another thread. As in Python, their arguments are evaluated at once."""

from __future__ import annotations

import ast
import asyncio
import inspect
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from littlehorse.durable import primitives
from littlehorse.durable.compiler.lower import hooks, variables
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import Frame, Variable
from littlehorse.durable.compiler.lower.value import UNKNOWN, Value, known
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition

_TAKE_CALLS = (asyncio.gather, asyncio.wait_for, primitives.each)
_DEFINITIONS = (TaskDefinition, WorkflowDefinition)

Builder = Callable[[Iterator[Value]], ast.expr]
"""Returns a part of a call with the next of the stored values in place of what was evaluated."""


class DeferredCall(NamedTuple):
    """A call that has not begun. `run` lowers its `await`, given `values` or copies of them."""

    title: str
    values: list[Value]
    run: Callable[[Sequence[Value]], Value]
    is_definition: bool
    """Whether it calls a task or a workflow."""


def named_arguments(code: Lowering, node: ast.Call, *names: str, required: int) -> dict[str, ast.expr]:
    """Returns the argument of each parameter that has one, in the order of the parameters."""
    given: dict[str | None, ast.expr] = dict(zip(names, node.args, strict=False))
    given |= {each.arg: each.value for each in node.keywords}
    is_complete = len(given) == len(node.args) + len(node.keywords) and given.keys() >= set(names[:required])
    if not is_complete or not given.keys() <= set(names) or any(isinstance(it, ast.Starred) for it in node.args):
        raise code.refusal(f"the function takes {', '.join(names) or 'no arguments'} here: write each one", node)
    return {name: given[name] for name in names if name in given}


def callee_of(code: Lowering, node: ast.expr) -> object:
    """Returns the function of a call, if it is the same in every run; else UNKNOWN."""
    return code.static(node.func) if isinstance(node, ast.Call) else UNKNOWN


def is_async(callee: object) -> bool:
    """Returns whether calls of a function can be awaited."""
    is_definition = isinstance(callee, _DEFINITIONS)
    return is_definition or inspect.iscoroutinefunction(callee) or hooks.awaited.find(callee) is not None


def defer(code: Lowering, node: ast.expr, is_awaited_next: bool = False, holder: Frame | None = None) -> DeferredCall:
    """Evaluates the arguments of a call.

    With `is_awaited_next`, the call runs once and before any other code, so those of a `gather` are left to it.
    `holder` is the frame in which the call is waited for, if the current one may end before.
    """
    if isinstance(stored := code.static(node), DeferredCall):
        return stored
    if not isinstance(node, ast.Call):
        raise code.refusal("a run cannot store a coroutine: write the call here", node)
    values: list[Value] = []
    frame, is_nested = code.frame, callee_of(code, node) in (asyncio.gather, primitives.each)
    build = (lambda _: node) if is_nested and is_awaited_next else _call(code, node, values, holder or frame)

    def run(given: Sequence[Value]) -> Value:
        with code.inside(frame):
            return code.value(ast.copy_location(ast.Await(build(iter(given))), node))

    title = getattr(node.func, "attr", getattr(node.func, "id", "call"))
    return DeferredCall(title.strip("_"), values, run, isinstance(callee_of(code, node), _DEFINITIONS))


def _call(code: Lowering, node: ast.Call, values: list[Value], holder: Frame) -> Builder:
    callee = code.static(node.func)
    method = node.func.attr if isinstance(node.func, ast.Attribute) and callee is UNKNOWN else None
    function = _part(code, node.func.value if method else node.func, values, holder)  # type: ignore[attr-defined]

    def argument(part: ast.expr, is_first: bool) -> Builder:
        if isinstance(part, ast.Lambda) or (callee is primitives.receive and part in node.args[1:]):
            return lambda _: part
        if any(callee is each for each in _TAKE_CALLS):
            if isinstance(part, ast.Starred) or (callee is primitives.each and is_first):
                raise code.refusal("a fan-out cannot be an argument here: move it into an `async def`", part)
            if isinstance(part, ast.Call) and part in node.args and (is_first or callee is asyncio.gather):
                return _call(code, part, values, holder)
        if isinstance(part, ast.Starred):
            items = _part(code, part.value, values, holder)
            return lambda given: ast.copy_location(ast.Starred(items(given), ast.Load()), part)
        return _part(code, part, values, holder)

    positional = [argument(each, at == 0) for at, each in enumerate(node.args)]
    named = [(each.arg, argument(each.value, False)) for each in node.keywords]

    def build(given: Iterator[Value]) -> ast.expr:
        called = function(given)
        called = ast.copy_location(ast.Attribute(called, method, ast.Load()), node.func) if method else called
        arguments = [each(given) for each in positional]
        keywords = [ast.keyword(name, each(given)) for name, each in named]
        return ast.copy_location(ast.Call(called, arguments, keywords), node)

    return build


def _part(code: Lowering, node: ast.expr, values: list[Value], holder: Frame) -> Builder:
    """Evaluates an argument. Only what can differ later is stored, so branches share the object of a fixed name."""
    found = code.frame.find(node.id) if isinstance(node, ast.Name) else None
    value = code.value(node)
    variables.require_lasting(code, value.type, holder)
    if isinstance(found, Variable) and found.is_fixed and holder.is_inside(found.frame):
        return lambda _: known(variables.read(code, found, node), node)
    if value.static is not UNKNOWN:
        return lambda _: known(value, node)
    values.append(code.copy(value, "argument"))
    return lambda given: known(next(given), node)
