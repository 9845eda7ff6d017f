"""Gives the activations of Python workflows (03/E-1102) their threads, and their calls to the server."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Protocol, TypeVar

import grpc
from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet
from google.protobuf.wrappers_pb2 import BytesValue

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig
from littlehorse.connection.trace_context import continue_trace, task_headers
from littlehorse.logs import current_task
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activation_threads import ActivationThreads
from littlehorse.worker.calling.hooks import Hook, call_with_hooks, task_info
from littlehorse.worker.failover import first_response

T = TypeVar("T")

_PREVIEW_FIELD, _EARLY_ACTIVATION_TAG = 1060, b"\xa2\x42"
"""The field that the server adds to tasks, and the tag of the same one in reports (rust/lh_proto/build.rs)."""


class CannotExecute(Exception):
    """This worker cannot execute a task or a run, but another one may. The text says why.

    With `is_of_version`, that applies to all of the same TaskDef and version of a workflow.
    """

    def __init__(self, text: str, is_of_version: bool = False) -> None:
        super().__init__(text)
        self.is_of_version = is_of_version


class CallFailed(CannotExecute):
    """A call to the server has failed, so the next attempt of this worker may succeed."""


async def call_admin(
    config: LHConfig, servers: Callable[[], Sequence[str]], task: ScheduledTask, name: str, request: Message
) -> Any:
    """Calls an administrative RPC for a task, on any of the servers. It must be safe to repeat. Raises CallFailed."""
    from littlehorse.connection.admin.client import rpc_on  # most workers need no administrative messages

    def call(server: str) -> Awaitable[Any]:
        method = rpc_on(config.channel(server, name=task.task_def_id.name, async_channel=True), name)
        return method(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)  # type: ignore[no-any-return]

    try:
        return await first_response([partial(call, server) for server in servers()], settings.FAILOVER_SECONDS)
    except grpc.RpcError as error:
        raise CallFailed(f"{name} has failed with {error.code().name}: {error.details()}") from error


@dataclass(slots=True)
class ActivationCall:
    """One attempt of an activation, with the means to reach its servers and a thread."""

    task: ScheduledTask
    config: LHConfig
    host: ActivationHost
    variables: contextvars.Context = field(default_factory=contextvars.copy_context)
    """The context variables at its arrival. An early activation must not get those that its task has set since."""
    run_key: bytes = field(init=False)
    """Identifies its run."""

    def __post_init__(self) -> None:
        self.run_key = self.task.task_run_id.wf_run_id.SerializeToString()

    async def rpc(self, name: str, request: Message) -> Any:
        """Calls an administrative RPC that is safe to repeat. Raises CallFailed."""
        return await call_admin(self.config, self.host.servers, self.task, name, request)

    def in_thread(self, function: Callable[..., T], *arguments: Any) -> asyncio.Future[T]:
        """Calls a function in a thread. After a cancellation it continues, but its result is never reported."""
        return self.host.threads.start(partial(self.variables.copy().run, function, *arguments))

    def in_hooks(self, function: Callable[..., T], *arguments: Any) -> asyncio.Future[T]:
        """Does the same inside the hooks of the application, and in the trace of the run."""
        return self.in_thread(self._call_in_hooks, partial(function, *arguments))

    def _call_in_hooks(self, call: Callable[[], Any]) -> Any:
        current_task.set(self.task)
        if not (headers := task_headers(self.task)) and not self.host.hooks:
            return call()
        with continue_trace(headers):
            return call_with_hooks(self.host.hooks, task_info(self.task, {}), call) if self.host.hooks else call()


class ActivationPreview(Protocol):
    """The activation that would follow a running attempt (03/E-1180)."""

    async def add_to(self, report: ReportTaskRun) -> None:
        """Executes it and adds its result, if the server will probably accept that. The report must be sent at once."""

    def discard(self) -> None:
        """Must be called when the attempt has ended."""


class ActivationFunction(Protocol):
    """Executes the activations of a workflow."""

    async def __call__(self, call: ActivationCall) -> bytes:
        """Returns the output of the report. Raises CannotExecute, after which the task waits for another worker."""

    def preview(self, call: ActivationCall, attempt: RunningAttempt) -> ActivationPreview:
        """Registers the activation that would follow an attempt."""


def preview_of(attempt: RunningAttempt, hosts: Mapping[str, ActivationHost]) -> ActivationPreview | None:
    """Returns the preview that a task carries, if one of these hosts serves its TaskDef."""
    fields: Any = UnknownFieldSet(attempt.task)
    for each in fields:
        if each.field_number == _PREVIEW_FIELD:
            task = ScheduledTask.FromString(each.data)
            if (host := hosts.get(task.task_def_id.name)) is not None:
                return host.function.preview(host.call_for(task), attempt)
    return None


def add_early_activation(report: ReportTaskRun, activation: bytes) -> None:
    """Appends a serialized `EarlyActivation` to a report."""
    report.MergeFromString(_EARLY_ACTIVATION_TAG + BytesValue(value=activation).SerializeToString()[1:])


class ActivationHost:
    """What the activations of one connection share. `servers` returns their addresses, the preferred one first."""

    def __init__(
        self,
        function: ActivationFunction,
        config: LHConfig,
        servers: Callable[[], Sequence[str]],
        hooks: Sequence[Hook],
    ) -> None:
        self.function, self.servers, self.hooks, self._config = function, servers, hooks, config
        self.threads = ActivationThreads()

    def call_for(self, task: ScheduledTask) -> ActivationCall:
        """Returns the argument of the function that executes an activation."""
        return ActivationCall(task, self._config, self)
