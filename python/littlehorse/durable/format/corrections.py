"""Fixes the trees of frozen code when a worker loads them.

Fixing the compiler's output instead would change the digests of unchanged workflows, and would not reach the versions
that are already stored. These are the fixes:

* A call that nothing can await fails if it returns a coroutine or the call of a task. Any other call that is not
  awaited at once has such a result recorded, and so has an `await` whose result is ignored.
* `async for` ends normally if `__anext__` raises StopAsyncIteration before it returns an awaitable.
* `is` fails for a member of an enum that the version does not know, as its other operations do.
* Each exception handler can tell the machine which classes it catches.
* Neither `except` nor `with` can catch the error for reading the variable of a skipped step.

The fixed code uses `machine/corrections.py`, which it sees as `_fix_`. These corrections are unrelated to an operator's
corrections of variables.
"""

from __future__ import annotations

import ast
import builtins
import copy
import logging
from collections import deque
from collections.abc import Iterator

from littlehorse._text.forgotten_awaits import unawaited_calls
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.handlers import blocks_of, catchers_of, except_handlers
from littlehorse.durable.format.host import RUNTIME

CORRECTIONS = "_fix_"

_PLAIN_METHODS = frozenset(name for cls in (str, bytes, list, dict, set, deque, logging.Logger) for name in dir(cls))
"""Methods whose results are not recorded, because they create no calls unless a class of the user has them too."""

_TAKING_METHODS = frozenset(("pop", "popleft", "popitem", "setdefault"))
"""Methods whose results are never checked: `pending.pop()` may drop a call on purpose."""

_LOGGING_METHODS = frozenset(("debug", "info", "warning", "error", "exception", "critical"))


def correct(tree: ast.AST, is_library: bool, is_workflow: bool = False) -> ast.AST:
    """Returns a tree with all corrections. `is_workflow` says that the tree is the function that a run calls."""
    checks = {} if is_library else _checks_of_calls(tree, is_workflow)
    always_checked = _always_checked(tree) if checks else set()
    corrected: ast.AST = _Corrector(checks, always_checked, is_library).visit(tree)
    return corrected


def _checks_of_calls(tree: ast.AST, is_workflow: bool) -> dict[ast.Call, str]:
    """Returns the calls that are not awaited at once, each with the function that checks its result (03/E-2251).

    The deployment cannot tell whether such a call lacks an `await`: even a plain function may return a task's call.
    """
    variables = {*_variables(tree), getattr(tree, "name", "")}
    skipped = {*_awaited_calls(tree), *_annotations(tree)}
    data = {*_data(tree), *(_results(tree) if is_workflow else ())}
    forgotten = set(unawaited_calls(tree, _is_wrapper, data))
    calls = (node for node in ast.walk(tree) if isinstance(node, ast.Call) and node not in skipped)
    returned = set(_returned_values(tree))
    return {call: "kept_items" for call in ast.walk(tree) if isinstance(call, ast.Call) and _lists_map(call)} | {
        call: "unawaited" if call in forgotten else "returned" if call in returned else "kept"
        for call in calls
        if _may_be_async(call.func, variables, _TAKING_METHODS if call in forgotten else _PLAIN_METHODS)
    }


def _lists_map(call: ast.Call) -> bool:
    """Returns whether a call is `list(map(...))` or the like, which may make calls that have no call site."""
    match _unwrapped(call.func), [_unwrapped(argument) for argument in call.args]:
        case ast.Name("list" | "tuple" | "set"), [ast.Call(function)]:
            return getattr(_unwrapped(function), "id", "") == "map"
    return False


def _variables(tree: ast.AST) -> Iterator[str]:
    """Yields the names that are bound inside a tree."""
    for node in ast.walk(tree):
        match node:
            case ast.arg(name) | ast.Name(name, ast.Store()) | ast.FunctionDef(name) if node is not tree:
                yield name


def _always_checked(tree: ast.AST) -> set[ast.Call]:
    """Returns the forgotten calls that 0.4.0 has checked too: those of variables and of most methods (03/E-6450)."""
    variables = set(_variables(tree))

    def is_tracking(call: ast.Call) -> bool:
        return _is_wrapper(call) and getattr(call.func, "attr", "") in RUNTIME["tracking"]

    def is_chosen_by_run(callee: ast.expr) -> bool:
        match callee:
            case ast.Name(name):
                return name in variables
            case ast.Call() if is_tracking(callee):
                return is_chosen_by_run(callee.args[0])
            case ast.Attribute(attr=name):
                return name not in _PLAIN_METHODS
            case ast.Subscript(value=ast.Name(id="_live_")):
                return False
        return True

    return {call for call in unawaited_calls(tree, is_tracking) if is_chosen_by_run(call.func)}


def _is_wrapper(call: ast.Call) -> bool:
    """Returns whether a call only reports that its first argument is used, or gives it the number of its call site."""
    match call.func:
        case ast.Attribute(value=ast.Name(id="_rt_"), attr=name):
            return name in ("placed", "showing", "handing") or name in RUNTIME["tracking"]
    return False


def _unwrapped(node: ast.expr) -> ast.expr:
    while isinstance(node, ast.Call) and _is_wrapper(node):
        node = node.args[0]
    return node


def _awaited_calls(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields the operands of the awaits, which lowering has turned into actions."""
    for node in ast.walk(tree):
        match node:
            case ast.Return(ast.Tuple([ast.Constant("await"), operand, _])):
                yield _unwrapped(operand)


def _returned_values(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields the expressions with which lowered functions return."""
    for node in ast.walk(tree):
        match node:
            case ast.Return(ast.Tuple([ast.Constant("return") | ast.Call(), result])):
                yield _unwrapped(result)


def _annotations(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields the parts of the annotations, whose text the code may read."""
    for node in ast.walk(tree):
        if (annotation := getattr(node, "annotation", None) or getattr(node, "returns", None)) is not None:
            yield from ast.walk(annotation)


def _data(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields the expressions that are only serialized or logged: the arguments of tasks, child runs and loggers."""
    pending: list[ast.expr] = []
    for node in ast.walk(tree):
        match node:
            case ast.Call(ast.Attribute(ast.Name("_rt_"), "placed"), [ast.Call() as call, _]):
                pending += _arguments(call)
            case ast.Call(ast.Attribute(attr=name)) if name in _LOGGING_METHODS:
                pending += _arguments(node)
    for part in pending:
        yield part
        match _unwrapped(part):
            case ast.Dict(values=items) | ast.List(items) | ast.Tuple(items):
                pending += items
            case ast.Call(ast.Name(name)) as call if name == "dict" or name.rpartition("__")[2][:1].isupper():
                pending += _arguments(call)


def _arguments(call: ast.Call) -> list[ast.expr]:
    return [*call.args, *(keyword.value for keyword in call.keywords)]


def _results(workflow: ast.AST) -> Iterator[ast.AST]:
    """Yields the parts of the expressions with which the workflow function returns. Nothing can await them."""
    steps = [node for node in ast.iter_child_nodes(workflow) if getattr(node, "name", "") == STEP_NAME]
    pending: list[ast.AST] = [statement for step in steps for statement in ast.iter_child_nodes(step)]
    for node in pending:
        match node:
            case ast.Return(ast.Tuple([ast.Constant("return") | ast.Call(), result])):
                yield from ast.walk(result)
            case ast.If() | ast.match_case() | ast.Match():
                pending += ast.iter_child_nodes(node)


def _may_be_async(callee: ast.expr, variables: set[str], plain_methods: frozenset[str]) -> bool:
    """Returns whether a callee may return a call that does nothing until it is awaited.

    `_rt_` and `_f_` are the machine and the frame in lowered code.
    """
    match _unwrapped(callee):
        case ast.Name(name):
            return name in variables or not hasattr(builtins, name)
        case ast.Attribute(value=ast.Name(id="_rt_" | "_f_")):
            return False
        case ast.Attribute(attr=name):
            return name not in plain_methods and name != "__anext__"  # `async for` awaits it
    return True


class _Corrector(ast.NodeTransformer):
    def __init__(self, checks: dict[ast.Call, str], always_checked: set[ast.Call], is_library: bool) -> None:
        self._checks = checks
        self._always_checked = always_checked
        self._is_library = is_library

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.AST:
        if node.name == STEP_NAME and not self._is_library:
            _add_answers(node)
        return self.generic_visit(node)

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        match node.value:
            case ast.Name("_v_") if not self._is_library:  # what remains of the statement `await helper()`
                node.value = _call("discarded", node.value)
                return node
            case ast.Call(callee) if self._is_library and getattr(_unwrapped(callee), "id", "") == "callback":
                node.value = _call("kept", node.value)  # as in an `ExitStack`, which ignores what a callback returns
                return node
        return self.generic_visit(node)

    def visit_ExceptHandler(self, node: ast.ExceptHandler) -> ast.AST:
        self.generic_visit(node)
        if not self._is_library:
            node.body.insert(0, _parsed(f"{CORRECTIONS}.check_caught()", node))
        return node

    def visit_With(self, node: ast.With) -> ast.AST:
        self.generic_visit(node)
        if not self._is_library:
            node.items.append(ast.withitem(_parsed(f"{CORRECTIONS}.CHECKED_BODY", node).value))
        return node

    def visit_Compare(self, node: ast.Compare) -> ast.AST:
        self.generic_visit(node)
        match node:
            case ast.Compare(left, [ast.Is() | ast.IsNot() as operator], [right]) if not self._is_library:
                if _may_be_member(left) and _may_be_member(right):
                    test = _call("is_same", left)
                    test.args.append(right)
                    negated = ast.copy_location(ast.UnaryOp(ast.Not(), test), node)
                    return test if isinstance(operator, ast.Is) else negated
        return node

    def visit_Call(self, node: ast.Call) -> ast.AST:
        self.generic_visit(node)
        match node:
            case ast.Call(args=[ast.Call(func=ast.Attribute(attr="__anext__")) as step, _, _]):
                if ast.unparse(node.func).endswith("Awaiting"):
                    node.args[0] = _call("next_item", step.func)
        if node not in self._checks:
            return node
        check = _call(self._checks[node], node)
        if self._checks[node] == "unawaited" and node in self._always_checked:
            check.args.append(ast.copy_location(ast.Constant(True), node))
        return check


def _may_be_member(operand: ast.expr) -> bool:
    match operand:
        case ast.Constant():
            return False
        case ast.Attribute(value=ast.Name(id=name)):
            return name not in (RUNTIME, CORRECTIONS)
    return True


def _call(function: str, argument: ast.expr) -> ast.Call:
    module = ast.copy_location(ast.Name(CORRECTIONS, ast.Load()), argument)
    callee = ast.copy_location(ast.Attribute(module, function, ast.Load()), argument)
    return ast.copy_location(ast.Call(callee, [argument], []), argument)


def _parsed(expression: str, at: ast.AST) -> ast.Expr:
    statement = ast.Expr(ast.parse(expression, mode="eval").body)
    for node in ast.walk(statement):
        ast.copy_location(node, at)
    return statement


def _add_answers(step: ast.FunctionDef) -> None:
    """Makes each handler of a step return the classes that it catches, when it gets `QUESTION` as its input.

    `machine/catchers.py` asks in order to decide whether a `try` could handle a cancellation (03/E-2901).
    """
    blocks = blocks_of(step.body)
    for handler in list(except_handlers(blocks)):
        catchers = copy.deepcopy(catchers_of(blocks, handler))
        is_asked = ast.parse(f"_v_ is {CORRECTIONS}.QUESTION", mode="eval").body
        answer = ast.If(is_asked, [ast.Return(None if catchers is None else ast.Tuple(catchers, ast.Load()))], [])
        for node in ast.walk(answer):
            ast.copy_location(node, blocks[handler][0])
        blocks[handler].insert(0, answer)
