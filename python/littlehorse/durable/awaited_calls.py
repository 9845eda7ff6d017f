"""Raises an error at the line that calls a task directly without awaiting it, as in another task (03/E-2252).

For a forgotten `await send_mail(user)`, Python only prints a warning, and the mail is never sent. So the call of a task
finds the caller's current instruction in its source, and checks whether anything there can await the result.
"""

from __future__ import annotations

import ast
import functools
import inspect
import linecache
import threading
from collections import ChainMap
from collections.abc import Mapping
from itertools import islice
from types import CodeType, FrameType
from typing import Any

from littlehorse._text.forgotten_awaits import explanation, unawaited_calls
from littlehorse.worker.plain_calls import is_recording

_Position = tuple[int | None, int | None]
"""The line and the column at which a call ends. The start is not used, as it varies between versions of Python."""


@functools.lru_cache(maxsize=64)
def _unawaited_in(source: str) -> dict[_Position, ast.expr]:
    """Returns the callees of the calls that nothing awaits, by the ends of these calls."""
    try:
        calls = unawaited_calls(ast.parse(source))
    except SyntaxError, ValueError, RecursionError:  # the file has changed, or it is no Python
        return {}
    return {(call.end_lineno, call.end_col_offset): call.func for call in calls}


@functools.lru_cache(maxsize=4096)
def _unawaited_callee(code: CodeType, file: str, instruction: int) -> ast.expr | None:
    """Returns the callee of an instruction if that is a call which nothing awaits."""
    # There is one position for every two bytes of code.
    _, line, _, column = next(islice(code.co_positions(), instruction // 2, None))
    if "await " in linecache.getline(file, line or 0):  # the usual case, for which the file need not be parsed
        return None
    return _unawaited_in("".join(linecache.getlines(file))).get((line, column))


def _value_of(node: ast.expr, variables: Mapping[str, Any]) -> Any:
    """Returns what an expression like `tasks.send_mail` refers to, without executing code; None if that is unknown."""
    match node:
        case ast.Name():
            return variables.get(node.id)
        case ast.Constant():
            return node.value
        case ast.Call(func=ast.Attribute(attr="with_options", value=definition)):
            return _value_of(definition, variables)
        case ast.Attribute():
            return inspect.getattr_static(_value_of(node.value, variables), node.attr, None)
        case ast.Subscript():
            container = _value_of(node.value, variables)
            key = _value_of(node.slice, variables)
            return container.get(key) if type(container) is dict and isinstance(key, (str, int)) else None
    return None


def require_await(definition: Any, caller: FrameType) -> None:
    """Raises RuntimeError if a frame is calling a task or a workflow, and cannot await the result."""
    code = caller.f_code
    callee = _unawaited_callee(code, code.co_filename, caller.f_lasti)
    if callee is None:
        return
    if code is threading.Thread.run.__code__ and is_recording():  # an exception would not fail the attempt
        return
    # The instruction may call the task only indirectly, as in `extend(map(task, items))`. So its callee is checked.
    called = _value_of(callee, ChainMap(dict(caller.f_locals), caller.f_globals))
    # `isinstance` would need an import of `definitions.py`, which imports this module.
    is_task_or_workflow = type(called).__module__ == type(definition).__module__
    if is_task_or_workflow:
        advice = f"Without `async def`, use asyncio.run({definition.__name__}(...))"
        text = explanation(definition.__name__)
        raise RuntimeError(f"{code.co_filename}:{caller.f_lineno}: {text}. {advice}")
