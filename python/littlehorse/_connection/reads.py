"""Reads what may be missing or forbidden, and what comes in pages."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import grpc

from littlehorse._connection.rpc import Page, Paged, Rpc

NOT_FOUND = grpc.StatusCode.NOT_FOUND
PERMISSION_DENIED = grpc.StatusCode.PERMISSION_DENIED
UNIMPLEMENTED = grpc.StatusCode.UNIMPLEMENTED
"""The answer of a LittleHorse server to RPCs outside the contract. Only what programs may do there accepts it."""
ABSENT_CODES = NOT_FOUND, PERMISSION_DENIED
"""The statuses with which a caller does without an optional part, such as a schema or a source."""


class Call(Protocol):
    """A function that calls an RPC. It raises grpc.RpcError."""

    def __call__[Request, Response](self, rpc: Rpc[Request, Response], request: Request, /) -> Response: ...


class ignoring:  # named like `contextlib.suppress`
    """Leaves its block without an error if a call fails with one of these statuses."""

    def __init__(self, *codes: grpc.StatusCode) -> None:
        self._codes = codes

    def __enter__(self) -> None:
        pass

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> bool:
        return isinstance(error, grpc.RpcError) and error.code() in self._codes


def find[Request, Response](
    call: Call, rpc: Rpc[Request, Response], request: Request, *others: grpc.StatusCode
) -> Response | None:
    """Returns the response; None if the object does not exist, or for one of the other statuses."""
    with ignoring(NOT_FOUND, *others):
        return call(rpc, request)
    return None


def if_permitted[T, Other = T](read: Callable[[], T], otherwise: Other) -> T | Other:
    """Returns the result of `read`, or `otherwise` if the caller lacks the permission to read (08/A-4, A-7)."""
    with ignoring(PERMISSION_DENIED):
        return read()
    return otherwise


def all_results[Request: Paged, Item](call: Call, rpc: Rpc[Request, Page[Item]], request: Request) -> list[Item]:
    """Returns the results of all pages. Changes the bookmark of the request."""
    found: list[Item] = []
    while True:
        page = call(rpc, request)
        found += page.results
        if not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark
