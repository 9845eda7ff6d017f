"""A running server opens further shards, unless that would endanger its data."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server import engine
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.placement.placement_delays import PlannedRound
from littlehorse._server.cluster.placement.server_loads import ServerCapacity, ServerState, ShardLoad
from littlehorse._server.cluster.resharding import shard_opener
from littlehorse._server.cluster.resharding.cluster_shards import ClusterShards
from littlehorse._server.cluster.resharding.shard_requests import split_shard
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_MEMBER, SERVER_REMOVED, ServerEntry
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest
from littlehorse._server.server import Server
from littlehorse._server.settings.config import from_arguments
from littlehorse._server.storage.stored_state import KEY, parse_applied
from littlehorse.shard.store import Store, StoreMemory
from tests.support.driver import eventually

TWO_SHARDS = AddShardsRequest(run_shards=2, first_voters=[1])


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Server]:
    """Yields a server with one shard."""
    server = Server(from_arguments(["--data-dir", str(tmp_path), "--listen", "127.0.0.1:0", "--shards", "1"], "test"))
    server.start()
    yield server
    assert server.stop() is None


def split(server: Server) -> None:
    """Requests a second shard."""
    services: Any = SimpleNamespace(
        stores=server._replicas.run_stores, definitions=server._cluster._definitions, wake_jobs=server._wake_jobs
    )
    split_shard(services, "0")


def test_no_shard_is_added_to_stores_without_a_slot_table(running: Server, tmp_path: Path) -> None:
    """After a crash, they would replay their logs with another number of shards."""
    with pytest.raises(RpcError, match="it has not caught up"):
        running._shard_opener.add_shards(TWO_SHARDS)
    assert engine.stored_run_shards(str(tmp_path)) == 1


def test_slot_tables_are_on_the_disk_before_the_directory_grows(
    running: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A reader of the files sees what a start after a crash would see."""
    write_run_shards, tables = engine.write_run_shards, []

    def read_and_write(data_dir: str, run_shards: int) -> None:
        for path in (tmp_path / "shards" / "0", tmp_path / "meta"):
            store = Store(path, StoreMemory.share(1 << 20, 1), read_only=True)
            tables.append(parse_applied(store.get_many([KEY])[0]).slot_table.shards)
            store.close()
        write_run_shards(data_dir, run_shards)

    monkeypatch.setattr(engine, "write_run_shards", read_and_write)
    split(running)
    eventually(lambda: len(running._cluster.slots()) == 2, "the new shard has slots")
    assert tables == [1, 1]


def test_a_split_waits_for_a_backup(running: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The status says why, and the split continues by itself."""
    monkeypatch.setattr(shard_opener, "COPY_TIMEOUT", 0.01)
    with running._replicas.all_stores(lambda: None):
        split(running)
        eventually(running._cluster.slot_problems, "the split waits")
        assert running._cluster.slot_problems() == [
            "the cluster gets 2 shards when server 1 can open them: it is making a backup or a copy of its data"
        ]
        assert engine.stored_run_shards(str(tmp_path)) == 1
    eventually(lambda: len(running._cluster.slots()) == 2, "the new shard has slots")
    assert running._cluster.slot_problems() == []


def test_a_failed_attempt_is_repeated(running: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """The store of the first attempt was closed, so the second one can open it."""
    write_run_shards, failures = engine.write_run_shards, [OSError("the disk has failed")]

    def fail_once(data_dir: str, run_shards: int) -> None:
        if failures:
            raise failures.pop()
        write_run_shards(data_dir, run_shards)

    monkeypatch.setattr(engine, "write_run_shards", fail_once)
    split(running)
    eventually(lambda: len(running._cluster.slots()) == 2, "the new shard has slots")
    assert not failures


def test_a_server_that_refuses_or_is_silent_does_not_delay_the_others() -> None:
    """Each of them is named, with what it needs."""
    asked: list[int] = []

    def call_server(server: int, *_: object) -> bytes:
        asked.append(server)
        if server == 2:
            raise RpcError(Code.FAILED_PRECONDITION, "its disk is nearly full")
        return b""

    parts: Any = SimpleNamespace(this=SimpleNamespace(number=1), run_stores=[0, 1], call_server=call_server)
    assert ClusterShards(parts, parts, parts, parts).add_shards([2, 3], [4], TWO_SHARDS) == [
        "the cluster gets 2 shards when server 4 answers: start it again, or remove it with `lh cluster remove 4`",
        "the cluster gets 2 shards when server 2 can open them: its disk is nearly full",
    ]
    assert asked == [2, 3]


@pytest.mark.parametrize(("planned", "expected"), [((1, 4, 5), [1, 4, 5]), ((1, 2, 3), [])])
def test_a_new_shard_gets_no_server_that_has_left(planned: tuple[int, ...], expected: list[int]) -> None:
    """03/E-1961: a server that leads the metadata again still has the plan of its earlier term."""
    entries = {
        number: ServerEntry(state=SERVER_REMOVED if number in (2, 3) else SERVER_MEMBER) for number in range(1, 6)
    }
    capacities = dict.fromkeys(planned, ServerCapacity("", ServerState.OPEN, 100 << 30))
    parts: Any = SimpleNamespace(
        this=SimpleNamespace(number=1),
        groups=list,
        known_servers=lambda: entries,
        plan=lambda: {0: PlannedReplicas(frozenset({1, 4, 5}))},
        latest_plan=PlannedRound(capacities, {0: ShardLoad(frozenset(planned), 0, 0.0)}, 3, {}, {}),
    )
    assert ClusterShards(parts, parts, parts, parts).first_voters(1) == expected
