"""Asks the servers at configured addresses whether they belong to a cluster, and to which one.

A server without data answers, too, while it waits for the others: see waiting_listener.py.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import grpc

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse
from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import GRPC_RESOURCE_EXHAUSTED_RETRY, LHConfig

ANSWER_TIMEOUT = 3.0
"""How long a server may take to answer. It answers from memory."""
WAITING_KEY = "lh-waiting"
"""Trailing metadata of a server without data: the random id of its process."""
BEGINNING_KEY = "lh-beginning"
"""Present as well if that server intends to begin a cluster."""


@dataclass(frozen=True, slots=True)
class Member:
    """A server that has data."""

    cluster: str
    """Identity of its cluster; empty if it does not say, for example because it refuses this caller."""
    server: int = 0
    """Its number in the cluster."""
    peer_address: str = ""
    """HOST:PORT where it listens for other servers now."""
    is_damaged: bool = False
    """Whether it has found damage in its data."""


@dataclass(frozen=True, slots=True)
class EmptyServer:
    """A server without data that waits for the others."""

    process: str
    """Random id of its process."""
    is_beginning: bool


@dataclass(frozen=True, slots=True)
class NoAnswer:
    """No server answers at the address, or it is still starting."""

    reason: str


Answer = Member | EmptyServer | NoAnswer


def ask(address: str, request: ClusterStatusRequest | None = None, timeout: float = ANSWER_TIMEOUT) -> Answer:
    """Asks the server at HOST:PORT, with the certificates and tokens of the LHC_ settings."""
    config = LHConfig()
    config.load({GRPC_RESOURCE_EXHAUSTED_RETRY: "False"})
    # Each question gets a new channel, because a reused channel would wait longer and longer before it reconnects.
    with config.establish_channel(server=address) as channel:
        try:
            status: ClusterStatusResponse = AdminClient(channel).call(
                RPC.ClusterStatus, request or ClusterStatusRequest(), timeout
            )
        except grpc.RpcError as error:
            return _answer_of(error)
    own = (entry.peer_address for entry in status.servers if entry.number == status.server)
    return Member(status.cluster, status.server, next(own, ""), status.is_damaged)


def ask_all(addresses: Sequence[str], timeout: float = ANSWER_TIMEOUT) -> dict[str, Answer]:
    """Asks all servers at the same time."""
    with ThreadPoolExecutor(max_workers=max(len(addresses), 1), thread_name_prefix="discovery") as executor:
        answers = executor.map(lambda address: ask(address, timeout=timeout), addresses)
        return dict(zip(addresses, answers, strict=True))


def _answer_of(error: grpc.RpcError) -> Answer:
    trailing = {item.key: str(item.value) for item in error.trailing_metadata() or ()}
    if WAITING_KEY in trailing:
        return EmptyServer(trailing[WAITING_KEY], BEGINNING_KEY in trailing)
    if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
        return NoAnswer(error.details() or error.code().name)
    # It refuses this caller, so it has data. An attempt to join reports the reason.
    return Member("")
