"""Derives the keys of whatever a task starts from the key of that task (04/E-7002).

A *scope* is an attempt, or a part of it that a retry may skip: a checkpoint, a step of an agent, or the plain call of
another task. The key of a call is a digest of the key of its scope, its name, its arguments, and the number of equal
calls before it in that scope. So a retry gives the same call the same key.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import math
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import Context, ContextVar, copy_context
from itertools import count
from typing import Any
from weakref import WeakKeyDictionary

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse.logs import HasTask, current_task
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.call_arguments import given_text

CALL_KEY_PREFIX = "call"
"""What precedes a key that was derived from its call (`task_rescue.rs` in the server)."""

_REPLACED_FIELD = 1141
"""Field that the server adds to `ScheduledTask`: its key, and the tasks that a rescue has replaced by it."""
_RUN_OF_KEY_FIELD = 1240
"""Field that the server adds to `ScheduledTask`, with what precedes its key in the unique form."""


def replaced_tasks(task: ScheduledTask) -> list[tuple[str, int]]:
    """Returns the guid and the number of checkpoints of each task that a rescue has replaced by this one (04/E-1610).

    The first guid is the key of the task. If that was derived from its call, no task has this guid.
    """
    replaced = (entry.rpartition(":") for entry in _added_text(task, _REPLACED_FIELD).split())
    return [(guid, int(checkpoints)) for guid, _, checkpoints in replaced]


def key_of(task: ScheduledTask) -> str:
    """Returns the idempotency key of a task."""
    return next((guid for guid, _ in replaced_tasks(task)), task.task_run_id.task_guid)


def key_prefix_of(task: ScheduledTask) -> str:
    """Returns what makes the key of a task unique among all runs."""
    return _added_text(task, _RUN_OF_KEY_FIELD) or run_path_of(task)


def run_path_of(task: ScheduledTask) -> str:
    """Returns the ids of the run of a task and of its ancestors, with slashes."""
    ids = [id := task.task_run_id.wf_run_id]
    while id.HasField("parent_wf_run_id"):
        ids.append(id := id.parent_wf_run_id)
    return "/".join(each.id for each in reversed(ids))


def _added_text(task: ScheduledTask, number: int) -> str:
    fields: Any = UnknownFieldSet(task)
    return next((field.data.decode() for field in fields if field.field_number == number), "")


class KeyScope:
    """Gives keys to the calls in a scope. `key` returns the key of the scope itself."""

    def __init__(self, key: Callable[[], str]) -> None:
        self.key = key
        self._counters = defaultdict[str, Iterator[int]](count)

    def next_key(self, name: str, arguments: Iterable[object]) -> str:
        """Counts a call, and returns its key."""
        call = _digest(
            name.encode(errors="replace"), *(given_text(each).encode(errors="replace") for each in arguments)
        )
        return _digest(self.key().encode(errors="replace"), call.encode(), b"%d" % next(self._counters[call]))


_inner_scope = ContextVar[tuple[HasTask | None, KeyScope] | None]("littlehorse_key_scope", default=None)
"""The innermost scope that is not a whole attempt, with the attempt in which it was opened."""

_attempt_scopes = WeakKeyDictionary[HasTask, KeyScope]()
"""The scopes of whole attempts. They are created on demand, because most tasks start nothing."""

_submitter = ContextVar[Context | None]("littlehorse_submitter", default=None)
"""In the thread of a pool, the context of the task that has submitted the running function."""

_starters = WeakKeyDictionary[threading.Thread, Context]()
"""The contexts in which tasks have started threads of their own."""

_is_in_pool = ContextVar("littlehorse_is_in_pool", default=False)
"""Whether a pool is being asked for a thread, which it will also lend to other code."""


@functools.cache
def follow_threads() -> None:
    """Gives the scope of a task to its threads and to what it submits to a pool. Python passes on no context."""
    submit: Callable[..., Future[Any]] = ThreadPoolExecutor.submit
    start = threading.Thread.start

    @functools.wraps(submit)
    def submit_in_scope(pool: ThreadPoolExecutor, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        token = _is_in_pool.set(True)
        try:
            return submit(pool, with_current_scope(function), *args, **kwargs)
        finally:
            _is_in_pool.reset(token)

    @functools.wraps(start)
    def start_in_scope(thread: threading.Thread) -> None:
        if not _is_in_pool.get() and (context := _context_of_task()) is not None:
            _starters[thread] = context
        start(thread)

    ThreadPoolExecutor.submit = submit_in_scope  # type: ignore[method-assign, assignment]
    threading.Thread.start = start_in_scope  # type: ignore[method-assign, assignment]


def _context_of_task() -> Context | None:
    """Returns the context of the task for which the running code works, if any."""
    if current_task.get() is not None or _inner_scope.get() is not None:
        return copy_context()
    return _submitter.get() or _context_of_starter()


def _context_of_starter() -> Context | None:
    """Returns the context that has started this thread, until its attempt ends: the thread may then serve others."""
    starter = _starters.get(threading.current_thread())
    attempt = None if starter is None else starter.get(current_task)
    is_running = isinstance(attempt, RunningAttempt) and (attempt.ended == math.inf or attempt.is_in_thread)
    return starter if is_running else None


def with_current_scope[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Returns a function that has the scope of the running code in any thread."""
    return function if (context := _context_of_task()) is None else functools.partial(_call_for, context, function)


def _call_for(submitter: Context, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    token = _submitter.set(submitter)
    try:
        return function(*args, **kwargs)
    finally:
        _submitter.reset(token)


def current_scope() -> KeyScope | None:
    """Returns the scope of the running code; None outside of tasks."""
    attempt = current_task.get()
    if (inner := _inner_scope.get()) is not None and inner[0] is attempt:
        return inner[1]
    if attempt is None:
        submitter = _submitter.get() or _context_of_starter()
        return None if submitter is None else submitter.copy().run(current_scope)
    task = attempt.task
    return _attempt_scopes.setdefault(attempt, KeyScope(lambda: f"{key_prefix_of(task)}/{key_of(task)}"))


def calling_attempt() -> HasTask | None:
    """Returns the attempt of the running code, or the one that has submitted it to a pool or started its thread."""
    if (attempt := current_task.get()) is not None:
        return attempt
    submitter = _submitter.get() or _context_of_starter()
    return None if submitter is None else submitter.copy().run(calling_attempt)


def key_of_call(name: str, arguments: Iterable[object]) -> str | None:
    """Counts a call that a task makes, such as a start or an event, and returns its key. None outside of tasks."""
    return None if (scope := current_scope()) is None else scope.next_key(name, arguments)


@contextlib.contextmanager
def in_scope(key: Callable[[], str]) -> Iterator[None]:
    """Makes a block a scope with this key."""
    token = _inner_scope.set((current_task.get(), KeyScope(key)))
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            _inner_scope.reset(token)


def scope_of_call(name: str, arguments: Iterable[object]) -> contextlib.AbstractContextManager[None]:
    """Returns the scope for the plain call of a task or a workflow. Outside of tasks, it has none."""
    key = key_of_call(name, arguments)
    return contextlib.nullcontext() if key is None else in_scope(lambda: key)


def _digest(*parts: bytes) -> str:
    return hashlib.sha256(b"".join(len(part).to_bytes(8) + part for part in parts)).hexdigest()[:32]
