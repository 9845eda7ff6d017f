"""Finds the function that calls an RPC: on the present server, through the extension or through gRPC."""

from __future__ import annotations

import sys
import time
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar

import grpc

from littlehorse._connection.admin.client import is_admin_rpc, rpc_on
from littlehorse._connection.proxies import proxy_of
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.server_choice import can_try_another
from littlehorse._connection.trace_context import call_options
from littlehorse.client.direct import PATHS, AsyncDirectChannel, DirectChannel
from littlehorse.config import LHConfig
from littlehorse.worker.transport import extension_settings, is_extension_allowed, leave_to_grpc


def direct_channel(config: LHConfig, rpc: str, is_async: bool) -> Any:
    """Returns the DirectChannel or AsyncDirectChannel for an RPC; None if it needs gRPC."""
    server = config.bootstrap_server
    if rpc not in PATHS or not is_extension_allowed(server, config):
        return None
    if "grpc.experimental.gevent" in sys.modules:  # a call of the extension would block all greenlets
        return None
    is_secure = config.is_secure()
    times = config._certificate_times() if is_secure else None
    id = "direct", server, config.tenant_id, is_secure
    channel = config._channels.find(id, is_async, times)
    if channel is None:
        channel = config._channels.get(id, is_async, times, partial(_establish, config, server, is_async))
    return channel.wrapped


def _establish(config: LHConfig, server: str, is_async: bool) -> DirectChannel | AsyncDirectChannel:
    owner = weakref.proxy(config)  # a cycle would keep the connections of a config that is never closed

    def settings() -> dict[str, Any]:
        if proxy_of(server) is not None:
            raise ValueError("it needs a proxy")
        return extension_settings(owner)

    def on_unavailable(error: str, is_handshake_refused: bool) -> None:
        owner._choice.forget(server)
        if is_handshake_refused:
            leave_to_grpc(server, owner, error)

    return (AsyncDirectChannel if is_async else DirectChannel)(
        server, settings, on_unavailable, config._shared_tokens()
    )


class _Rpcs:
    _is_async: ClassVar[bool]
    """A constant of the class, because a client creates an instance for every call."""

    def __init__(self, config: LHConfig) -> None:
        self._config = config

    def _rpc(self, name: str) -> Any:
        direct = direct_channel(self._config, name, self._is_async)
        return self._grpc_rpc(name) if direct is None else partial(direct.call, self._grpc_rpc, name)

    def _grpc_rpc(self, name: str) -> Any:
        config = self._config
        if is_admin_rpc(name):
            return rpc_on(config.channel(async_channel=self._is_async), Rpc(name))
        return getattr(config.stub(async_channel=True) if self._is_async else config.stub(), name)

    def _can_try_another(self, name: str, error: grpc.RpcError, attempts: int, deadline: float) -> bool:
        has_time = time.monotonic() < deadline
        return attempts < len(self._config.bootstrap_servers) and has_time and can_try_another(name, error)


class Rpcs(_Rpcs):
    """All RPCs by name. A call that has had no effect, or a read whose server fails, is repeated with another one."""

    _is_async = False

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(request: Any, timeout: float, **options: Any) -> Any:
            deadline, attempts = time.monotonic() + timeout, 1
            while True:
                watch = self._config._watch(name)
                try:
                    return watch.run(
                        partial(self._rpc(name), request, timeout=timeout, **call_options(name), **options)
                    )
                except grpc.RpcError as error:
                    if not self._can_try_another(name, error, attempts, deadline):
                        raise
                timeout, attempts = deadline - time.monotonic(), attempts + 1

        return call


class AsyncRpcs(_Rpcs):
    """Does the same for the running event loop."""

    _is_async = True

    def __getattr__(self, name: str) -> Callable[..., Any]:
        async def call(request: Any, timeout: float, **options: Any) -> Any:
            if len(self._config.bootstrap_servers) == 1:  # there is nothing to watch, and no other server to try
                return await self._rpc(name)(request, timeout=timeout, **call_options(name), **options)
            deadline, attempts = time.monotonic() + timeout, 1
            while True:
                watch = self._config._watch(name)
                try:
                    return await watch.wait(self._rpc(name)(request, timeout=timeout, **call_options(name), **options))
                except grpc.RpcError as error:
                    if not self._can_try_another(name, error, attempts, deadline):
                        raise
                timeout, attempts = deadline - time.monotonic(), attempts + 1

        return call
