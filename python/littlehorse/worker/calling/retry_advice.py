"""Tells the server that an exception is not retried, or when it is (04/E-1630, E-1631)."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from littlehorse._connection.admin.retry_extensions_pb2 import RetryAdvice
from littlehorse.exceptions import RetryAfter
from littlehorse.logs import Log
from littlehorse.worker.calling.traits import traits_of

_log = Log("worker")

_DELAY_SECONDS_MAX = 10**9
"""The longest delay that the server accepts, about 30 years."""

current_function: ContextVar[Callable[..., Any] | None] = ContextVar("littlehorse_task_function", default=None)
"""The function of the running task. A predicate on its exceptions must run in the process that has raised them."""


def call_as(function: Callable[..., Any], call: Callable[[], Any]) -> Any:
    """Sets `current_function` in a process of the pool, and then makes the call."""
    current_function.set(function)
    return call()


def _delays(error: BaseException) -> list[float]:
    if isinstance(error, BaseExceptionGroup):
        return [seconds for member in error.exceptions for seconds in _delays(member)]
    return [error.seconds] if isinstance(error, RetryAfter) else []


def advice_for(error: BaseException) -> bytes:
    """Returns the serialized fields that the report of the running task gets for this exception."""
    if delays := _delays(error):
        delay_ms = math.ceil(min(max(delays), _DELAY_SECONDS_MAX) * 1000)
        return RetryAdvice(retry_after_ms=max(delay_ms, 1)).SerializeToString()
    is_final = traits_of(current_function.get()).is_final
    try:
        return RetryAdvice(is_final=is_final is not None and is_final(error)).SerializeToString()
    except Exception:  # the predicate is code of the function's author
        _log.exception("no_retry has failed, so the task is retried as for any other error")
        return b""
