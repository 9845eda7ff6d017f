"""Provides what `format/corrections.py` has frozen code call. Nothing that is stored names these functions."""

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
    """Calls an `__anext__`. If that is no coroutine function, it may end the loop before anything is awaited."""
    try:
        return method()
    except StopAsyncIteration as end:
        ended = Future()
        ended.set_exception(end)
        return ended


def unawaited(result: Any) -> Any:
    """Returns the result of a call that nothing can await. Raises Fault if it would have to be."""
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
