"""Defines the workers that `Workers` runs: they wait for their server, and some serve the steps of workflows."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any

import grpc
import grpc.aio

import littlehorse.worker.settings as settings
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, is_resumable
from littlehorse.config import LHConfig
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import GetLatestWfSpecRequest, RegisterTaskWorkerResponse
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.calling.hooks import Hook
from littlehorse.worker.calling.processes import ProcessPool, check_for_process
from littlehorse.worker.calling.traits import traits_of
from littlehorse.worker.problem_log import describe
from littlehorse.worker.serving.former_children import STAND_IN
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import put_task_def_request, request_with_defaults, require_name
from littlehorse.worker.task_registration import differences
from littlehorse.worker.task_worker import LHTaskWorker
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_ABSENT_CODES = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED)
"""Codes of a TaskDef that does not exist for this worker."""


class RetryingWorker(LHTaskWorker):
    """A worker that waits until its server is available, and optionally registers its TaskDef."""

    is_needed = True
    """Whether it counts for the health of its program."""

    _routine_level = logging.DEBUG  # a program may have hundreds of workers, whose starts would flood the log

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
        heartbeat_timeout: HeartbeatTimeouts,
        workflow: str,
        resources: Callable[[], Any],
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
        self._resources = resources
        self._log = self._log.of(name, workflow)
        self._processes = processes
        self._liveness.notify_worker_failure()  # until the first successful heartbeat
        self._problem = "it is starting, and has not reached its server yet"

    async def start(self) -> None:
        """See `LHTaskWorker`."""
        try:
            await super().start()
        finally:
            self._problem_log.close()  # it may have ended while it waited for its server

    def _create_task(self, task_def: TaskDef) -> LHTask:
        task = LHTask(self._callable, task_def, self._hooks, self._processes, self._log_level)
        task.workflow, task.resources = self._workflow, self._resources()
        return task

    def _drain_seconds(self) -> float:
        return self._seconds

    async def _fetch_task_def(self) -> TaskDef | None:
        """Returns the TaskDef as `_await_task_def` does.

        A worker that registers its TaskDef first adds the function's defaults and optional parameters to it.
        """
        task_def = await self._await_task_def()
        if task_def is None or not self._registers:
            return task_def
        task_def = await self._with_defaults(task_def)
        store_options, delay = traits_of(self._callable).store_options, settings.RECONNECT_MIN_SECONDS
        while store_options and self.is_running:
            try:
                await asyncio.to_thread(store_options, self._config)
                break
            except grpc.RpcError as error:
                await self._on_waiting(error)
            await self._sleep(delay)
            delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)
        return task_def if self.is_running else None

    async def _with_defaults(self, task_def: TaskDef) -> TaskDef:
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
                failure = error
            if failure.code() is grpc.StatusCode.NOT_FOUND and self._registers:
                try:
                    return await client.PutTaskDef(self._request, timeout=timeout)
                except grpc.aio.AioRpcError as error:
                    if error.code() is grpc.StatusCode.INVALID_ARGUMENT:
                        raise  # no retry can succeed
                    failure = error
            await self._on_waiting(failure)
            await self._sleep(delay)
            delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)
        return None

    async def _on_waiting(self, error: grpc.RpcError) -> None:
        self._problem = describe(error)
        server = self._config.bootstrap_servers[0]
        self._problem_log.on_failure(self._log, "waiting for its server and its TaskDef", server, error)


class ActivationWorker(RetryingWorker):
    """Serves `WORKFLOW-python-step`, the TaskDef of a workflow's activations.

    A version that an earlier release has compiled runs without that TaskDef, and its workers may have no right to it.
    While such a version is the latest, this worker does not count for the health of its program. It then sets the event
    `registered` without having registered, because the program waits for that event of every worker when it starts.
    """

    async def _fetch_task_def(self) -> TaskDef | None:
        task_def = await super()._fetch_task_def()
        if not self.is_needed and task_def is not None:
            self.registered.clear()
            self.is_needed = True
        return task_def

    async def _on_accepted(self) -> None:
        """Calls `on_start`, which tells the server which code keys the worker has.

        An application can refuse workers that lack its code key. Deployments must ignore the keys of a refused worker,
        so the keys are reported only after the server has accepted the worker.
        """
        activations = traits_of(self._callable).activations
        if activations is not None:
            await activations.on_start(self._config)

    async def _on_waiting(self, error: grpc.RpcError) -> None:
        await super()._on_waiting(error)
        if error.code() in _ABSENT_CODES:
            self.is_needed = not await self._has_earlier_release()
            if not self.is_needed:
                self.registered.set()

    async def _has_earlier_release(self) -> bool:
        """Returns whether the version in force has no activations. That is assumed without the right to read it."""
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        request = GetLatestWfSpecRequest(name=self._task_def_name.removesuffix(f"-{COMPUTING_TASK}"))
        try:
            return not is_resumable(
                await client.GetLatestWfSpec(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
            )
        except grpc.aio.AioRpcError as error:
            return error.code() is grpc.StatusCode.PERMISSION_DENIED


class EarlierStepsWorker(RetryingWorker):
    """Executes the built-in steps of a workflow's runs of earlier releases, if it has the right (04/TW-79).

    Those releases compiled the computations between two calls into tasks of the TaskDef `python-step`. The present code
    does not depend on this worker. So the worker sets `registered` even if it cannot work, and the program does not
    wait for it.
    """

    async def start(self) -> None:
        """Works until `stop()`, or until a right turns out to be missing."""
        try:
            await super().start()
        finally:
            self.registered.set()

    async def _fetch_task_def(self) -> TaskDef | None:
        task_def = await self._await_task_def()
        # A TaskDef with another signature may be a user's task of the same name, which this worker must not execute.
        return None if task_def is None or differences(task_def, self._request) else task_def

    async def _on_waiting(self, error: grpc.RpcError) -> None:
        if error.code() in _ABSENT_CODES:
            self.registered.set()
        if error.code() is grpc.StatusCode.PERMISSION_DENIED:
            self.stop()

    def _on_heartbeat_failed(self, error: Exception) -> None:
        self.registered.set()
        super()._on_heartbeat_failed(error)

    def _connect(self, reply: RegisterTaskWorkerResponse, task: LHTask) -> None:
        if any(connection.is_denied for connection in self._connections.values()):
            self.stop()
        else:
            super()._connect(reply, task)


class FormerChildWorker(EarlierStepsWorker):
    """Executes the steps of a child workflow that only other versions of this program's workflows start (04/TW-82).

    It registers with the suffix `STAND_IN`, so that other workers do not mistake it for a worker of the child itself.
    """

    def _registered_id(self) -> str:
        return super()._registered_id() + STAND_IN
