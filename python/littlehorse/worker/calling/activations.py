"""Gives the activations of Python workflows (03/E-1102) their threads, and their calls to the server."""

from __future__ import annotations

import asyncio
import contextvars
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.calling.hooks import Hook, call_with_hooks
from littlehorse.worker.failover import first_response

T = TypeVar("T")

_log = Log("worker", former="LHTaskWorker")

THREADS_MAX = 256
"""Threads for the activations of a connection. Its slots limit those in use, but code that never ends keeps its own."""

WARNING_SECONDS = 60
"""Time before a worker logs the same reason again. Thousands of runs may wait for it."""


class CannotExecute(Exception):
    """This worker cannot execute a run, but another one may. The text says why."""


@dataclass(frozen=True)
class ActivationCall:
    """One attempt of an activation, with the means to reach its servers and a thread."""

    task: ScheduledTask
    config: LHConfig
    host: ActivationHost

    async def rpc(self, name: str, request: Message) -> Any:
        """Calls an administrative RPC that is safe to repeat. Raises CannotExecute."""
        from littlehorse.connection.admin.client import rpc_on  # most workers need no administrative messages

        def call(server: str) -> Awaitable[Any]:
            method = rpc_on(self.config.channel(server, name=self.task.task_def_id.name, async_channel=True), name)
            return method(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)  # type: ignore[no-any-return]

        try:
            return await first_response(partial(call, server) for server in self.host.servers())
        except grpc.RpcError as error:
            raise CannotExecute(f"{name} has failed with {error.code().name}: {error.details()}") from error

    async def in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        """Calls a function in a thread. After a cancellation it continues, but its result is never reported."""
        loop, variables = asyncio.get_running_loop(), contextvars.copy_context()
        return await loop.run_in_executor(self.host.threads, partial(variables.run, function, *arguments))

    async def in_hooks(self, function: Callable[..., T], *arguments: Any) -> T:
        """Does the same inside the hooks of the application."""
        result: T = await self.in_thread(call_with_hooks, self.host.hooks, self.task, partial(function, *arguments))
        return result


class ActivationHost:
    """What the activations of one connection share. `servers` returns their addresses, the preferred one first."""

    def __init__(self, config: LHConfig, servers: Callable[[], Sequence[str]], hooks: Sequence[Hook] = ()) -> None:
        self.servers, self.hooks, self._config = servers, hooks, config
        self.threads = ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="lh-activation")
        self._logged_until: dict[str, float] = {}

    def call_for(self, task: ScheduledTask) -> ActivationCall:
        """Returns the argument of the function that executes an activation."""
        return ActivationCall(task, self._config, self)

    def warn(self, task: ScheduledTask, reason: str) -> None:
        """Logs why a run waits, unless that was logged recently."""
        now = time.monotonic()
        if now >= self._logged_until.get(reason, 0):
            self._logged_until = {text: until for text, until in self._logged_until.items() if until > now}
            self._logged_until[reason] = now + WARNING_SECONDS
            _log.about(task).warning("%s", reason)
