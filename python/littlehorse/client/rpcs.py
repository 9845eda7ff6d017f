"""Finds the function that calls an RPC: on the present server, through the extension or through gRPC."""

from __future__ import annotations

import sys
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any

import grpc

from littlehorse.client.direct import PATHS, AsyncDirectChannel, DirectChannel
from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import is_admin_rpc, rpc_on
from littlehorse.connection.server_choice import can_try_another
from littlehorse.connection.trace_context import call_options
from littlehorse.worker.transport import can_use_extension, extension_settings


def direct_channel(config: LHConfig, rpc: str, is_async: bool) -> Any:
    """Returns the DirectChannel or AsyncDirectChannel for an RPC; None if it needs gRPC."""
    server = config.bootstrap_server
    if rpc not in PATHS or not can_use_extension(server, config):
        return None
    if "grpc.experimental.gevent" in sys.modules:  # a call of the extension would block all greenlets
        return None

    def establish() -> DirectChannel | AsyncDirectChannel:
        kind = AsyncDirectChannel if is_async else DirectChannel
        return kind(server, partial(_forget_server, weakref.ref(config)), **extension_settings(config))

    return config._channels.get(("direct", server, config.tenant_id), is_async, None, establish).wrapped


def _forget_server(reference: weakref.ref[LHConfig]) -> None:
    """Lets a configuration choose a server again. A reference cycle would keep its connections open."""
    if (config := reference()) is not None:
        config._forget_server()


class _Rpcs:
    def __init__(self, config: LHConfig, is_async: bool) -> None:
        self._config = config
        self._is_async = is_async

    def _rpc(self, name: str) -> Any:
        direct = direct_channel(self._config, name, self._is_async)
        return self._grpc_rpc(name) if direct is None else partial(direct.call, self._grpc_rpc, name)

    def _grpc_rpc(self, name: str) -> Any:
        config = self._config
        if is_admin_rpc(name):
            return rpc_on(config.channel(async_channel=self._is_async), name)
        return getattr(config.stub(async_channel=True) if self._is_async else config.stub(), name)


class Rpcs(_Rpcs):
    """All RPCs by name. A call that reaches no server, or a read whose server fails, is repeated with another one."""

    def __init__(self, config: LHConfig) -> None:
        super().__init__(config, is_async=False)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(request: Any, timeout: float, **options: Any) -> Any:
            for _ in self._config.bootstrap_servers[1:]:
                try:
                    return self._rpc(name)(request, timeout=timeout, **call_options(name), **options)
                except grpc.RpcError as error:
                    if not can_try_another(name, error):
                        raise
            return self._rpc(name)(request, timeout=timeout, **call_options(name), **options)

        return call


class AsyncRpcs(_Rpcs):
    """Does the same for the running event loop."""

    def __init__(self, config: LHConfig) -> None:
        super().__init__(config, is_async=True)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        async def call(request: Any, timeout: float, **options: Any) -> Any:
            for _ in self._config.bootstrap_servers[1:]:
                try:
                    return await self._rpc(name)(request, timeout=timeout, **call_options(name), **options)
                except grpc.RpcError as error:
                    if not can_try_another(name, error):
                        raise
            return await self._rpc(name)(request, timeout=timeout, **call_options(name), **options)

        return call
