"""Tells the server that an exception is not retried, or when it is (04/E-1630, E-1631)."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from littlehorse._connection.admin.retry_extensions_pb2 import AttemptOptions, RetryAdvice
from littlehorse._values.raised.writer import classes_of
from littlehorse.exceptions import RetryAfter
from littlehorse.logs import Log
from littlehorse.worker.calling.traits import traits_of

_log = Log("worker")

_DELAY_SECONDS_MAX = 10**9
"""The longest delay that the server accepts, about 30 years."""

current_function: ContextVar[Callable[..., Any] | None] = ContextVar("littlehorse_task_function", default=None)
"""The function of the running task. A predicate on its exceptions must run in the process that has raised them."""

current_options: ContextVar[bytes] = ContextVar("littlehorse_attempt_options", default=b"")
"""The serialized AttemptOptions of the running task."""


def call_as(function: Callable[..., Any], options: bytes, call: Callable[[], Any]) -> Any:
    """Sets `current_function` and `current_options` in a process of the pool, and then makes the call."""
    current_function.set(function)
    current_options.set(options)
    return call()


def has_final_class(is_named: Callable[[BaseException], bool], error: BaseException) -> bool:
    """Returns whether `no_retry` names a class of an exception, or of each member of a group."""
    if isinstance(error, BaseExceptionGroup) and not is_named(error):
        return all(has_final_class(is_named, member) for member in error.exceptions)
    return is_named(error)


def _is_final(error: BaseException) -> bool:
    of_call = AttemptOptions.FromString(current_options.get())
    if of_call.HasField("no_retry"):
        names = set(of_call.no_retry.names)
        return has_final_class(lambda each: not names.isdisjoint(classes_of(each)), error)
    is_final = traits_of(current_function.get()).is_final
    return is_final is not None and is_final(error)


def _delays(error: BaseException) -> list[float]:
    if isinstance(error, BaseExceptionGroup):
        return [seconds for member in error.exceptions for seconds in _delays(member)]
    return [error.seconds] if isinstance(error, RetryAfter) else []


def advice_for(error: BaseException) -> bytes:
    """Returns the serialized fields that the report of the running task gets for this exception."""
    if delays := _delays(error):
        delay_ms = math.ceil(min(max(delays), _DELAY_SECONDS_MAX) * 1000)
        return RetryAdvice(retry_after_ms=max(delay_ms, 1)).SerializeToString()
    try:
        return RetryAdvice(is_final=_is_final(error)).SerializeToString()
    except Exception:  # the predicate is code of the function's author
        _log.exception("no_retry has failed, so the task is retried as for any other error")
        return b""
