"""Controls the clock of a server that was started with `--movable-clock` (docs/spec/11-interfaces.md)."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.debugger import is_debugged
from littlehorse._connection.proxies import channel_options
from littlehorse._connection.real_time import protect_deadlines

_SERVICE = "/littlehorse.testing.Clock/"
_DEBUGGER_PATIENCE_SECONDS = 3600
"""A task may stay at a breakpoint for this long before the clock moves on."""


def now(address: str) -> datetime:
    """Returns the time of the server at HOST:PORT, in UTC. Raises RuntimeError with the server's message."""
    return _call(address, "Now", Empty(), None)


def skip(address: str, by: timedelta, patience: float | None) -> datetime:
    """Advances the clock by a duration, and returns the new time.

    `patience` is the real time in seconds for which the server waits for a running task before the clock moves on.
    Raises ValueError if the new time would be in the past, and RuntimeError for any other error of the server.
    """
    duration = Duration()
    duration.FromTimedelta(by)
    return _call(address, "Skip", duration, patience)


def skip_to(address: str, moment: datetime, patience: float | None) -> datetime:
    """Advances the clock to a moment, which must have a time zone."""
    if moment.tzinfo is None:
        raise ValueError(f"{moment} has no time zone: write datetime(2030, 1, 31, tzinfo=UTC), for example")
    timestamp = Timestamp()
    timestamp.FromDatetime(moment)
    return _call(address, "SkipTo", timestamp, patience)


def require_no_loop(advice: str = "write `await server.async_skip(...)`") -> None:
    """Raises RuntimeError inside an event loop, because blocking it would block the workers in it, too."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise RuntimeError(f"This would stop the event loop and its workers: {advice}")


def _call(address: str, method: str, request: Duration | Timestamp | Empty, patience: float | None) -> datetime:
    if patience is None and is_debugged():
        patience = _DEBUGGER_PATIENCE_SECONDS
    metadata = () if patience is None else (("patience-ms", str(round(patience * 1000))),)
    with grpc.insecure_channel(address, channel_options(address)) as channel:
        protect_deadlines()
        call = channel.unary_unary(
            _SERVICE + method,
            request_serializer=type(request).SerializeToString,
            response_deserializer=Timestamp.FromString,
        )
        try:
            response: Timestamp = call(request, metadata=metadata)
        except grpc.RpcError as error:
            kind = ValueError if error.code() == grpc.StatusCode.INVALID_ARGUMENT else RuntimeError
            raise kind(error.details()) from error
    return response.ToDatetime(UTC)
