"""Calls the server in the name of one caller, on the channel that all callers share."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any, Protocol, cast

import grpc
from starlette.requests import Request

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.rpc import Rpc
from littlehorse._values.files.server import ServerBlobs
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.direct import PATHS, AsyncDirectChannel
from littlehorse.client.waiting import ServerWaits

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

Metadata = tuple[tuple[str, str], ...]


class Access(Protocol):
    """What the web process provides."""

    @property
    def tenant(self) -> str:
        """The tenant of requests that name none; empty for the server's default."""

    @property
    def waits(self) -> ServerWaits:
        """Decides whether a request may wait for a run in the server."""

    @property
    def shared(self) -> ServerChannel:
        """The channel for calls from threads."""

    def channel(self) -> grpc.aio.Channel:
        """Returns the channel to the server."""

    def direct_channel(self) -> AsyncDirectChannel | None:
        """Returns the channel for starts and waits; None if the server needs TLS or a proxy."""

    async def credentials(self, request: Request) -> Metadata:
        """Returns the caller's token as metadata. Raises RequestError."""

    def base_url(self, request: Request) -> str:
        """Returns the public address of the web process, with a final slash."""


_method = lru_cache(maxsize=256)(rpc_on)


class _Rpcs:
    """All RPCs by name, with the metadata of a caller."""

    def __init__(self, server: Access, metadata: Metadata) -> None:
        self._server = server
        self._metadata = metadata

    def __getattr__(self, name: str) -> Callable[..., Any]:
        through_grpc = partial(_method, self._server.channel())
        if name in PATHS and (direct := self._server.direct_channel()) is not None:
            return partial(direct.call, through_grpc, name, metadata=self._metadata)
        return partial(through_grpc(name), metadata=self._metadata)


class CallerConnection(AsyncConnection):
    """A connection for the classes of `littlehorse.client`. It has no `config`, and repeats no refused call."""

    def __init__(self, server: Access, metadata: Metadata) -> None:
        self._closes = False
        self._server = server
        self.waits = server.waits
        self.metadata = metadata
        """Token and tenant: everything that determines what the caller may see."""

    @property
    def address(self) -> str:
        """Stands for the address in error messages, which callers without a valid token get, too."""
        return "its configured address"

    @property
    def rpcs(self) -> LittleHorseAsyncStub:
        """All RPCs."""
        return cast("LittleHorseAsyncStub", _Rpcs(self._server, self.metadata))

    def blobs(self) -> ServerBlobs:
        """Returns the blobs that the caller may use."""
        return ServerBlobs(lambda rpc: rpc_on(self._server.shared.connect().channel, rpc), metadata=self.metadata)

    def with_metadata(self, metadata: Metadata) -> CallerConnection:
        """Returns a connection whose calls have further metadata."""
        return CallerConnection(self._server, self.metadata + metadata) if metadata else self

    async def call_admin[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float = CALL_SECONDS, channel: str = ""
    ) -> Response:
        """Calls an RPC that is no part of the contract. Raises ClientError."""
        response: Response = await self.call(getattr(self.rpcs, rpc), request, seconds)
        return response
