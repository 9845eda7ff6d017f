"""Defines what a worker and the Python workflows that it serves know of each other (03/E-1102).

The worker receives tasks, and gives each activation a thread, its hooks, and calls to the server.
`littlehorse.durable.serving` executes the activations.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import math
import threading
import time
from collections.abc import Awaitable, Callable, Generator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask, TaskPreview
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.trace_context import continue_trace, task_headers
from littlehorse.config import LHConfig
from littlehorse.logs import Log, current_task
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.calling import overruns
from littlehorse.worker.calling.hooks import Hook, call_with_hooks, task_info
from littlehorse.worker.failover import first_response

if TYPE_CHECKING:
    from littlehorse.worker.attempt import RunningAttempt

T = TypeVar("T")

Stages = Generator[None, None, T]
"""Work that yields wherever other activations may take a turn, and returns its result."""

_log = Log("worker", former="LHTaskWorker")


class CannotExecute(Exception):
    """This worker cannot execute a task or a run, but another one may. The text says why.

    With `is_of_version`, it can execute no task of this TaskDef for the same version of the workflow.
    """

    def __init__(self, text: str, is_of_version: bool = False) -> None:
        super().__init__(text)
        self.is_of_version = is_of_version


class CallFailed(CannotExecute):
    """A call to the server has failed, so the next attempt of this worker may succeed."""


def run_to_end[T](stages: Stages[T]) -> T:
    """Executes all stages at once."""
    try:
        while True:
            next(stages)
    except StopIteration as end:
        result: T = end.value
        return result


async def call_admin[Request, Response](
    config: LHConfig,
    servers: Callable[[], Sequence[str]],
    task: ScheduledTask,
    name: Rpc[Request, Response],
    request: Request,
) -> Response:
    """Calls an administrative RPC for a task, on any of the servers. It must be safe to repeat. Raises CallFailed."""
    from littlehorse._connection.admin.client import rpc_on  # most workers need no administrative messages

    def call(server: str) -> Awaitable[Response]:
        method = rpc_on(config.channel(server, name=task.task_def_id.name, async_channel=True), name)
        return method(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)

    try:
        return await first_response([partial(call, server) for server in servers()], settings.FAILOVER_SECONDS)
    except grpc.RpcError as error:
        raise CallFailed(f"{name} has failed with {error.code().name}: {error.details()}") from error


class ActivationHost:
    """What the activations of one connection share. `servers` returns their addresses, the preferred one first."""

    def __init__(
        self,
        function: ActivationFunction,
        task_def_name: str,
        config: LHConfig,
        servers: Callable[[], Sequence[str]],
        hooks: Sequence[Hook],
    ) -> None:
        self.function = function
        self.task_def_name = task_def_name
        self.task_def_id = TaskDefId(name=task_def_name).SerializeToString()
        self.config = config
        self.tenant = config.tenant_id or "default"
        self.code_keys = config.code_keys
        self.log_level = config.task_log_level
        self.servers = servers
        self.hooks = hooks
        self.loop = asyncio.get_running_loop()
        self.variables = contextvars.copy_context()
        """The context variables of the worker. An early activation must not get those that its task has set."""


class ActivationCall:
    """One attempt of an activation. A thread runs it, and the event loop reports its `output` or its `error`.

    The thread calls `advance` for each stage, until `is_done`. Most calls end within their batch, and nothing waits for
    them. For a slow call, the event loop calls `wait`, and `overruns.py` then interrupts the call at its `deadline`.
    """

    def __init__(self, host: ActivationHost, delivered: DeliveredTask | TaskPreview) -> None:
        self.host = host
        self.delivered = delivered
        self.output = b""
        self.error: BaseException | None = None
        self.is_done = False
        self._waiter: asyncio.Future[None] | None = None
        self._thread = 0
        self._stages: Stages[bytes] | None = None
        self._variables: contextvars.Context
        self._own_attempt: RunningAttempt | None = None
        self._slow_since = self._limit = math.inf
        """When `wait` began, and the latest time for an interruption. Both are infinite until then."""
        self._is_interrupted = False

    @functools.cached_property
    def task(self) -> ScheduledTask:
        """The task as the contract has it, which few activations need. That of a preview has merged inputs."""
        return ScheduledTask.FromString(self.delivered.SerializeToString())

    def execute(self, pauses: bool) -> Stages[bytes]:
        """Returns the output."""
        return self.host.function.execute(self, pauses)

    def advance(self, pauses: bool) -> bool:
        """See `ThreadCall`. If its attempt is cancelled, it continues for a while."""
        if self._stages is None or not pauses:  # a call that has left its batch does not pause any more
            self._thread = threading.get_ident()
        if self._stages is None:
            self._stages = self.execute(pauses)
            self._variables = self.host.variables.copy()
            self._variables.run(current_task.set, self)
        try:
            self._variables.run(next, self._stages)
            return True
        except StopIteration as end:
            self.output = end.value
        except BaseException as error:  # the event loop reports it
            self.error = error
        del self._variables  # they refer to this call, so both would wait for the garbage collector
        self.is_done = True
        if self._waiter is not None:
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self.host.loop.call_soon_threadsafe(self._wake_waiter)
        return False

    def fail(self, error: BaseException) -> None:
        """See `ThreadCall`. Must be called in the event loop."""
        if self._stages is not None:
            self._stages.close()
        self.error = error
        self.is_done = True

    async def wait(self, attempt: RunningAttempt | None = None) -> None:
        """Returns when the call is done. If it is an `attempt` itself, it is interrupted shortly before the timeout."""
        self._waiter = self.host.loop.create_future()
        # Tested after the waiter is set, so that the thread either has set `is_done` already or will see the waiter.
        if self.is_done:
            return
        self._own_attempt = attempt
        self._slow_since = time.monotonic()
        self._limit = self._slow_since + settings.ACTIVATION_SECONDS
        overruns.watch(self)
        try:
            await self._waiter
        finally:
            self._own_attempt = None  # it refers to this call
            if attempt is not None:  # if the code still runs, its result is of no use
                self._limit = min(self._limit, time.monotonic() + settings.ABANDONED_ACTIVATION_SECONDS)

    @property
    def task_def_name(self) -> str:
        """See `SlowActivation`."""
        return self.host.task_def_name

    def deadline(self) -> float:
        """See `SlowActivation`."""
        attempt = self._own_attempt
        if attempt is None or not attempt.has_lease:
            return self._limit
        return min(self._limit, attempt.lease_end - settings.INTERRUPTION_MARGIN_SECONDS)

    def interrupt(self) -> bool:
        """See `SlowActivation`."""
        text = self.host.function.interrupt(self._thread, time.monotonic() - self._slow_since)
        if text is not None and not self._is_interrupted:
            self._is_interrupted = True
            _log.about(self.task).error("%s", text)
        return text is not None

    def _wake_waiter(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def rpc[Request, Response](self, name: Rpc[Request, Response], request: Request) -> Response:
        """Calls an administrative RPC that is safe to repeat, and blocks the activation's thread. Raises CallFailed."""
        call = call_admin(self.host.config, self.host.servers, self.task, name, request)
        try:
            response = asyncio.run_coroutine_threadsafe(call, self.host.loop)
        except RuntimeError as error:
            call.close()
            raise CallFailed(f"{name} was not called, because the worker has stopped") from error
        try:
            # The call has a deadline of its own, but a loop that stops would never end it.
            return response.result(2 * settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        except TimeoutError as error:
            raise CallFailed(f"{name} has got no response") from error

    def in_hooks(self, function: Callable[..., T], *arguments: Any) -> T:
        """Calls a function inside the hooks of the application, and in the trace of the run."""
        with continue_trace(task_headers(self.task)):
            result: T = call_with_hooks(self.host.hooks, task_info(self.task, {}), partial(function, *arguments))
            return result


class ActivationPreview(ActivationCall):
    """The activation that would follow a running attempt (03/E-1180).

    It runs after the attempt has succeeded. Its output is the `EarlyActivation` for the report, which must be sent at
    once, or empty if the server would probably not accept it.
    """

    def discard(self) -> None:
        """Must be called if it will not run."""

    def abandon(self) -> None:
        """Must be called if the report is sent before it is done."""


class ActivationFunction(Protocol):
    """Executes the activations of a workflow."""

    def execute(self, call: ActivationCall, pauses: bool) -> Stages[bytes]:
        """Returns the output of the report. Raises CannotExecute, after which the task waits for another worker."""

    def preview(
        self, host: ActivationHost, delivered: TaskPreview, attempt: RunningAttempt
    ) -> ActivationPreview | None:
        """Registers the activation that would follow an attempt, unless it has another version than the worker."""

    async def on_start(self, config: LHConfig) -> None:
        """Is called once the server has accepted the worker."""

    def interrupt(self, thread: int, seconds: float) -> str | None:
        """Fails the run whose code a thread has executed for so long, and returns why; None if it executes none."""
