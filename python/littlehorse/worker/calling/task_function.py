"""Calls the function of a task where it belongs: in the event loop, in a thread or in a process."""

from __future__ import annotations

import asyncio
import contextvars
import decimal
import inspect
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator, Mapping, Sequence
from concurrent.futures import Executor
from functools import partial
from inspect import Parameter
from typing import Any

from littlehorse._values.passing.saved_rows import current_rows
from littlehorse._values.registry.hooks import with_lazy_parts_loaded
from littlehorse.worker.attempt import AttemptCancelled, RunningAttempt, current_attempt
from littlehorse.worker.calling.function_queue import call_in_thread
from littlehorse.worker.calling.hooks import Hook, await_with_hooks, call_with_hooks, task_info
from littlehorse.worker.calling.processes import ProcessPool
from littlehorse.worker.calling.retry_advice import call_as, current_function, current_options
from littlehorse.worker.calling.traits import is_coroutine_function
from littlehorse.worker.plain_calls import call_in_process


class TaskFunction:
    """A function with its hooks. `processes` is the pool in which it runs, if any.

    The arguments of `call` are a list with a value for each of the `parameters`. If `parameters` is None, the list is
    `[args, kwargs]` instead.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        parameters: list[Parameter] | None,
        hooks: Sequence[Hook] = (),
        processes: ProcessPool | None = None,
    ) -> None:
        self.is_coroutine_function = is_coroutine_function(function)
        names = [parameter.name for parameter in parameters or () if parameter.kind is Parameter.KEYWORD_ONLY]
        self._function = partial(_call_with_keywords, function, names) if names else function
        if parameters is None:
            self._function = partial(_call_as_written, function)
        self._declared = function
        self._processes = processes
        # Under a decorator without `async`, only the wrapper of a coroutine function runs in a thread.
        wraps_coroutine = processes is None and is_coroutine_function(inspect.unwrap(function))
        self._loop_hooks = hooks if self.is_coroutine_function or wraps_coroutine else ()
        self._plain_hooks = () if self._loop_hooks else hooks
        self.call = self._call_in_hooks if self._loop_hooks else self._call
        """Calls the function, unless its attempt is cancelled before: that raises AttemptCancelled."""

    def _call_in_hooks(
        self, arguments: list[Any], threads: Callable[[], Executor] | None, attempt: RunningAttempt
    ) -> Coroutine[Any, Any, Any]:
        current_attempt.set(attempt)
        current_function.set(self._declared)
        call = partial(self._call, arguments, threads, attempt)
        return await_with_hooks(self._loop_hooks, task_info(attempt.task, attempt.arguments), call)

    async def _call(self, arguments: list[Any], threads: Callable[[], Executor] | None, attempt: RunningAttempt) -> Any:
        current_attempt.set(attempt)
        current_function.set(self._declared)
        work, shared_context = attempt.work, decimal.getcontext()
        decimal.setcontext(shared_context.copy())  # all copies of the context variables have the same object
        try:
            if self.is_coroutine_function:
                if (is_overdue := attempt.is_overdue()) or attempt.cancellation is not None:
                    if is_overdue:
                        await attempt.confirm()
                    attempt.begin()
                attempt.has_begun = True
                return await _within_lease(self._function(*arguments), attempt)
            attempt.work = None  # cancelling the wait would leave the function running
            loop, variables = asyncio.get_running_loop(), contextvars.copy_context()
            call = partial(_call_plain, self._function, arguments)
            if self._plain_hooks:
                call = partial(call_with_hooks, self._plain_hooks, task_info(attempt.task, attempt.arguments), call)
            call = partial(variables.run, self._call_in_thread, call, attempt, loop)
            result = await (call_in_thread(call, attempt) if threads is None else loop.run_in_executor(threads(), call))
            if not inspect.isawaitable(result):
                return result
            if inspect.iscoroutine(result) and attempt.must_stop():
                result.close()
                raise AttemptCancelled
            attempt.work = work
            return await _within_lease(result, attempt)
        finally:
            attempt.work = None  # a function that has ended must not be handed back because its hooks were interrupted
            decimal.setcontext(shared_context)

    def _call_in_thread(self, call: Callable[[], Any], attempt: RunningAttempt, loop: asyncio.AbstractEventLoop) -> Any:
        if self._processes is not None:
            execute = partial(self._processes.call, attempt=attempt, loop=loop)
            call = partial(call_as, self._declared, current_options.get(), partial(call_in_process, call))
            return execute(call) if (rows := current_rows.get()) is None else rows.call_in_process(execute, call)
        attempt.begin()
        attempt.is_in_thread = True
        try:
            return call()
        finally:
            attempt.is_in_thread = False


@types.coroutine
def _within_lease(awaitable: Awaitable[Any], attempt: RunningAttempt) -> Generator[Any, None, Any]:
    """Awaits a function, but resumes it only while its lease lasts.

    After the event loop was blocked or the process was paused, a timer would cancel the function too late.
    """
    steps = awaitable.__await__() if hasattr(awaitable, "__await__") else iter(awaitable)  # type: ignore[call-overload]
    thrown: BaseException | None = None
    while True:
        try:
            awaited = next(steps) if thrown is None else steps.throw(thrown)
        except StopIteration as stop:
            return stop.value
        except GeneratorExit as error:  # its callers would take it for the end of the event loop
            raise RuntimeError("the task function raised GeneratorExit") from error
        except BaseException:
            # Both variables may refer to the exception, which refers to this frame. That cycle would keep the
            # function's locals alive until the next garbage collection.
            awaited = thrown = None
            raise
        thrown = None
        try:
            yield awaited
            if attempt.cancellation is None and attempt.is_overdue():
                yield from attempt.confirm().__await__()
        except GeneratorExit:
            steps.close()
            raise
        except BaseException as error:  # the function gets it at its `await`
            thrown = error


def _call_plain(function: Callable[..., Any], arguments: list[Any]) -> Any:
    """Calls a plain function. Converts StopIteration to RuntimeError, as coroutines do.

    A Future rejects a StopIteration, so awaiting it would never end. A GeneratorExit would close those that await it.
    """
    try:
        return with_lazy_parts_loaded(function(*arguments))
    except (StopIteration, GeneratorExit) as error:
        raise RuntimeError(f"the task function raised {type(error).__name__}") from error


def _call_as_written(function: Callable[..., Any], args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
    return function(*args, **kwargs)


def _call_with_keywords(function: Callable[..., Any], names: list[str], *arguments: Any) -> Any:
    """Calls a function whose last parameters are keyword-only and have these names."""
    return function(*arguments[: -len(names)], **dict(zip(names, arguments[-len(names) :], strict=True)))
