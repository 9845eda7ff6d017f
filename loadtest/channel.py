"""Provides gRPC connections for Locust: calls wait in threads, and each is an entry on Locust's page."""

import time
from collections.abc import Callable

import grpc
from gevent.threadpool import ThreadPool
from google.protobuf.message import Message

from littlehorse._connection.admin.client import rpc_on

TIMEOUT_S = 30.0
THREADS_MAX = 10_000
"""More than a process has users, so that no call waits for a thread. Threads start only when they are needed."""

_threads = ThreadPool(THREADS_MAX)


class Channel:
    """The connection of a user.

    Args:
        address: `HOST:PORT`.
        fire: Locust's `events.request.fire`.
    """

    def __init__(self, address: str, fire: Callable[..., None]) -> None:
        self._channel = grpc.insecure_channel(address)
        self._fire = fire

    def call(
        self, rpc: str, request: Message, name: str = "", check: Callable[[Message], Exception | None] = lambda _: None
    ) -> Message | None:
        """Sends a unary call, and records it under `name` or its RPC. Returns None if the call has failed.

        `check` returns what is wrong with the response, which the page then shows as a failure.
        """
        outcome, seconds = _threads.apply(self._timed_call, (rpc, request))
        has_failed = isinstance(outcome, grpc.RpcError)
        self._fire(
            request_type="gRPC",
            name=name or rpc,
            response_time=seconds * 1000,
            response_length=0 if has_failed else outcome.ByteSize(),
            exception=outcome if has_failed else check(outcome),
            context={},
        )
        return None if has_failed else outcome

    def _timed_call(self, rpc: str, request: Message) -> tuple[Message | grpc.RpcError, float]:
        """Takes the time in the call's thread, so that it excludes the wait for other users' greenlets."""
        method = rpc_on(self._channel, rpc)
        start = time.perf_counter()
        try:
            outcome = method(request, timeout=TIMEOUT_S)
        except grpc.RpcError as error:
            outcome = error
        return outcome, time.perf_counter() - start
