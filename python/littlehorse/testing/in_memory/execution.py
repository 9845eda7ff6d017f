"""Executes an attempt with the worker's own code, but in the thread of the test, where a debugger can follow it."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import sys
from bdb import Bdb, BdbQuit
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial, wraps
from types import SimpleNamespace
from typing import Any, TypeVar, cast

from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask
from littlehorse._connection.debugger import is_debugged
from littlehorse.durable.declarations import call_in_world
from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.memory.calls import OpenCall, task_inputs_of
from littlehorse.durable.mocks.replacements import with_function
from littlehorse.model import (
    Checkpoint,
    CheckpointId,
    PutCheckpointRequest,
    PutCheckpointResponse,
    ReportTaskRun,
    TaskDef,
    VariableValue,
    VarNameAndVal,
)
from littlehorse.testing.in_memory.masks import note_masked_fields
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.traits import is_coroutine_function
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.execution import run_task
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import known_task, put_task_def_request, remember_task

T = TypeVar("T")

_KNOWN_INPUTS_MAX = 256
"""Number of the calls whose inputs are kept, since most scenarios make the same calls."""


@dataclass
class Execution:
    """The inputs and the outcome of one attempt.

    `function` is called in place of the task's function. The executor sets the fields from `args` on.
    """

    function: Callable[..., Any]
    checkpoints: list[Checkpoint] = field(default_factory=list)
    resources: object = None
    timeout_seconds: int | None = None
    direct_calls: Callable[..., Awaitable[object]] | None = None
    checkpoints_of_run: dict[str, list[Checkpoint]] = field(default_factory=dict)
    args: tuple[object, ...] = ()
    kwargs: dict[str, object] = field(default_factory=dict)
    has_returned: bool = False
    result: object = None
    error: BaseException | None = None

    @property
    def ends_test(self) -> bool:
        """Whether the attempt's error is meant for the test runner, like that of an `assert` in a fake."""
        if self.error is None or isinstance(self.error, asyncio.CancelledError):
            return False
        return isinstance(self.error, (AssertionError, BdbQuit)) or not isinstance(self.error, Exception)


class _MemoryContext(WorkerContext):
    """A WorkerContext that keeps its checkpoints in a list instead of on a server."""

    def __init__(self, original: WorkerContext, execution: Execution) -> None:
        vars(self).update(vars(original))
        self.resources = execution.resources
        self._stored = execution.checkpoints
        self._next_number = len(self._stored)
        self._scheduled_task.total_observed_checkpoints = len(self._stored)
        self._checkpoints_of_run = execution.checkpoints_of_run

    async def _in_worker_loop(self, call: Coroutine[Any, Any, T]) -> T:
        return await call

    async def _read_checkpoint(self, id: CheckpointId) -> Checkpoint:
        return self._checkpoints_of_run[id.task_run.task_guid][id.checkpoint_number]

    async def _call_server(self, call: Callable[[Any, float], Awaitable[T]]) -> T:
        return await call(SimpleNamespace(PutCheckpoint=self._put_checkpoint), 0)

    async def _put_checkpoint(self, request: PutCheckpointRequest, timeout: float) -> PutCheckpointResponse:
        """Serves the journal of an agent."""
        created = Checkpoint(id=CheckpointId(checkpoint_number=len(self._stored)))
        await self._store(request, None)
        return PutCheckpointResponse(flow_control_continue_type="CONTINUE_TASK", created_checkpoint=created)

    async def _store(self, request: PutCheckpointRequest, number: int | None) -> bool:
        self._stored.append(Checkpoint(value=request.value, logs=request.logs))
        return True


class Executor:
    """Executes attempts one at a time. It has an event loop, so it must be closed."""

    def __init__(self) -> None:
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        self._tasks: dict[AnyTask, LHTask] = {}
        self._inputs: dict[tuple[AnyTask, bytes], list[VarNameAndVal]] = {}
        self._current: Execution
        self._blocking_call: Callable[[], None] | None = None

    def close(self) -> None:
        """Cancels what the tasks have left running."""
        _outside_of_loops(self._runner.close)

    def task_def(self, task: AnyTask) -> TaskDef:
        """Returns what a deployment would register for a task."""
        return self._worker_task(task).task_def

    def inputs_of(self, task: AnyTask, call: OpenCall) -> list[VarNameAndVal]:
        """Returns the inputs of a call as a worker gets them. The caller must not change them."""
        key = task, call.step.arguments
        if key not in self._inputs:
            if len(self._inputs) == _KNOWN_INPUTS_MAX:
                self._inputs.clear()
            self._inputs[key] = task_inputs_of(call.node, self.task_def(task))
            for given in self._inputs[key]:
                note_masked_fields(given.value, task, given.var_name)
        return self._inputs[key]

    def execute(
        self, task: AnyTask, call: OpenCall, delivered: DeliveredTask, execution: Execution
    ) -> VariableValue | ReportTaskRun:
        """Executes an attempt of a call, and completes `execution`. Returns the result, or the report of a failure."""
        worker_task = self._worker_task(task)
        delivered.task_def_id.name = task.name
        delivered.variables.extend(self.inputs_of(task, call))
        attempt = RunningAttempt(delivered)
        self._current = execution
        _outside_of_loops(partial(self._run, run_task(worker_task, attempt, cast(Any, None))))
        if attempt.output is not None:
            return VariableValue.FromString(attempt.output)
        assert attempt.report is not None
        return attempt.report

    def _worker_task(self, task: AnyTask) -> LHTask:
        """Returns the worker's object for a task, which has the task's types but calls `_current.function`."""
        if task in self._tasks:
            return self._tasks[task]

        @wraps(task.function, updated=())
        async def call(*args: object, **kwargs: object) -> object:
            return await self._call(self._current, args, kwargs)

        implementation = with_function(task, call).implementation
        known = known_task(task.name)
        request = put_task_def_request(implementation, task.name)
        task_def = TaskDef(id={"name": task.name}, input_vars=request.input_vars, return_type=request.return_type)
        self._tasks[task] = LHTask(implementation, task_def)
        remember_task(task.name, known)  # the workers of other tests must not find this function
        return self._tasks[task]

    async def _call(self, execution: Execution, args: tuple[object, ...], kwargs: dict[str, object]) -> object:
        def adapted(argument: object) -> object:
            return _MemoryContext(argument, execution) if type(argument) is WorkerContext else argument

        execution.args = tuple(map(adapted, args))
        execution.kwargs = {name: adapted(argument) for name, argument in kwargs.items()}
        call = partial(execution.function, *execution.args, **execution.kwargs)
        call_in_world.set(execution.direct_calls)
        try:
            result = call() if is_coroutine_function(execution.function) else await self._call_blocking(call)
            if inspect.isawaitable(result):
                async with asyncio.timeout(None if _is_debugging() else execution.timeout_seconds):
                    result = await result
            execution.result = result
        except BaseException as error:
            execution.error = error
            raise
        execution.has_returned = True
        return execution.result

    def _call_blocking(self, function: Callable[[], object]) -> Awaitable[object]:
        """Has a function without `async` called outside the event loop, and returns a future for its result.

        Such a function may use Django's ORM or run an event loop of its own, and both fail inside a running loop. So
        this method stops the loop, and `_run` calls the function in the same thread before it resumes the loop.
        """
        loop = self._runner.get_loop()
        future = loop.create_future()

        def call() -> None:
            try:
                future.set_result(function())
            except StopIteration:  # which a future refuses
                future.set_exception(RuntimeError("the task function raised StopIteration"))
            except BaseException as error:  # the worker's code reports it
                future.set_exception(error)

        self._blocking_call = partial(contextvars.copy_context().run, call)
        loop.stop()
        return future

    def _run(self, attempt: Coroutine[object, None, None]) -> None:
        loop = self._runner.get_loop()

        async def run_and_stop() -> None:
            try:
                await attempt
            finally:
                loop.stop()

        work = loop.create_task(run_and_stop())
        while not work.done():
            loop.run_forever()
            if self._blocking_call is not None:
                self._blocking_call()
                self._blocking_call = None
        work.result()


def _is_debugging() -> bool:
    return is_debugged() or isinstance(getattr(sys.gettrace(), "__self__", None), Bdb)


def _outside_of_loops(function: Callable[[], None]) -> None:
    """Calls a function that runs an event loop. In an `async` test, that needs another thread."""
    if asyncio._get_running_loop() is None:
        function()
        return
    with ThreadPoolExecutor(1) as thread:
        thread.submit(contextvars.copy_context().run, function).result()
