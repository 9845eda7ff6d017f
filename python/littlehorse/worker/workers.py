"""Runs task workers inside an application: in its event loop, without signal handlers.

`Workers` has one worker for each function. These are in `_workers`, and decide about health and load. `_all` begins
with them, and also has the workers that serve earlier versions: one for the built-in steps of each workflow, and those
that `FormerChildren` starts later for children that the present code no longer calls. `_running` has the asyncio task
of each worker in `_all`, in the same order.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack
from types import TracebackType
from typing import Any, Protocol, Self

import littlehorse.worker.settings as settings
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.config import NUM_WORKER_THREADS, LHConfig
from littlehorse.logs import Log
from littlehorse.worker.attempt import failure_counts
from littlehorse.worker.calling.event_loop import require_real_threads
from littlehorse.worker.calling.heartbeat_timeout import (
    HeartbeatTimeouts,
    checked_heartbeat_timeout,
    heartbeat_timeouts_of,
)
from littlehorse.worker.calling.hooks import Hook, check_hooks, check_manager_function
from littlehorse.worker.calling.processes import ProcessPool
from littlehorse.worker.calling.traits import traits_of
from littlehorse.worker.concurrency.total_limit import TOTAL_CONCURRENCY_DEFAULT, TotalLimit
from littlehorse.worker.health import LHTaskWorkerHealth, TaskWorkerHealthReason
from littlehorse.worker.serving.former_children import FormerChildren
from littlehorse.worker.serving.load import ConcurrencyWatch, FunctionLoad
from littlehorse.worker.serving.retrying_workers import (
    ActivationWorker,
    EarlierStepsWorker,
    FormerChildWorker,
    RetryingWorker,
)
from littlehorse.worker.step_workers import TaskFunctions, built_in_steps_of
from littlehorse.worker.task_definition import DeclaredTask, implementation_of, refuse_hidden_options, task_methods
from littlehorse.worker.task_worker import LHTaskWorker

_log = Log("worker")

Lifespan = Callable[["Workers"], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Returns a context manager that surrounds all tasks of workers. Tasks get its value as `context.resources`."""


class Definition(Protocol):
    """A task or a workflow of `littlehorse.durable`."""

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns the functions that workers execute for it, by the names of their TaskDefs."""


def functions_of(definitions: Iterable[Definition | object]) -> dict[str, Callable[..., Any]]:
    """Returns the functions of definitions. A listed task replaces an earlier one with the same name.

    Raises TypeError, and ValueError if two workflows use different functions under one name.
    """
    functions, used = TaskFunctions(), dict[str, Any]()
    listed = [it for each in definitions for it in task_methods(each) or [each]]
    replaced = {each.name for each in listed if isinstance(each, DeclaredTask)}
    for definition in listed:
        if not hasattr(definition, "task_functions"):
            raise TypeError(f"{definition!r} has neither @task nor @workflow: add one, or give functions by name")
        functions |= (added := definition.task_functions())
        for name, task in ((name, getattr(it, "definition", None)) for name, it in added.items()):
            if task and name not in replaced and (first := used.setdefault(name, task)).function != task.function:
                places = " and ".join(f"{each.__module__}.{each.__qualname__}" for each in (first, task))
                raise ValueError(f"{places} are both named {name}: give one of them another name with name=...")
    return functions


def _served_as(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    """Returns what the worker of a TaskDef calls (09/E-1611)."""
    if not isinstance(function, DeclaredTask):
        refuse_hidden_options(function)
        return function
    if warning := function.uncovered_by_limits(name):
        _log.warning("%s", warning)
    return function.listed_as(name).implementation


def _require_functions(option: str, names: Iterable[str], functions: Collection[str]) -> None:
    if unknown := set(names).difference(functions):
        raise ValueError(f"{option} names {sorted(unknown)}, for which there is no function")


def _concurrency_limits(names: Collection[str], given: int | Mapping[str, int] | None) -> dict[str, int]:
    """Returns the limit of each function that has one. Raises ValueError."""
    limits = dict.fromkeys(names, given) if isinstance(given, int) else dict(given or {})
    _require_functions("concurrency", limits, names)
    if invalid := {name: limit for name, limit in limits.items() if limit < 1}:
        raise ValueError(f"concurrency is {invalid}: give 1 or more")
    return limits


def _share_total_limit(
    workers: Mapping[str, LHTaskWorker], given: int | None, chosen: Collection[str], config: LHConfig
) -> None:
    """Gives the tasks a common maximum concurrency, `given` or the default. Raises ValueError.

    The default does not apply to the tasks in `chosen`, whose concurrency the program has set.
    """
    if given is not None and (not isinstance(given, int) or given < 1):
        raise ValueError(f"total_concurrency is {given!r}: give 1 or more")
    if given is None and config._settings.is_given(NUM_WORKER_THREADS):
        return
    tasks = {name: worker.slots for name, worker in workers.items() if not name.endswith(COMPUTING_TASK)}
    members = [slots for name, slots in tasks.items() if given is not None or name not in chosen]
    total = TotalLimit(given or TOTAL_CONCURRENCY_DEFAULT, members)
    if sum(slots.limit for slots in members) > total.limit:
        for slots in members:
            slots.total = total


def _heartbeat_timeouts(
    functions: Mapping[str, Callable[..., Any]],
    in_processes: Collection[str],
    given: float | Mapping[str, float] | None,
) -> dict[str, HeartbeatTimeouts]:
    """Returns the heartbeat timeout of each function. Raises TypeError or ValueError."""
    by_name, default = (given, None) if isinstance(given, Mapping) else ({}, given)
    _require_functions("heartbeat_timeout", by_name, functions)
    default = None if default is None else checked_heartbeat_timeout(default)
    return {
        name: heartbeat_timeouts_of(implementation_of(function), name in in_processes, default)
        for name, function in functions.items()
    } | {name: HeartbeatTimeouts(checked_heartbeat_timeout(seconds)) for name, seconds in by_name.items()}


class Workers:
    """Runs task functions during an `async with` block.

        async with Workers([checkout]) as workers:
            ...
        async with Workers({"charge-card": charge_card, "ship": ship}) as workers:
            ...

    The block starts immediately, even if the server is not available yet. At its end, the workers accept no more tasks
    and finish the running ones. Tasks with retries that are not finished in time are cancelled and returned to the
    server. Another worker starts them again immediately, and they keep all their retries. A task without retries must
    not begin twice, so the block waits for it until its attempt times out; with `drain_seconds=0`, it is cancelled and
    fails. The block also waits for a function in a thread that ignores `context.cancelled`, and up to five minutes for
    a server that takes the last results.

    Parameters: `functions` lists decorated tasks and workflows, or maps names of TaskDefs to their functions. A
    workflow stands for all tasks that it and its children use; a later task replaces one with the same name. Coroutine
    functions run in the event loop, others in threads, and those listed in `in_processes` in separate processes.
    `config` defaults to that of the environment. With `registers`, TaskDefs are registered or extended. `drain_seconds`
    is the time for running tasks to finish; containers are usually killed 10 seconds after the request to stop.
    `concurrency` is the maximum number of concurrent tasks, for all functions or by name; other functions use
    LHW_NUM_WORKER_THREADS, which is 8 by default, and in processes at most the number of processors. It applies to
    all servers of a cluster together. `total_concurrency` is the maximum for all tasks together; by default, the
    functions whose concurrency is not set share 32. Each of `hooks` takes a TaskInfo and returns a context
    manager, which wraps the function in its thread or process; the first is the outermost. `heartbeat_timeout` is the
    number of seconds without contact after which attempts are cancelled and time out, or 0 for none. A single number
    applies to all functions that can be cancelled. By name, it replaces the option of `@task`, and may be given to a
    function in a thread that checks `context.cancelled`. `lifespan` takes these workers and returns a context manager,
    which is entered before the first task and left after the last one; its value is `context.resources`. Raises
    ValueError for a function that cannot be a task and for a name that no TaskDef can have, and RuntimeError under
    gevent.
    """

    _is_retiring = False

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
        lifespan: Lifespan | None = None,
        total_concurrency: int | None = None,
    ) -> None:
        require_real_threads()
        if not isinstance(functions, Mapping):
            functions = functions_of(functions)
        _require_functions("in_processes", in_processes, functions)
        limits = _concurrency_limits(functions, concurrency)
        timeouts = _heartbeat_timeouts(functions, in_processes, heartbeat_timeout)
        checked_hooks = check_hooks(hooks)
        self._lifespan = None if lifespan is None else check_manager_function(lifespan, "lifespan")
        self._resources: Any = None
        self._entering: asyncio.Task[Any] | None = None
        self._exits = AsyncExitStack()
        self._processes = ProcessPool()
        effective_config = LHConfig() if config is None else config
        self._own_config = effective_config if config is None else None
        _ = effective_config.code_keys  # an invalid one is reported now, and not by each activation

        def create(cls: type[RetryingWorker], name: str, function: Callable[..., Any], workflow: str) -> RetryingWorker:
            return cls(
                _served_as(function, name),
                name,
                effective_config,
                registers,
                drain_seconds,
                limits.get(name),
                checked_hooks,
                self._processes if name in in_processes else None,
                timeouts.get(name, HeartbeatTimeouts()),
                workflow,
                lambda: self._resources,
            )

        steps = built_in_steps_of(functions)
        owners = {f"{workflow}-{COMPUTING_TASK}": workflow for workflow in steps}
        self._workers = {
            name: create(ActivationWorker if name in owners else RetryingWorker, name, function, "")
            for name, function in functions.items()
            if not (steps and name == COMPUTING_TASK)
        }
        _share_total_limit(self._workers, total_concurrency, limits, effective_config)
        self._all = list(self._workers.values())
        self._all += [create(EarlierStepsWorker, COMPUTING_TASK, step, name) for name, step in steps.items()]
        self._running: list[asyncio.Task[None]] = []
        # The processor time of other processes is unknown here.
        watched = {name: worker.slots for name, worker in self._workers.items() if name not in in_processes}
        self._concurrency_watch = ConcurrencyWatch(effective_config, watched, limits)
        self._former_children = FormerChildren(steps, effective_config)
        # The function of any workflow can execute the stored code of another one.
        activating = next((name for name in owners if traits_of(functions.get(name)).activations), None)

        def create_for_child(child: str, is_resumable: bool) -> Iterator[RetryingWorker]:
            yield create(FormerChildWorker, COMPUTING_TASK, next(iter(steps.values())), child)
            if is_resumable and activating is not None:
                timeouts[name := f"{child}-{COMPUTING_TASK}"] = timeouts[activating]
                yield create(FormerChildWorker, name, functions[activating], "")

        self._create_for_child = create_for_child

    def _start_for_child(self, child: str, is_resumable: bool) -> Sequence[LHTaskWorker]:
        workers = list(self._create_for_child(child, is_resumable))
        self._all += workers
        self._running += [asyncio.create_task(worker.start()) for worker in workers]
        return workers

    async def __aenter__(self) -> Self:
        if self._lifespan is not None:
            self._entering = asyncio.current_task()
            manager = self._lifespan(self)
            if isinstance(manager, AbstractAsyncContextManager):
                self._resources = await self._exits.enter_async_context(manager)
            else:
                self._resources = self._exits.enter_context(manager)
        self._entering = None
        self._running = [asyncio.create_task(worker.start()) for worker in self._all]
        coroutines = self._former_children.serve(self._start_for_child), self._concurrency_watch.run()
        self._background = [asyncio.create_task(coroutine) for coroutine in coroutines]
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        _log.info("The workers are stopping")
        for background in self._background:
            background.cancel()
        for worker in self._all:
            worker.stop()
        try:
            # Each worker has logged its errors.
            await asyncio.gather(*self._running, *self._background, return_exceptions=True)
        finally:
            try:
                self._processes.end()
                if self._own_config is not None:
                    await self._own_config.aclose()
            finally:
                await self._exits.aclose()  # without the error, so that it cleans up even if it has no `finally`

    async def ready(self) -> None:
        """Returns when every worker is registered. Raises the error of a worker that can never work."""
        if self._entering is asyncio.current_task():
            raise RuntimeError("The workers start when the lifespan yields, so it cannot wait for `ready()` before")

        async def all_registered() -> None:
            for worker in list(self._all):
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
        """Returns a healthy state if all workers are registered, their heartbeats succeed and no function is stuck."""
        healths = [worker.health() for worker in self._workers.values() if worker.is_needed]
        healthy = LHTaskWorkerHealth(True, TaskWorkerHealthReason.HEALTHY)
        return next((health for health in healths if not health.healthy), healthy)

    def problems(self) -> dict[str, str]:
        """Returns the problem of each unhealthy worker, by the name of its TaskDef."""
        healths = [(name, it.problem, it.health()) for name, it in self._workers.items() if it.is_needed]
        return {name: problem or health.reason.value for name, problem, health in healths if not health.healthy}

    def is_stuck(self) -> bool:
        """Returns whether code continues long after its attempt has ended, which only a restart of the process ends."""
        return any(worker.stuck_functions() for worker in self._all)

    def _stuck_task_defs(self) -> list[str]:
        """Returns the TaskDefs with stuck functions. Their attempts cannot be retried while this process lives."""
        return [name for name, worker in self._workers.items() if worker.stuck_functions()]

    def _has_open_attempts(self) -> bool:
        """Returns whether an attempt is running that has not used up its time."""
        return any(worker._open_attempts() for worker in self._all)

    async def _retire(self) -> None:
        """Takes no more tasks, and returns when the present ones are reported or have timed out. None is cancelled."""
        self._is_retiring = True
        for worker in self._all:
            worker._retire()
        await asyncio.sleep(settings.HALF_CLOSE_GRACE_SECONDS)  # tasks that are claimed still arrive
        while any(worker._has_pending_attempts() for worker in self._all):  # noqa: ASYNC110  # the clock ends some
            await asyncio.sleep(settings.WATCH_INTERVAL_SECONDS)

    def load(self) -> dict[str, FunctionLoad]:
        """Returns the work of each function, by the name of its TaskDef. Must be called in the event loop."""
        return {
            name: FunctionLoad(
                running=worker.running_attempts(),
                concurrency=worker.slots.limit,
                ended=worker.slots.released,
                failed=failure_counts[name],
                is_limited=name in self._concurrency_watch.limited,
            )
            for name, worker in self._workers.items()
        }
