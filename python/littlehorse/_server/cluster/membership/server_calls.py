"""Calls procedures of other servers, over the connections between servers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol, TypeVar

from google.protobuf.message import DecodeError, Message

from littlehorse._server.errors import Code, EngineStopped, RpcError

Response = TypeVar("Response", bound=Message)

TIMEOUT_MS = 60_000


class CallingEngine(Protocol):
    """Method of `littlehorse._core.Engine` for calls of other servers."""

    def call_server(self, server: int, rpc: str, request: bytes, timeout_ms: int, /) -> bytes: ...


class LeaderCallingEngine(CallingEngine, Protocol):
    """Method of `littlehorse._core.Engine` for calls of the leaders of shards."""

    def call_leader(self, shard: int, server: int, rpc: str, request: bytes, timeout_ms: int, /) -> bytes: ...


class FanOutEngine(Protocol):
    """Method of `littlehorse._core.Engine` for calls of several servers at once."""

    def call_servers(
        self, rpc: str, requests: list[tuple[int, bytes]], timeout_ms: int, /
    ) -> list[tuple[int, bytes]]: ...


class ServerCalls:
    """The procedures that this server offers to other servers, by name."""

    def __init__(self) -> None:
        self._handlers: dict[str, tuple[type[Message], Callable[[Any], Message]]] = {}

    def offer(self, request: type[Message], handler: Callable[[Any], Message], name: str | None = None) -> None:
        """Makes a procedure available; by default it is named after the class of its requests."""
        self._handlers[name or request.DESCRIPTOR.name] = (request, handler)

    def handle(self, rpc: str, request: bytes) -> bytes:
        """Handles the call of another server. Raises RpcError."""
        if rpc not in self._handlers:
            raise RpcError(Code.UNAVAILABLE, "The server is starting, or has a release that does not know this call.")
        kind, handler = self._handlers[rpc]
        try:
            return handler(kind.FromString(request)).SerializeToString()
        except DecodeError as error:
            raise RpcError(Code.INVALID_ARGUMENT, f"This is not a valid request for {rpc}.") from error
        except EngineStopped as error:
            raise RpcError(Code.UNAVAILABLE, "The server is stopping.") from error


def call[Response: Message](
    engine: CallingEngine, server: int, request: Message, response: type[Response], timeout_ms: int = TIMEOUT_MS
) -> Response:
    """Calls a procedure of another server. Raises RpcError."""
    name = request.DESCRIPTOR.name
    return response.FromString(engine.call_server(server, name, request.SerializeToString(), timeout_ms))


def call_leader[Response: Message](
    engine: LeaderCallingEngine, server: int, request: Any, response: type[Response], timeout_ms: int = TIMEOUT_MS
) -> Response:
    """Calls the leader of `request.shard`. Raises RpcError; UNAVAILABLE as soon as another server leads."""
    name, serialized = request.DESCRIPTOR.name, request.SerializeToString()
    return response.FromString(engine.call_leader(request.shard, server, name, serialized, timeout_ms))


def call_each[Response: Message](
    engine: FanOutEngine, requests: Mapping[int, Message], response: type[Response], timeout_ms: int
) -> dict[int, Response]:
    """Calls one procedure of several servers at once; returns the responses that arrive in time, by server."""
    if not requests:
        return {}
    name = next(iter(requests.values())).DESCRIPTOR.name
    serialized = [(server, request.SerializeToString()) for server, request in requests.items()]
    return {server: response.FromString(it) for server, it in engine.call_servers(name, serialized, timeout_ms)}
