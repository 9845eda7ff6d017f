"""A worker: registers with the servers, maintains a connection to each assigned one, and stops gracefully.

In this module, a *heartbeat* is the contract's periodic RegisterTaskWorker call, whose response lists the servers to
poll. The heartbeats of attempts are in `session/heartbeats.py`.

`start` fetches the TaskDef, sends heartbeats until `stop`, and then drains. `_retire` also ends the heartbeats and the
polls, but lets running tasks continue without a time limit until `stop` follows.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.key_proofs import call_options
from littlehorse._values.files.server import ConfiguredBlobs
from littlehorse._values.files.stores import current_store
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import RegisterTaskWorkerRequest, RegisterTaskWorkerResponse, ScheduledTask
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.blocked_loop import detect_blocking
from littlehorse.worker.calling.event_loop import contain_exits, require_real_threads
from littlehorse.worker.calling.forks import isolate_forks
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.calling.overruns import stuck_activations
from littlehorse.worker.calling.task_threads import stuck_calls
from littlehorse.worker.concurrency.slots import Slots
from littlehorse.worker.connection import LHConnection
from littlehorse.worker.failover import first_response
from littlehorse.worker.health import LHLivenessController, LHTaskWorkerHealth, TaskWorkerHealthReason
from littlehorse.worker.problem_log import ProblemLog, describe
from littlehorse.worker.step_workers import for_workflow
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_registration import register_task_def
from littlehorse.worker.transport import HEARTBEAT_CHANNEL


class LHTaskWorker:
    """Executes a function for the tasks of a TaskDef.

    Parameters: `callable` is a coroutine function, or any other callable, which runs in a thread; `task_def_name` is
    the name of a TaskDef, which must be registered before `start` is called. Raises ValueError if an argument is None.
    """

    _routine_level = logging.INFO
    """The level at which it logs its start and its stop."""

    def __init__(self, callable: Callable[..., Any], task_def_name: str, config: LHConfig) -> None:
        if config is None:
            raise ValueError("LHConfig cannot be None")
        if task_def_name is None:
            raise ValueError("TaskDefName cannot be None")
        if callable is None:
            raise ValueError("Callable cannot be None")
        self._callable = callable
        self._task_def_name = task_def_name
        self._config = config
        self._log_level = config.task_log_level
        self._log = Log("worker", former="LHTaskWorker").of(task_def_name)
        self._liveness = LHLivenessController()
        self._problem = ""
        self._problem_log = ProblemLog(config)
        self.registered = asyncio.Event()
        """Set after the first successful heartbeat."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self._wake_up = asyncio.Event()
        self._connections: dict[str, LHConnection] = {}
        # Unlike `_connections`, this also has the connections to servers that are no longer listed, until they end.
        self._connection_tasks: dict[asyncio.Task[None], LHConnection] = {}
        # Maximum number of concurrent tasks; None = that of the config.
        self._concurrency: int | None = None
        self._heartbeat_timeout = HeartbeatTimeouts()
        self._is_retiring = False

    def health(self) -> LHTaskWorkerHealth:
        """Returns the health according to the latest heartbeat.

        A worker is also unhealthy if it could not start, or while a function is stuck after the end of its attempt.
        """
        if self.stuck_functions():
            return LHTaskWorkerHealth(False, TaskWorkerHealthReason.UNHEALTHY)
        return self._liveness.health()

    def stuck_functions(self) -> int:
        """Returns the number of its attempts whose code continues long after their end."""
        running = sum(connection.stuck_functions() for connection in list(self._connection_tasks.values()))
        in_threads = stuck_calls(self._task_def_name) + stuck_activations(self._task_def_name)
        return max(running, in_threads)  # both count a function in a thread

    def running_attempts(self) -> int:
        """Returns the number of the attempts whose code runs or waits for its turn."""
        return sum(connection.running_attempts() for connection in self._connection_tasks.values())

    @property
    def problem(self) -> str:
        """Explains why `health()` is not healthy."""
        if stuck := self.stuck_functions():
            return f"its function still runs for {stuck} attempt{'s' * (stuck > 1)} that the server has ended"
        return self._problem

    @problem.setter
    def problem(self, text: str) -> None:
        self._problem = text

    @property
    def is_running(self) -> bool:
        """True until `stop()`."""
        return self._liveness.keep_worker_running

    def register_task_def(self) -> None:
        """Registers the TaskDef of the function (PY-25).

        Raises ValueError for an unsupported type, and grpc.RpcError if the server rejects the request.
        """
        register_task_def(self._config.stub(), self._callable, self._task_def_name)

    async def start(self) -> None:
        """Works until `stop()`, then finishes the running tasks, for at most DRAIN_TIMEOUT_SECONDS.

        Unfinished tasks with retries are then cancelled and returned to the server, so that another worker starts them
        again. A task without retries, and a function that continues in spite of the cancellation, is awaited until its
        attempt times out. Raises grpc.RpcError if the TaskDef cannot be fetched, the exceptions of LHTask if the
        function does not match it, and RuntimeError under gevent.
        """
        self._loop = asyncio.get_running_loop()
        self._log.log(self._routine_level, "starting")
        current_store.set(ConfiguredBlobs(self._config))
        isolate_forks()
        contain_exits(self._loop)
        try:
            require_real_threads()
            task_def = await self._fetch_task_def()
            if task_def is None:
                return
            task = self._create_task(task_def)
        except Exception as error:  # logged here, because the caller may never await the result
            self._report_problem(f"it cannot start and takes no tasks: {describe(error)}")
            raise
        try:
            with detect_blocking(self._find_task):
                await self._heartbeats(task)
                await self._drain()
        finally:
            self._problem_log.close()
            for connection_task in self._connection_tasks:
                connection_task.cancel()

    async def _drain(self) -> None:
        """Waits for the running tasks, then cancels and reports the remaining ones."""
        while self._is_retiring:
            await self._sleep(settings.WATCH_INTERVAL_SECONDS)
        if self._connection_tasks:
            seconds = self._drain_seconds()
            _, unfinished = await asyncio.wait(self._connection_tasks, timeout=seconds)
            if unfinished:
                await asyncio.gather(*(self._connection_tasks[each].hand_back(seconds > 0) for each in unfinished))

    def _report_problem(self, problem: str, error: BaseException | None = None) -> None:
        """Logs a problem that prevents this worker from working, and marks the worker as unhealthy."""
        self._liveness.notify_worker_failure()
        if problem != self._problem:  # once for each reason, not for each attempt
            self._log.error("%s", problem, exc_info=error)
        self._problem = problem

    def _on_heartbeat_failed(self, error: Exception) -> None:
        self._liveness.notify_worker_failure()
        self._problem = f"the heartbeat failed: {describe(error)}"
        server = next(iter(self._connections), None) or self._config.bootstrap_servers[0]  # it has tried them all
        self._problem_log.on_failure(self._log, "the heartbeat failed", server, error, logging.ERROR)

    def _create_task(self, task_def: TaskDef) -> LHTask:
        return LHTask(self._callable, task_def, log_level=self._log_level)

    def _drain_seconds(self) -> float:
        return settings.DRAIN_TIMEOUT_SECONDS

    def _find_task(self, work: object) -> ScheduledTask | None:
        """Returns the attempt that an asyncio task executes. Called from another thread."""
        found = (connection.running_task(work) for connection in list(self._connection_tasks.values()))
        return next(filter(None, found), None)

    def stop(self) -> None:
        """Accepts no more tasks and lets `start` return. May be called from any thread and from signal handlers."""
        self._log.log(self._routine_level, "stopping")
        self._is_retiring = False
        self._liveness.stop()
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._stop_connections)

    def _retire(self) -> None:
        """Accepts no more tasks, but begins the drain time only at `stop()`. Must be called in the event loop."""
        self._is_retiring = True
        self._liveness.stop()
        self._stop_connections()

    def _open_attempts(self) -> list[RunningAttempt]:
        return [attempt for connection in self._connection_tasks.values() for attempt in connection.open_attempts()]

    def _has_pending_attempts(self) -> bool:
        return any(connection.has_pending_attempts() for connection in self._connection_tasks.values())

    def _stop_connections(self) -> None:
        self._wake_up.set()
        for connection in self._connections.values():
            connection.stop()

    async def _sleep(self, seconds: float) -> None:
        """Sleeps until the time is over, `stop()` is called or a heartbeat is required."""
        # Not `wait_for`: before Python 3.12, it loses a cancellation that occurs together with the event.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wake_up.wait()
        self._wake_up.clear()

    async def _fetch_task_def(self) -> TaskDef | None:
        """Returns the TaskDef. Retries for a while, as it may just be registered. Returns None after `stop()`."""
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + settings.TASK_DEF_WAIT_SECONDS
        is_logged = False
        while self.is_running:
            try:
                return await client.GetTaskDef(
                    TaskDefId(name=self._task_def_name), timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
                )
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.NOT_FOUND or loop.time() >= deadline:
                    raise
            if not is_logged:
                self._log.info("the TaskDef is not registered yet")
                is_logged = True
            await self._sleep(settings.TASK_DEF_RETRY_SECONDS)
        return None

    def _registered_id(self) -> str:
        return self._config.task_worker_id

    async def _heartbeats(self, task: LHTask) -> None:
        """Sends heartbeats regularly, and connects to the servers that the responses list."""
        request = RegisterTaskWorkerRequest(task_worker_id=self._registered_id(), task_def_id=task.task_def.id)
        request = for_workflow(request, task.workflow)
        was_accepted = False
        retry_after = settings.RECONNECT_MIN_SECONDS
        while self.is_running:
            try:
                # Any server can return the list of servers.
                known = [server for server in self._servers() if server != self._config.bootstrap_server]
                calls = [partial(self._register, server, request) for server in (None, *known)]
                reply = await first_response(calls, settings.FAILOVER_SECONDS)
            except Exception as error:  # after any error, connections and heartbeats must continue
                self._on_heartbeat_failed(error)
                await self._sleep(min(retry_after, settings.HEARTBEAT_INTERVAL_SECONDS))
                retry_after = min(retry_after * 2, settings.RECONNECT_MAX_SECONDS)
                continue
            if not was_accepted:
                was_accepted = True
                await self._on_accepted()
            retry_after = settings.RECONNECT_MIN_SECONDS
            self._liveness.notify_success_call(reply)
            self._problem = ""
            self._problem_log.on_success()
            self.registered.set()
            if self.is_running:
                self._connect(reply, task)
            await self._sleep(settings.HEARTBEAT_INTERVAL_SECONDS)
        self._stop_connections()

    async def _on_accepted(self) -> None:
        """Called after the first successful heartbeat, before the worker takes tasks."""

    def _servers(self) -> list[str]:
        """Returns the servers that the cluster has listed, and those of a configuration with several."""
        return list(self._connections | self._configured_servers)

    @cached_property
    def _configured_servers(self) -> dict[str, None]:
        configured = self._config.bootstrap_servers
        return dict.fromkeys(configured if len(configured) > 1 else ())

    @cached_property
    def slots(self) -> Slots:
        """The slots that the connections to all servers share."""
        return Slots.of(self._config, self._concurrency)

    async def _register(self, server: str | None, request: RegisterTaskWorkerRequest) -> RegisterTaskWorkerResponse:
        """Sends one heartbeat; `server` None = the server of the configuration."""
        client = self._config.stub(server, name=HEARTBEAT_CHANNEL, async_channel=True)
        return await client.RegisterTaskWorker(
            request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS, **call_options(self._config)
        )

    def _connect(self, reply: RegisterTaskWorkerResponse, task: LHTask) -> None:
        """Closes connections to servers that are no longer listed, and opens the missing ones."""
        hosts = [f"{host.host}:{host.port}" for host in reply.your_hosts]
        for host in [host for host in self._connections if host not in hosts]:
            self._log.debug("leaving server %s", host)
            self._connections.pop(host).stop()
        for host in hosts:
            if host not in self._connections:
                self._log.debug("connecting to server %s", host)
                # A broken stream may mean that the server has left. The next heartbeat returns the present list.
                connection = LHConnection(
                    host,
                    self._config,
                    task,
                    on_lost=self._wake_up.set,
                    others=self._servers,
                    heartbeat_timeout=self._heartbeat_timeout.silence,
                    absence_timeout=self._heartbeat_timeout.absence,
                    slots=self.slots,
                )
                self._connections[host] = connection
                connection_task = asyncio.create_task(connection.start())
                self._connection_tasks[connection_task] = connection
                connection_task.add_done_callback(self._on_connection_closed)

    def _on_connection_closed(self, connection_task: asyncio.Task[None]) -> None:
        """Removes a connection. One that failed is opened again after the next heartbeat."""
        connection = self._connection_tasks.pop(connection_task)
        error = None if connection_task.cancelled() else connection_task.exception()
        if error is not None:
            self._report_problem(f"the connection to {connection.server} ended: {describe(error)}", error)
            if self._connections.get(connection.server) is connection:
                del self._connections[connection.server]
            asyncio.get_running_loop().call_later(settings.RECONNECT_MAX_SECONDS, self._wake_up.set)
