"""Replaces `receive`, `ask`, `each` and the like in frozen code. The originals serve plain Python calls."""

from __future__ import annotations

import logging
from asyncio import CancelledError, current_task, get_running_loop, sleep
from collections import abc
from typing import Any

from littlehorse.durable.direct import CANCELLED_HANDLER, RunIdentity
from littlehorse.durable.library.timeouts import TaskGroup
from littlehorse.durable.machine.runtime import Call, Operation, Task, due_time, placed, scope
from littlehorse.exceptions import SerdeException


def _call(kind: str, target: Any, arguments: tuple[Any, ...], place: Any) -> Any:
    return placed(Call(kind, target, arguments), place)


async def receive(name: str, annotation: Any = None, /, *, key: str | None = None, _place_: Any = None) -> Any:
    annotation = scope.host.storable_annotation(annotation)
    unread = scope.loop.take_unread(name, key)  # a list with an event that a cancelled `receive` has left, or empty
    content = unread[0] if unread else await _call("receive", name, (key,), _place_)
    return None if annotation is None else scope.host.read_content(content, annotation, f"The event {name}")


async def _handle(handler: Any, name: str, annotations: tuple[Any, ...], content: Any) -> None:
    try:
        result = handler(*[scope.host.read_content(content, each, f"The event {name}") for each in annotations])
        if isinstance(result, abc.Awaitable):
            await result
    except Exception:
        logging.getLogger("littlehorse.workflow").exception("The handler of the event %s failed", name)
        raise  # nothing awaits this branch, but the server shows the exception on its thread
    except CancelledError:
        if (main := scope.loop.main) is not None and main.done() and not main.cancelled():
            logging.getLogger("littlehorse.workflow").warning(CANCELLED_HANDLER, name, scope.host.run_id)
        raise
    finally:
        scope.loop.count_handlers(-1)


async def _answer(handler: Any, name: str, annotations: tuple[Any, ...], request: Any) -> None:
    if not isinstance(request, dict) or not isinstance(request.get("id"), str) or not request["id"]:
        logging.getLogger("littlehorse.workflow").error("The event %s has no id: send it with request()", name)
        scope.loop.count_handlers(-1)
        return
    outcome: tuple[Any, ...] = ()  # stays empty if the handler is cancelled
    try:
        what = f"The request {name.removeprefix('request-')}"
        result = handler(*[scope.host.read_content(request.get("content"), each, what) for each in annotations])
        outcome = ("result", await result if isinstance(result, abc.Awaitable) else result)
    except Exception as error:
        outcome = ("failure", error)
    except CancelledError:
        pass  # the reply says that there is no result
    finally:
        scope.loop.count_handlers(-1)
    await _call("reply", name, (request["id"], *outcome), None)


def on(name: str, /, *, _place_: Any = None) -> Any:
    return _listener(name, _handle, _place_)


def on_request(name: str, /, *, _place_: Any = None) -> Any:
    return _listener(f"request-{name}", _answer, _place_)


def _listener(name: str, serve: Any, place: Any) -> Any:
    def register(handler: Any) -> Any:
        annotations = scope.host.parameter_annotations(handler)[:1]

        def take(content: Any) -> None:
            scope.loop.count_handlers(1)
            Task(serve(handler, name, annotations, content))

        for earlier in scope.loop.listeners(name):  # a new handler replaces the earlier handlers of this event
            earlier.cancel()
        while unread := scope.loop.take_unread(name, None):
            take(unread[0])
        Operation(_call("handle", name, (take,), place))
        return handler

    return register


async def finish_handlers() -> None:
    if scope.task is not scope.loop.main:
        raise RuntimeError("Only the workflow function itself can wait for its handlers")
    for listener in scope.loop.listeners():
        listener.cancel()
    await until(lambda: not scope.loop.busy_handlers)


async def until(condition: Any, /) -> None:
    while not condition():
        await scope.loop.wait_until(condition)


def reminder_delays(remind: Any, remind_after: Any) -> list[float]:
    """Returns the seconds after which to remind, in ascending order. Raises ValueError."""
    if remind is None and remind_after is None:
        return []
    if not callable(remind) or remind_after is None:
        raise ValueError("A reminder needs remind_after, and a function as remind: remind=lambda: send_mail(...)")
    delays = list(remind_after) if isinstance(remind_after, abc.Iterable) else [remind_after]
    if not all(isinstance(each, (int, float)) and 0 < each < float("inf") for each in delays):
        raise ValueError("remind_after is a positive number of seconds, or a list of them")
    return sorted(delays)


async def _remind(remind: Any, times: list[float]) -> None:
    """Calls a function at times of the loop's clock. Direct calls execute this, too, with asyncio itself."""
    for due in times:
        await sleep(due - get_running_loop().time())
        try:
            if isinstance(result := remind(), abc.Awaitable):
                await result
        except Exception:  # the user can answer without it
            logging.getLogger("littlehorse.workflow").exception("A reminder of a user task failed")
        if (task := current_task()) and task.cancelling():  # the `except` above may have swallowed a cancellation
            return


def _unstable_parts(form: Any, prefill: Any) -> tuple[Any, ...]:
    """Returns the further argument of `read_content`, if a prefill needs it. A worker of 0.5.0 lacks both."""
    parts = scope.host.unstable_parts(form, prefill) if hasattr(scope.host, "unstable_parts") else None
    return () if parts is None else (parts,)


async def ask(
    form: Any,
    /,
    *,
    user: str | None = None,
    group: str | None = None,
    notes: str | None = None,
    reassign_after: int | None = None,
    reassign_to: str | None = None,
    prefill: Any = None,
    remind: Any = None,
    remind_after: Any = None,
    _place_: Any = None,
) -> Any:
    if user is None and group is None:
        raise ValueError("ask() needs a user or a group")
    delays = reminder_delays(remind, remind_after)
    reminding = Task(_remind(remind, [due_time(each) for each in delays])) if delays else None
    shown = notes
    unstable = _unstable_parts(form, prefill)
    try:
        while True:  # asks again until the answer is valid, with the refused answer filled in
            prefill = await _call("ask", form, (user, group, shown, reassign_after, reassign_to, prefill), _place_)
            try:
                return scope.host.read_content(prefill, form, "The previous answer", *unstable)
            except Exception as error:  # only the form's own code knows all of its rules, and it may raise anything
                reason = error if isinstance(error, SerdeException) else f"The previous answer was refused: {error!r}"
                shown = f"{notes}\n\n{reason}" if notes else str(reason)
    finally:
        if reminding is not None:
            reminding.cancel()


async def emit(name: str, content: object = None, /, *, _place_: Any = None) -> None:
    await _call("emit", name, (content,), _place_)


async def send_event(
    name: str,
    content: object = None,
    /,
    *,
    run_id: Any = None,
    run_key: Any = None,
    key: Any = None,
    _place_: Any = None,
) -> None:
    await _call("send", name, (content, run_id, run_key, key), _place_)


def current_run() -> Any:
    return RunIdentity(scope.host.run_id)


async def each(calls: Any, /, *, at_once: int) -> list[Any]:
    listed = list(calls)
    if at_once < 1:
        raise ValueError("at_once must be at least 1")
    results: dict[int, Any] = {}
    failures: list[Exception] = []
    started = 0
    # The tasks that are in a call, and the failures that `activation/repairs.py` delays. It finds `_pool_` by name.
    _pool_: tuple[dict[Any, None], list[Operation]] = {}, []

    async def work() -> None:
        nonlocal started
        busy, postponed = _pool_
        while not failures and started < len(listed):
            if not all(operation.done() for operation in postponed):
                await until(lambda: failures or all(operation.done() for operation in postponed))
                continue
            index, started, busy[scope.task] = started, started + 1, None
            try:
                results[index] = await listed[index]
            except Exception as error:
                failures.append(error)
                # A cancelled `each` raises no failure, so that of a cleanup stays behind as unread (03/E-8005).
                if scope.task and scope.task.cancelling():
                    scope.loop.create_future().set_exception(error)
            finally:
                del busy[scope.task]

    async with TaskGroup() as group:
        for _ in range(min(at_once, len(listed))):
            group.create_task(work())
    if failures:
        raise failures[0]
    return [results[index] for index in range(len(results))]


async def wait_for_handlers() -> None:
    if scope.task is not scope.loop.main:
        raise RuntimeError("Only the workflow function itself can wait for its handlers")
    if scope.loop.listeners():  # the server delivers the events that it has stored before it ends a timer
        await _call("sleep", None, (due_time(0),), None)
    await until(lambda: not scope.loop.busy_handlers)
