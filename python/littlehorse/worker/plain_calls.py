"""Fails an attempt whose function has called a task or a workflow, and has never awaited that call (03/E-8020).

    pool.map(send_mail, users)      # makes one coroutine for each user, and sends nothing

No source shows such a mistake, and an exception in the pool's thread would reach no code. So the attempt keeps the
calls that are made on its behalf, and is checked when its function has returned.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.call_keys import calling_attempt

type PlainCall = Coroutine[Any, Any, Any]

_calls_of_process: list[PlainCall] | None = None
"""The calls of the function that this process executes, if it belongs to a pool. It executes one at a time."""


def is_recording() -> bool:
    """Returns whether the running code belongs to an attempt."""
    return _calls_of_process is not None or isinstance(calling_attempt(), RunningAttempt)


def recorded[C: PlainCall](call: C, name: str) -> C:
    """Adds the call of the task or workflow `name` to the attempt of the running code, if any. Returns the call."""
    calls = _calls_of_process
    if calls is None and isinstance(attempt := calling_attempt(), RunningAttempt):
        calls = attempt.plain_calls
    if calls is not None:
        call.__name__ = name  # type: ignore[attr-defined]
        calls.append(call)
        # This keeps the list of a loop short. Another thread may have removed the same call.
        while calls and not _is_unstarted(first := calls[0]):
            with contextlib.suppress(ValueError):
                calls.remove(first)
    return call


def _is_unstarted(call: PlainCall) -> bool:
    return inspect.getcoroutinestate(call) == inspect.CORO_CREATED


async def require_awaited(calls: list[PlainCall]) -> None:
    """Raises RuntimeError if one of the calls of an attempt has not begun, and no event loop is about to begin it."""
    if any(map(_is_unstarted, calls)):
        await asyncio.sleep(0)  # `run_coroutine_threadsafe` has only scheduled the creation of its task
        _refuse_unstarted(calls)


def _refuse_unstarted(calls: list[PlainCall]) -> None:
    unstarted = [call for call in calls if _is_unstarted(call)]
    owners = gc.get_referrers(*unstarted) if unstarted else ()
    scheduled = {id(owner.get_coro()) for owner in owners if isinstance(owner, asyncio.Task)}
    if lost := [call for call in unstarted if id(call) not in scheduled]:
        name = lost[0].__name__  # type: ignore[attr-defined]
        for call in lost:
            call.close()  # Python would warn about each
        raise RuntimeError(
            f"The task has called {name}, but has never awaited that call, so it has done nothing. Await it, or give "
            f"it up with close(). Without `async def`, use asyncio.run({name}(...))"
        )


def call_in_process[R](function: Callable[[], R]) -> R:
    """Calls the function of a task in a process of a pool. Raises RuntimeError if it has left a call unawaited."""
    global _calls_of_process
    calls = _calls_of_process = []
    try:
        result = function()
    finally:
        _calls_of_process = None
    _refuse_unstarted([call for call in calls if call is not result])
    return result
