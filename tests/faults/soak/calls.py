"""Calls a server that is killed repeatedly, and determines from the status whether a call was executed."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

import grpc
import grpc.aio

from littlehorse.client_interceptors import retry_delay_seconds
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak.history import Recorder

T = TypeVar("T")
# The server is down, stopping or starting: it is unknown whether the call was executed.
UNKNOWN = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.INTERNAL,
}
OUTCOMES = {grpc.StatusCode.ALREADY_EXISTS: "exists", grpc.StatusCode.NOT_FOUND: "not_found"}
OUTCOMES |= dict.fromkeys(UNKNOWN, "unknown")
CALL_SECONDS = 5
RETRY_DELAY_SECONDS = 0.1
CHANNELS = 4
# Clients and workers reconnect quickly, so that a restart costs little time.
CHANNEL_OPTIONS = [
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Also the time-out for a connection attempt, which may take a while on a busy machine.
    ("grpc.min_reconnect_backoff_ms", 2_000),
    ("grpc.max_reconnect_backoff_ms", 200),
]


def is_retryable(error: grpc.aio.AioRpcError) -> bool:
    """Returns whether the call may succeed later: the server is down, or rejects it temporarily."""
    return error.code() in UNKNOWN or error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


async def wait_before_retry(error: grpc.aio.AioRpcError) -> None:
    """Waits for the delay that the server requests, or the default one."""
    await asyncio.sleep(retry_delay_seconds(error) or RETRY_DELAY_SECONDS)


class Caller:
    """Stubs over several connections, and the recorder of the process."""

    def __init__(self, address: str, recorder: Recorder) -> None:
        """`address` is HOST:PORT, or the addresses of several servers, separated by commas."""
        self.recorder = recorder
        self._channels = [
            grpc.aio.insecure_channel(one, options=[*CHANNEL_OPTIONS, ("n", number)])
            for number in range(CHANNELS)
            for one in address.split(",")
        ]
        self._stubs = [LittleHorseStub(channel) for channel in self._channels]
        self._turn = 0

    @property
    def stub(self) -> Any:
        """The stub of the next connection (round robin)."""
        self._turn += 1
        return self._stubs[self._turn % len(self._stubs)]

    def stub_at(self, index: int) -> Any:
        """Returns the stub of a fixed connection; consecutive indexes lead to different servers."""
        return self._stubs[index % len(self._stubs)]

    def channel_at(self, index: int) -> grpc.aio.Channel:
        """Returns the channel of `stub_at`."""
        return self._channels[index % len(self._channels)]

    async def close(self) -> None:
        """Closes the connections."""
        for channel in self._channels:
            await channel.close()

    async def call(self, rpc: str, request: Any, sent: tuple[str, dict[str, Any]]) -> str:
        """Makes and records one attempt; returns the outcome. Raises errors that a server must never return.

        After a rejected call, it waits for the retry delay that the server requests.
        """
        event, fields = sent
        call = self.recorder.sent(event, **fields)
        try:
            await getattr(self.stub, rpc)(request, timeout=CALL_SECONDS)
        except grpc.aio.AioRpcError as error:
            if not is_retryable(error) and error.code() not in OUTCOMES:
                raise
            outcome = OUTCOMES.get(error.code(), "refused")
            self.recorder.answered(call, outcome)
            if outcome == "refused":
                await wait_before_retry(error)
            return outcome
        self.recorder.answered(call, "ok")
        return "ok"

    async def call_until_known(self, rpc: str, request: Any, sent: tuple[str, dict[str, Any]]) -> str:
        """Repeats a call until its outcome is known."""
        while True:
            outcome = await self.call(rpc, request, sent)
            if outcome not in ("unknown", "refused"):
                return outcome
            await asyncio.sleep(RETRY_DELAY_SECONDS)


async def retry_read(read: Callable[[], Awaitable[T]]) -> T:
    """Repeats a read until the server responds."""
    while True:
        try:
            return await read()
        except grpc.aio.AioRpcError as error:
            if not is_retryable(error):
                raise
            await wait_before_retry(error)
