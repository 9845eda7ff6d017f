"""Calls the servers of a cluster as a client does that repeats a failed call at another server, and records waits."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import grpc
from google.protobuf.message import Message

from littlehorse._connection.admin.client import is_admin_rpc, rpc_on
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.probe import ALONE

CALL_SECONDS = 15.0
GIVE_UP_SECONDS = 600.0
"""Longer than the recovery of a lost shard on a busy machine."""
RETRY_SECONDS = 0.02
RETRY_SECONDS_MAX = 1.0
REPEATED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)


@dataclass(frozen=True, slots=True)
class Wait:
    """From the first attempt of a call to its response, in seconds of `time.monotonic`."""

    rpc: str
    sent: float
    ended: float
    address: str
    """The server that has responded."""
    errors: tuple[str, ...]
    """Outcomes of the earlier attempts, each once."""


@dataclass
class Caller:
    """A client that several threads may use."""

    addresses: Callable[[], list[str]]
    waits: list[Wait] = field(default_factory=list)
    _channels: dict[str, tuple[grpc.Channel, LittleHorseStub]] = field(default_factory=dict)

    def call(self, rpc: str, request: Message, *, is_repeated: bool = False) -> Any:
        """Returns the response; None if an earlier attempt, or call if `is_repeated`, has already created the object.

        Raises AssertionError if a server rejects the call, or none responds for minutes.
        """
        sent, errors = time.monotonic(), Counter[str]()
        while True:
            address = random.choice(self.addresses())
            try:
                response = self._method(address, rpc)(request, timeout=CALL_SECONDS)
                break
            except grpc.RpcError as error:
                if error.code() is grpc.StatusCode.ALREADY_EXISTS and (errors or is_repeated):
                    response = None
                    break
                text = f"{error.code().name}: {error.details()}"
                if error.code() not in REPEATED:
                    raise AssertionError(f"{rpc} of {request} at {address}: {text}") from error
                errors[f"{address} {text[:120]}"] += 1
            assert time.monotonic() - sent < GIVE_UP_SECONDS, f"{rpc} of {request} gets no response: {errors}"
            time.sleep(min(RETRY_SECONDS + (time.monotonic() - sent) / 20, RETRY_SECONDS_MAX))
        self.waits.append(Wait(rpc, sent, time.monotonic(), address, tuple(errors)))
        return response

    def _method(self, address: str, rpc: str) -> Any:
        if address not in self._channels:
            channel = grpc.insecure_channel(address, options=[*CHANNEL_OPTIONS, *ALONE])
            self._channels.setdefault(address, (channel, LittleHorseStub(channel)))
        channel, stub = self._channels[address]
        return rpc_on(channel, rpc) if is_admin_rpc(rpc) else getattr(stub, rpc)

    def close(self) -> None:
        """Closes all connections."""
        for channel, _ in self._channels.values():
            channel.close()
