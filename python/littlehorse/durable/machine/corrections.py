"""Provides the functions that frozen code calls after `format/corrections.py` has patched it.

A worker patches the code whenever it loads a bundle, so no stored bundle or row names these functions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import CoroutineType
from typing import Any

from littlehorse.durable.machine.catchers import QUESTION as QUESTION
from littlehorse.durable.machine.frames import Coroutine
from littlehorse.durable.machine.futures import Future
from littlehorse.durable.machine.operations import Call
from littlehorse.durable.machine.scope import Fault
from littlehorse.text.forgotten_awaits import explanation


def _count_references(value: object) -> int:
    return sys.getrefcount(value)


_REFERENCES_OF_ARGUMENT = _count_references(object())


def next_item(method: Callable[[], Any]) -> Any:
    """Calls an `__anext__` method, and returns its awaitable.

    A method without `async` may raise StopAsyncIteration before anything is awaited. That exception is returned inside
    a future, so that it is raised at the `await`, where the lowered `async for` expects it.
    """
    try:
        return method()
    except StopAsyncIteration as end:
        ended = Future()
        ended.set_exception(end)
        return ended


def unawaited(result: Any) -> Any:
    """Checks a call that the code does not await, and returns its result.

    If the result is a coroutine or an operation that has not begun, and nothing else refers to it, the `await` was
    forgotten, and the work would silently never happen. The function then raises a Fault with the line of the call.
    """
    if isinstance(result, Call) and result.args is not None:
        name = getattr(result.target, "__name__", result.kind)
    elif (type(result) is Coroutine and result.pc == 0) or type(result) is CoroutineType:
        name = result.__name__
    else:
        return result
    if sys.getrefcount(result) > _REFERENCES_OF_ARGUMENT:  # the function has also kept it for later
        return result
    if type(result) is CoroutineType:
        result.close()  # or else Python would warn of it too
    caller = sys._getframe(1)
    raise Fault(f"{caller.f_code.co_filename}:{caller.f_lineno}: {explanation(name)}")
