"""Gives an RPC the types of its request and response. The build lists all RPCs in `rpc_table.py`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from grpc import Future


class Rpc[Request, Response](str):
    """The name of an RPC of the contract, or of an administrative one."""

    __slots__ = ()

    if TYPE_CHECKING:
        # Without a member that takes a request, a type checker would accept any message for it.
        _signature: Callable[[Request], Response]


type AnyRpc = Rpc[Any, Any]
"""An RPC that is chosen at run time."""


class Method[Request, Response](Protocol):
    """An RPC on a channel. On a channel for asyncio, `Response` is awaitable."""

    def __call__(self, request: Request, *, timeout: float | None = ..., metadata: Any = ...) -> Response: ...

    def future(self, request: Request, *, timeout: float | None = ...) -> Future[Response]:
        """Starts a call without waiting for it. Only a synchronous channel offers that."""


class Page[Item](Protocol):
    """The response of an RPC that lists or searches."""

    @property
    def results(self) -> Sequence[Item]: ...

    @property
    def bookmark(self) -> bytes: ...

    def HasField(self, name: str, /) -> bool: ...


class Paged(Protocol):
    """The request of such an RPC."""

    bookmark: bytes


class Limited(Paged, Protocol):
    """A request that can choose the size of its page."""

    limit: int
