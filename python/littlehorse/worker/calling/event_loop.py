"""Keeps the event loop of a worker running, whatever the libraries of its tasks do."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine
from typing import Any

from littlehorse.worker.attempt import current_attempt


def require_real_threads() -> None:
    """Raises RuntimeError if threads are greenlets: the one in which gRPC waits would block the loop (09/E-1605)."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if gevent and gevent.is_module_patched("threading"):
        library = "gevent"
    elif eventlet and eventlet.is_monkey_patched("thread"):
        library = "Eventlet"
    else:
        return
    raise RuntimeError(
        f"{library} has replaced the threads of this process, so a worker would hang in it. Apply the monkey patches "
        "only in your web server, and not in a module that your tasks import"
    )


class _SubtaskFactory:
    """Creates asyncio tasks like the factory `previous`, but those of an attempt cannot raise SystemExit."""

    def __init__(self, previous: Callable[..., asyncio.Future[Any]] | None) -> None:
        self._previous = previous

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> Any:
        is_of_attempt = current_attempt.get() is not None and asyncio.iscoroutine(coroutine)
        guarded = _without_exit(coroutine) if is_of_attempt else coroutine
        if self._previous is None:
            task: asyncio.Future[Any] = asyncio.Task(guarded, loop=loop, **options)
        else:
            task = self._previous(loop, guarded, **options)
        if is_of_attempt:
            task.add_done_callback(lambda _: coroutine.close())  # a task may be cancelled before its first step
        return task


async def _without_exit(coroutine: Coroutine[Any, Any, Any]) -> Any:
    try:
        return await coroutine
    except SystemExit as error:
        raise RuntimeError(f"a subtask raised {error!r}") from error


def contain_exits(loop: asyncio.AbstractEventLoop) -> None:
    """Converts SystemExit to RuntimeError in the asyncio tasks that attempts create, or it would end the loop."""
    if not isinstance(previous := loop.get_task_factory(), _SubtaskFactory):
        loop.set_task_factory(_SubtaskFactory(previous))
