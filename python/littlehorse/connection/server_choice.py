"""Selects one of several servers of a cluster: the first that accepts connections, and another one when it fails."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from typing import Any

import grpc
import grpc.aio

from littlehorse.connection.proxies import proxy_of

CONNECT_SECONDS = 1.0
"""Time in which a server must accept a connection. Others are tried after it."""

NOT_SENT = "failed to connect"
"""Beginning of the details of a call that has reached no server."""


def first_available(addresses: Sequence[str]) -> str:
    """Returns the first of these servers (HOST:PORT) that accepts a connection; the first one if none does."""
    for address in addresses if len(addresses) > 1 else ():
        host, _, port = address.rpartition(":")
        try:
            # A proxy decides itself which servers can be reached.
            if proxy_of(address) is None:
                socket.create_connection((host.strip("[]"), int(port)), CONNECT_SECONDS).close()
            return address
        except OSError:
            continue
    return addresses[0]


def can_try_another(rpc: str, error: grpc.RpcError) -> bool:
    """Returns whether a failed call can be sent to another server: none has received it, or it only reads."""
    if not isinstance(error, (grpc.Call, grpc.aio.AioRpcError)):
        return False
    only_reads = rpc.startswith(("Get", "List", "Search"))
    was_not_sent = (error.details() or "").startswith(NOT_SENT)
    return was_not_sent or (only_reads and error.code() is grpc.StatusCode.UNAVAILABLE)


class FailureObserver(grpc.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Calls a function when a synchronous call fails because its server is unavailable."""

    def __init__(self, on_failure: Callable[[], None]) -> None:
        self._on_failure = on_failure

    def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        outcome = continuation(client_call_details, request)
        outcome.add_done_callback(self._check)
        return outcome

    def _check(self, outcome: Any) -> None:
        if outcome.code() is grpc.StatusCode.UNAVAILABLE:
            self._on_failure()


class AsyncFailureObserver(grpc.aio.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Does the same for asyncio calls."""

    def __init__(self, on_failure: Callable[[], None]) -> None:
        self._on_failure = on_failure

    async def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        call = await continuation(client_call_details, request)
        if await call.code() is grpc.StatusCode.UNAVAILABLE:
            self._on_failure()
        return call
