"""A member starts although its shards are busy."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest

from littlehorse._server.cluster import local_member
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.member_registry import ServerDescription
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import ServerEntry


def test_a_start_waits_for_a_busy_shard() -> None:
    """After a crash under load, a shard may need more time for its log than a reply may take."""
    replies: list[RpcError | list[bytes]] = [
        RpcError(Code.DEADLINE_EXCEEDED, "the engine did not answer in time"),
        [ServerEntry(number=2).SerializeToString()],
    ]

    def known_metadata(_prefix: bytes) -> list[bytes]:
        reply = replies.pop(0)
        if isinstance(reply, RpcError):
            raise reply
        return reply

    member = object.__new__(Membership)
    member._engine = SimpleNamespace(known_metadata=known_metadata)  # type: ignore[assignment]
    member._prefix = b""
    member.members = SimpleNamespace(  # type: ignore[assignment]
        of_this_cluster=lambda entries: {entry.number: entry for entry in entries}
    )
    assert [entry.number for entry in member._await_known_servers()] == [2]


@pytest.mark.parametrize(
    ("new_until", "peer_address", "is_expelled"), [(math.inf, "", True), (math.inf, "p:1", False), (0, "", False)]
)
def test_another_cluster_stops_only_a_new_server(new_until: float, peer_address: str, *, is_expelled: bool) -> None:
    """03/E-1496: any other one has data of its own, and reports the claim."""
    member, reasons = object.__new__(Membership), list[str]()
    member.this, member.new_until = ServerDescription(1, b"c", peer_address=peer_address), new_until
    member._expel = reasons.append  # type: ignore[assignment]
    member._claim = 0, ""
    member.on_expected_by("ff", 3)
    assert (bool(reasons), "expects its server 3" in member._claim[1]) == (is_expelled, not is_expelled)


def test_a_server_replaces_only_its_former_self(monkeypatch: pytest.MonkeyPatch) -> None:
    """A silent member with the same address has lost its data. An address that several members have is that of a load
    balancer."""
    addresses = {1: ["a:1", "lb:1"], 2: ["b:1", "lb:1"], 3: ["c:1"], 4: ["d:1"]}
    entries = {
        number: ServerEntry(number=number, addresses=found, peer_address="p:1") for number, found in addresses.items()
    }
    entries[5] = ServerEntry(number=5, addresses=["f:1"])
    member = object.__new__(Membership)
    member.members = SimpleNamespace(all=lambda: entries)  # type: ignore[assignment]
    member._silent_servers = lambda: {2: entries[2], 3: entries[3]}  # type: ignore[method-assign]
    member.this = SimpleNamespace(number=1)  # type: ignore[assignment]
    monkeypatch.setattr(local_member, "SILENCE_TIMEOUT", 0.01)
    assert member._former_selves(["c:1"]) == [3]
    assert member._former_selves(["b:1", "lb:1"]) == [2]
    assert member._former_selves(["lb:1", "d:1", "e:1"]) == []
    assert member._former_selves(["f:1"]) == [5], "it was killed while it joined"
