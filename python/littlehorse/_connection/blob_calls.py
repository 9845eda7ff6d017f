"""Moves the chunks of blobs to and from a server, several at a time, and repeats the calls that an outage fails."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import grpc

from littlehorse._connection.rpc import Rpc
from littlehorse.client_interceptors import retry_delay_seconds

CALLS_AT_ONCE = 8
"""Two batches of a shard take this many chunks, so the shard never waits for the client."""
CALL_SECONDS = 30.0
OUTAGE_SECONDS = 60.0
"""Time for which a call is repeated. That covers an election or a restart, and the retries of a task cover the rest."""
_RETRY_SECONDS = 0.25
_PASSING_CODES = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)

type MethodOf = Callable[[Rpc[Any, Any]], Any]
"""Returns the callable of an RPC on the server that is to be used now."""


def call_in_order[Request, Response](
    method_of: MethodOf, rpc: Rpc[Request, Response], requests: Iterable[Request], **options: Any
) -> Iterator[Response]:
    """Yields the responses to requests that are safe to repeat. Raises grpc.RpcError.

    The number of concurrent calls grows from one, so that a reader who stops early has requested little.
    """
    calls: deque[tuple[Request, grpc.Future[Any]]] = deque()
    finished = 0

    def next_response() -> Response:
        request, call = calls.popleft()
        try:
            response: Response = call.result()
        except grpc.RpcError as error:
            return _repeat(method_of, rpc, request, error, options)
        return response

    try:
        for request in requests:
            calls.append((request, method_of(rpc).future(request, timeout=CALL_SECONDS, **options)))
            if len(calls) > min(finished // 2, CALLS_AT_ONCE - 1):
                yield next_response()
                finished += 1
        while calls:
            yield next_response()
    finally:
        for _, call in calls:
            call.cancel()


def _repeat[Request, Response](
    method_of: MethodOf, rpc: Rpc[Request, Response], request: Request, error: grpc.RpcError, options: dict[str, Any]
) -> Response:
    until = time.monotonic() + OUTAGE_SECONDS
    while True:
        delay = _RETRY_SECONDS if error.code() in _PASSING_CODES else retry_delay_seconds(error)
        if delay is None or time.monotonic() + delay > until:
            raise error
        time.sleep(delay)
        try:
            response: Response = method_of(rpc)(request, timeout=CALL_SECONDS, **options)
        except grpc.RpcError as next_error:
            error = next_error
        else:
            return response
