"""Fixes the trees of frozen code when a worker loads them.

Fixing the compiler's output instead would change the digests of unchanged workflows, and would not reach the versions
that are already stored. There are three fixes:

* A call that nothing can await fails if it returns a coroutine or the call of a task.
* `async for` ends normally if `__anext__` raises StopAsyncIteration before it returns an awaitable.
* Each exception handler can tell the machine which classes it catches.

The fixed code uses `machine/corrections.py`, which it sees as `_fix_`.
"""

from __future__ import annotations

import ast
import copy
import logging
from collections import deque

from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import blocks_of, catchers_of, except_handlers
from littlehorse.durable.format.host import RUNTIME
from littlehorse.text.forgotten_awaits import unawaited_calls
from littlehorse.text.python_syntax import parse_expression

CORRECTIONS = "_fix_"

_PLAIN_METHODS = frozenset(name for cls in (str, bytes, list, dict, set, deque, logging.Logger) for name in dir(cls))
"""Methods whose results are not checked. They create no calls, and `pending.pop()` may drop a call on purpose."""


def correct(tree: ast.AST, is_library: bool) -> ast.AST:
    """Returns a tree with all corrections."""
    forgotten = set() if is_library else _checked_calls(tree)
    corrected: ast.AST = _Corrector(forgotten, is_library).visit(tree)
    return corrected


def _checked_calls(tree: ast.AST) -> set[ast.Call]:
    """Returns the calls that nothing awaits, and whose callee only a run knows (03/E-2251).

    The deployment could not tell whether such a call lacks an `await`, so the run checks its result.
    """
    variables = {node.arg for node in ast.walk(tree) if isinstance(node, ast.arg)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            variables.add(node.id)
        elif isinstance(node, ast.FunctionDef) and node is not tree:
            variables.add(node.name)
    return {call for call in unawaited_calls(tree, _is_tracking) if _is_chosen_by_run(call.func, variables)}


def _is_tracking(call: ast.Call) -> bool:
    """Returns whether a call only reports that its argument is used."""
    match call.func:
        case ast.Attribute(value=ast.Name(id="_rt_"), attr=name):
            return name in RUNTIME["tracking"]
    return False


def _is_chosen_by_run(callee: ast.expr, variables: set[str]) -> bool:
    match callee:
        case ast.Name():
            return callee.id in variables
        case ast.Call() if _is_tracking(callee):
            return _is_chosen_by_run(callee.args[0], variables)
        case ast.Attribute(value=ast.Name(id="_rt_" | "_f_")):
            return False
        case ast.Attribute():
            return callee.attr not in _PLAIN_METHODS
        case ast.Subscript(value=ast.Name(id="_live_")):
            return False
    return True


class _Corrector(ast.NodeTransformer):
    def __init__(self, forgotten: set[ast.Call], is_library: bool) -> None:
        self._forgotten = forgotten
        self._is_library = is_library

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.AST:
        if node.name == STEP_NAME and not self._is_library:
            _add_answers(node)
        return self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> ast.AST:
        self.generic_visit(node)
        match node:
            case ast.Call(args=[ast.Call(func=ast.Attribute(attr="__anext__")) as step, _, _]):
                if ast.unparse(node.func).endswith("Awaiting"):
                    node.args[0] = _call("next_item", step.func)
        return _call("unawaited", node) if node in self._forgotten else node


def _call(function: str, argument: ast.expr) -> ast.Call:
    module = ast.copy_location(ast.Name(CORRECTIONS, ast.Load()), argument)
    callee = ast.copy_location(ast.Attribute(module, function, ast.Load()), argument)
    return ast.copy_location(ast.Call(callee, [argument], []), argument)


def _add_answers(step: ast.FunctionDef) -> None:
    """Makes each handler of a step return the classes that it catches, when it gets `QUESTION` as its input.

    `machine/catchers.py` asks in order to decide whether a `try` could handle a cancellation (03/E-2901).
    """
    blocks = blocks_of(step.body)
    for handler in list(except_handlers(blocks)):
        catchers = copy.deepcopy(catchers_of(blocks, handler))
        is_asked = parse_expression(f"_v_ is {CORRECTIONS}.QUESTION")
        answer = ast.If(is_asked, [ast.Return(None if catchers is None else ast.Tuple(catchers, ast.Load()))], [])
        for node in ast.walk(answer):
            ast.copy_location(node, blocks[handler][0])
        blocks[handler].insert(0, answer)
