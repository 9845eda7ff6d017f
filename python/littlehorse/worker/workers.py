"""Runs task workers inside an application: in its event loop, without signal handlers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Any, Protocol, Self

import grpc
import grpc.aio

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig
from littlehorse.definitions.spec_extensions import COMPUTING_TASK, step_queue
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import RegisterTaskWorkerResponse
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.worker.calling.heartbeat_timeout import checked_heartbeat_timeout, heartbeat_timeout_of
from littlehorse.worker.calling.hooks import Hook, check_hooks
from littlehorse.worker.calling.processes import ProcessPool, check_for_process
from littlehorse.worker.connection import describe
from littlehorse.worker.former_children import STAND_IN, FormerChildren
from littlehorse.worker.health import LHTaskWorkerHealth, TaskWorkerHealthReason
from littlehorse.worker.step_workers import TaskFunctions, built_in_steps_of
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import (
    implementation_of,
    put_task_def_request,
    request_with_defaults,
    require_name,
    task_methods,
)
from littlehorse.worker.task_registration import differences
from littlehorse.worker.task_worker import HEARTBEAT_CHANNEL, LHTaskWorker


class Definition(Protocol):
    """A task or a workflow of `littlehorse.durable`."""

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns the functions that workers execute for it, by the names of their TaskDefs."""


def functions_of(definitions: Iterable[Definition | object]) -> dict[str, Callable[..., Any]]:
    """Returns the functions of definitions. Of two with the same name, the later one applies. Raises TypeError."""
    functions = TaskFunctions()
    for definition in (it for each in definitions for it in task_methods(each) or [each]):
        if not hasattr(definition, "task_functions"):
            raise TypeError(f"{definition!r} has neither @task nor @workflow: add one, or give functions by name")
        functions |= definition.task_functions()
    return functions


def _heartbeat_timeouts(
    functions: Mapping[str, Callable[..., Any]],
    in_processes: Collection[str],
    given: float | Mapping[str, float] | None,
) -> dict[str, float]:
    """Returns the heartbeat timeout of each function. Raises TypeError or ValueError."""
    by_name, default = (given, None) if isinstance(given, Mapping) else ({}, given)
    if unknown := by_name.keys() - functions.keys():
        raise ValueError(f"heartbeat_timeout names {sorted(unknown)}, for which there is no function")
    default = None if default is None else checked_heartbeat_timeout(default)
    return {
        name: heartbeat_timeout_of(implementation_of(function), name in in_processes, default)
        for name, function in functions.items()
    } | {name: checked_heartbeat_timeout(seconds) for name, seconds in by_name.items()}


class _RetryingWorker(LHTaskWorker):
    """A worker that waits until its server is available, and optionally registers its TaskDef."""

    def __init__(
        self,
        function: Callable[..., Any],
        name: str,
        config: LHConfig,
        registers: bool,
        drain_seconds: float,
        concurrency: int | None,
        hooks: Sequence[Hook],
        processes: ProcessPool | None,
        heartbeat_timeout: float,
        workflow: str,
    ) -> None:
        require_name(name)
        if processes is not None:
            check_for_process(function, hooks)
            # The timeout of a task runs while it waits for a process, and no other worker can take it.
            concurrency = concurrency or min(config.num_worker_threads, processes.size)
        super().__init__(function, name, config)
        self._request = put_task_def_request(function, name)
        self._registers = registers
        self._seconds = drain_seconds
        self._concurrency = concurrency
        self._heartbeat_timeout = heartbeat_timeout
        self._hooks = hooks
        self._workflow = workflow
        self._log = self._log.of(name, workflow)
        self._processes = processes
        self._liveness.notify_worker_failure()  # until the first successful heartbeat

    def _create_task(self, task_def: TaskDef) -> LHTask:
        task = LHTask(self._callable, task_def, self._hooks, self._processes)
        task.workflow = self._workflow
        return task

    def _drain_seconds(self) -> float:
        return self._seconds

    async def _fetch_task_def(self) -> TaskDef | None:
        """Returns the TaskDef as `_await_task_def` does, with the optional parameters of the function if it may."""
        task_def = await self._await_task_def()
        if task_def is None or not self._registers:
            return task_def
        request = request_with_defaults(self._callable, self._task_def_name, task_def)
        if request is None:
            return task_def
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        try:
            return await client.PutTaskDef(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        except grpc.aio.AioRpcError as error:  # the function may match the TaskDef nevertheless
            if found := differences(task_def, request):
                self._log.warning("its TaskDef stays as it is. %s. %s", "; ".join(found), describe(error))
            return task_def

    async def _await_task_def(self) -> TaskDef | None:
        """Returns the TaskDef, after any number of retries; None after `stop()`.

        Raises AioRpcError if the server rejects the definition.
        """
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        delay, timeout = settings.RECONNECT_MIN_SECONDS, settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
        while self.is_running:
            try:
                return await client.GetTaskDef(TaskDefId(name=self._task_def_name), timeout=timeout)
            except grpc.aio.AioRpcError as error:
                is_missing = error.code() is grpc.StatusCode.NOT_FOUND
                problem = describe(error)
            if is_missing and self._registers:
                try:
                    return await client.PutTaskDef(self._request, timeout=timeout)
                except grpc.aio.AioRpcError as error:
                    if error.code() is grpc.StatusCode.INVALID_ARGUMENT:
                        raise  # no retry can succeed
                    problem = describe(error)
            if problem != self.problem:  # logged once for each reason, not for each attempt
                self.problem = problem
                self._log.warning("waiting for its server and its TaskDef: %s", problem)
            await self._sleep(delay)
            delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)
        return None


class _EarlierStepsWorker(_RetryingWorker):
    """Executes the built-in steps that only open runs of a workflow's earlier versions can have, if it has the right.

    It polls the queue of the workflow by name, so it gets nothing from a server that has one queue for all workflows.
    If its rights cover only certain names, it polls `python-step` like the workers of the present version.
    """

    async def _fetch_task_def(self) -> TaskDef | None:
        queue = TaskDefId(name=step_queue(self._workflow))
        while self.is_running:
            task_def = await self._read(TaskDefId(name=COMPUTING_TASK))
            if task_def in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED):
                return None
            if isinstance(task_def, TaskDef):
                if await self._read(queue) is not grpc.StatusCode.PERMISSION_DENIED:
                    task_def.id.CopyFrom(queue)
                return None if differences(task_def, self._request) else task_def  # the user's task may have this name
            await self._sleep(settings.RECONNECT_MAX_SECONDS)
        return None

    async def _read(self, id: TaskDefId) -> TaskDef | grpc.StatusCode:
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        try:
            return await client.GetTaskDef(id, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        except grpc.aio.AioRpcError as error:
            return error.code()

    def _connect(self, reply: RegisterTaskWorkerResponse, task: LHTask) -> None:
        if any(connection.is_denied for connection in self._connections.values()):
            self.stop()
        else:
            super()._connect(reply, task)


class _FormerChildWorker(_EarlierStepsWorker):
    """Executes the built-in steps of a child that this program no longer has."""

    def _registered_id(self) -> str:
        return super()._registered_id() + STAND_IN


class Workers:
    """Runs task functions during an `async with` block.

        async with Workers([checkout]) as workers:
            ...
        async with Workers({"charge-card": charge_card, "ship": ship}) as workers:
            ...

    The block starts immediately, even if the server is not available yet. At its end, the workers accept no more tasks
    and finish the running ones. Tasks that are not finished in time are cancelled and returned to the server. Another
    worker starts them again immediately, and they keep all their retries. A function in a thread that ignores
    `context.cancelled` is not returned: the block waits for it until its attempt times out.

    Parameters: `functions` lists decorated tasks and workflows, or maps names of TaskDefs to their functions. A
    workflow stands for all tasks that it and its children use; a later task replaces one with the same name. Coroutine
    functions run in the event loop, others in threads, and those listed in `in_processes` in separate processes.
    `config` defaults to that of the environment. With `registers`, TaskDefs are registered or extended. `drain_seconds`
    is the time for running tasks to finish; containers are usually killed 10 seconds after the request to stop.
    `concurrency` is the maximum number of concurrent tasks, for all functions or by name; other functions use
    LHW_NUM_WORKER_THREADS, which is 8 by default, and in processes at most the number of processors. In a cluster, it
    applies to each server that has tasks for this program. Each of `hooks` takes a TaskInfo and returns a context
    manager, which wraps the function in its thread or process; the first is the outermost. `heartbeat_timeout` is the
    number of seconds after which the attempts of a dead worker time out, or 0 for none. A single number replaces the
    default of 15 for functions that can be cancelled. By name, it replaces the option of `@task`, and may be given to a
    function in a thread that checks `context.cancelled`. Raises ValueError for a function that cannot be a task, and
    for a name that no TaskDef can have.
    """

    def __init__(
        self,
        functions: Iterable[Definition | object] | Mapping[str, Callable[..., Any]],
        config: LHConfig | None = None,
        *,
        registers: bool = True,
        in_processes: Collection[str] = (),
        drain_seconds: float = 7,
        concurrency: int | Mapping[str, int] | None = None,
        hooks: Iterable[Hook] = (),
        heartbeat_timeout: float | Mapping[str, float] | None = None,
    ) -> None:
        if not isinstance(functions, Mapping):
            functions = functions_of(functions)
        if unknown := set(in_processes) - functions.keys():
            raise ValueError(f"in_processes names {sorted(unknown)}, for which there is no function")
        limits = dict.fromkeys(functions, concurrency) if isinstance(concurrency, int) else dict(concurrency or {})
        if unknown := limits.keys() - functions.keys():
            raise ValueError(f"concurrency names {sorted(unknown)}, for which there is no function")
        if invalid := {name: limit for name, limit in limits.items() if limit < 1}:
            raise ValueError(f"concurrency is {invalid}: give 1 or more")
        timeouts = _heartbeat_timeouts(functions, in_processes, heartbeat_timeout)
        checked_hooks = check_hooks(hooks)
        self._own_config = LHConfig() if config is None else None
        self._processes = ProcessPool()
        effective_config = config or self._own_config
        assert effective_config is not None

        def create(
            cls: type[_RetryingWorker], name: str, function: Callable[..., Any], workflow: str
        ) -> _RetryingWorker:
            return cls(
                implementation_of(function),
                name,
                effective_config,
                registers,
                drain_seconds,
                limits.get(name),
                checked_hooks,
                self._processes if name in in_processes else None,
                timeouts.get(name, 0),
                workflow,
            )

        steps = built_in_steps_of(functions)
        self._workers = {
            f"{name}/{workflow}" if workflow else name: create(_RetryingWorker, name, function, workflow)
            for name, function in functions.items()
            for workflow in (steps if steps and name == COMPUTING_TASK else [""])
        }
        # The present code does not depend on these, so they count neither for readiness nor for health.
        earlier = {} if COMPUTING_TASK in functions else steps
        self._all = list(self._workers.values())
        self._all += [create(_EarlierStepsWorker, COMPUTING_TASK, step, name) for name, step in earlier.items()]
        self._running: list[asyncio.Task[None]] = []
        self._former_children = FormerChildren(steps, effective_config)
        self._create_for_child: Callable[[str], _RetryingWorker] = lambda child: create(
            _FormerChildWorker, COMPUTING_TASK, next(iter(steps.values())), child
        )

    def _start_for_child(self, child: str) -> LHTaskWorker:
        worker = self._create_for_child(child)
        self._all.append(worker)
        self._running.append(asyncio.create_task(worker.start()))
        return worker

    async def __aenter__(self) -> Self:
        self._running = [asyncio.create_task(worker.start()) for worker in self._all]
        self._serving_children = asyncio.create_task(self._former_children.serve(self._start_for_child))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._serving_children.cancel()
        for worker in self._all:
            worker.stop()
        try:
            # Each worker has logged its errors.
            await asyncio.gather(*self._running, self._serving_children, return_exceptions=True)
        finally:
            self._processes.end()
            if self._own_config is not None:
                await self._own_config.aclose()

    async def ready(self) -> None:
        """Returns when every worker is registered. Raises the error of a worker that can never work."""

        async def all_registered() -> None:
            for worker in self._workers.values():
                await worker.registered.wait()

        registration = asyncio.create_task(all_registered())
        try:
            needed = self._running[: len(self._workers)]
            await asyncio.wait([registration, *needed], return_when=asyncio.FIRST_COMPLETED)
            for running in needed:
                if running.done():
                    running.result()
        finally:
            registration.cancel()

    def health(self) -> LHTaskWorkerHealth:
        """Returns a healthy state if all workers are registered and their latest heartbeats succeeded."""
        healths = [worker.health() for worker in self._workers.values()]
        healthy = LHTaskWorkerHealth(True, TaskWorkerHealthReason.HEALTHY)
        return next((health for health in healths if not health.healthy), healthy)

    def problems(self) -> dict[str, str]:
        """Returns the problem of each unhealthy worker, by the name of its TaskDef."""
        healths = [(name.partition("/")[0], it.problem, it.health()) for name, it in self._workers.items()]
        return {name: problem or health.reason.value for name, problem, health in healths if not health.healthy}
