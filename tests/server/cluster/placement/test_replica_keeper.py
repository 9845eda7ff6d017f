"""Problems of a server that cannot get its replicas."""

from __future__ import annotations

import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import zstandard

from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.placement import replica_keeper
from littlehorse._server.cluster.placement.replica_keeper import FAILURES_REPORTED, CopyProgress, ReplicaKeeper
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import (
    GroupMembersResponse,
    PrepareReplicaResponse,
    ReadReplicaResponse,
)
from tests.support.driver import DEADLINE_SECONDS


def test_only_lasting_failures_are_problems() -> None:
    """Shards often change their leader or members for a moment. Lack of space does not pass by itself."""
    nothing: Any = None
    keeper = ReplicaKeeper(1, nothing, nothing, dict)
    for _ in range(FAILURES_REPORTED - 1):
        keeper._on_failure(RpcError(Code.UNAVAILABLE, "Shard 5 is changing its leader."))
        assert keeper.problems == []
    keeper._on_failure(RpcError(Code.UNAVAILABLE, "Shard 5 is changing its leader."))
    assert keeper.problems == ["the replicas of this server are not as planned: Shard 5 is changing its leader"]
    full = ReplicaKeeper(1, nothing, nothing, dict)
    full._on_failure(OSError("shard 3 needs 100 MiB, but only 50 MiB are free"))
    assert "only 50 MiB are free" in full.problems[0]


def test_a_copy_reports_its_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Operators see how much has arrived. The copy pauses after each chunk, to keep its rate."""
    seen = []
    progress = CopyProgress(5, source=2)
    chunk = bytes(1000)

    class Source:
        def call_server(self, server: int, rpc: str, _request: bytes, _timeout_ms: int) -> bytes:
            assert server == 2
            if rpc == "PrepareReplicaRequest":
                return PrepareReplicaResponse(files={"1.sst": 3000, "2.sst": 1000}).SerializeToString()
            seen.append((progress.copied_bytes, progress.total_bytes))
            return ReadReplicaResponse(chunk=zstandard.ZstdCompressor().compress(chunk)).SerializeToString()

    engine: Any = Source()
    nothing: Any = None
    keeper, pauses = ReplicaKeeper(1, nothing, engine, dict), list[float]()
    monkeypatch.setattr(replica_keeper, "time", SimpleNamespace(monotonic=lambda: 0.0))
    monkeypatch.setattr(keeper._stopping, "wait", pauses.append)
    monkeypatch.setattr(replica_keeper, "verify_table", lambda _path: None)
    assert keeper._fetch_round(progress, tmp_path) == 4000
    assert pauses == [1000 / replica_keeper.COPY_BYTES_PER_SECOND] * 4
    assert seen == [(0, 4000), (1000, 4000), (2000, 4000), (3000, 4000)]
    assert progress.copied_bytes == 4000


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_damaged_leader_is_not_asked_again(tmp_path: Path, *, is_refused: bool) -> None:
    """03/E-1490: an earlier release sends its damage, and this one refuses."""

    def call_server(_server: int, rpc: str, *_: object) -> bytes:
        if rpc == "PrepareReplicaRequest":
            return PrepareReplicaResponse(files={"1.sst": 1000}).SerializeToString()
        if is_refused:
            raise RpcError(Code.FAILED_PRECONDITION, "This server has damaged data: ask another one.")
        return ReadReplicaResponse(chunk=zstandard.ZstdCompressor().compress(bytes(1000))).SerializeToString()

    engine: Any = SimpleNamespace(call_server=call_server, leader=lambda _shard: 2)
    keeper, planned = ReplicaKeeper(1, engine, engine, dict), frozenset({1, 2, 3})
    assert keeper._choose_source(5, planned) == 2
    with pytest.raises(RpcError, match="Server 2 has a damaged replica of shard 5"):
        keeper._fetch_round(CopyProgress(5, source=2), tmp_path)
    assert (keeper._choose_source(5, planned), keeper._choose_source(6, planned)) == (3, 2)
    with pytest.raises(OSError, match="damaged on all servers"):
        keeper._choose_source(5, frozenset({1, 2}))


def test_a_replica_is_deleted_as_soon_as_the_leader_confirms_its_departure(monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader is not asked while the group is as before. Shard 1 is one that this server is yet to get."""
    own_voters, answers, deleted = [1, 2, 3], list[list[int] | None](), list[int]()

    def call_leader(*_: object) -> bytes:
        if (members := answers.pop(0)) is None:
            raise RpcError(Code.UNAVAILABLE, "Shard 0 is changing its members.")
        return GroupMembersResponse(servers=members).SerializeToString()

    engine: Any = SimpleNamespace(
        group_statuses=lambda: [GroupStatus(0, 2, 1, frozenset(own_voters), frozenset(), False, 9, 9)],
        leader=lambda _shard: 2,
        call_leader=call_leader,
    )
    stores: Any = {0: object()}
    plan = {0: PlannedReplicas(frozenset({2, 3, 4})), 1: PlannedReplicas(frozenset({1, 2, 3}))}
    keeper = ReplicaKeeper(1, stores, engine, lambda: plan)
    monkeypatch.setattr(keeper, "_delete", deleted.append)
    assert keeper.delete_departed()
    own_voters[:] = [2, 3, 4]
    answers += [None, [1, 2, 3], [2, 3, 4]]
    with pytest.raises(RpcError):
        keeper.step()
    for expected in ([], [0]):
        keeper.delete_departed()
        keeper._deletions[0].result(DEADLINE_SECONDS)
        assert deleted == expected
    keeper.stop()


def test_a_server_that_is_no_member_deletes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1850: no group and no plan has its number."""
    engine: Any = SimpleNamespace(
        group_statuses=lambda: [GroupStatus(0, 2, 1, frozenset({1, 2, 3}), frozenset(), False, 9, 9)],
        leader=lambda _shard: 2,
        call_leader=lambda *_: GroupMembersResponse(servers=[1, 2, 3]).SerializeToString(),
    )
    stores: Any = {0: object()}
    keeper = ReplicaKeeper(7, stores, engine, lambda: {0: PlannedReplicas(frozenset({1, 2, 3}))}, is_member=bool)
    monkeypatch.setattr(keeper, "_delete", stores.pop)
    keeper.step()
    assert stores


def test_a_slow_deletion_delays_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """Calls for a shard wait as long as this server has a replica that is out of its group."""
    engine: Any = SimpleNamespace(
        group_statuses=lambda: [
            GroupStatus(shard, 0, 1, frozenset({2, 3, 4}), frozenset(), False, 9, 9) for shard in (0, 1)
        ],
        leader=lambda _shard: 2,
        call_leader=lambda *_: GroupMembersResponse(servers=[2, 3, 4]).SerializeToString(),
    )
    stores: Any = {0: object(), 1: object()}
    keeper = ReplicaKeeper(1, stores, engine, lambda: dict.fromkeys(stores, PlannedReplicas(frozenset({2, 3, 4}))))
    both_have_begun = threading.Barrier(len(stores) + 1, timeout=DEADLINE_SECONDS)
    monkeypatch.setattr(keeper, "_delete", lambda _shard: both_have_begun.wait())
    keeper.delete_departed()
    both_have_begun.wait()
    keeper.stop()
    assert [deletion.exception() for deletion in keeper._deletions.values()] == [None, None]
