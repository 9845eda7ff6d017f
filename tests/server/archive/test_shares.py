"""Backups and restores in which no server has more than its share of the shards."""

from __future__ import annotations

import contextlib
import json
import time
from pathlib import Path

import pytest

from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.repository import Repository
from littlehorse._server.backup.restore.members import make_plan, restore_member
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.stored_state import KEY, load_applied
from tests.faults.backups import run_lh
from tests.server.archive.ledger import SECONDS, Ledger, Servers, stored
from tests.server.archive.moments import archived_until
from tests.support.driver import eventually

SHARDS = 4
ORDERS = [f"order-{number}" for number in range(12)]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_cluster_is_restored_and_backed_up_by_share(tmp_path: Path, address: str) -> None:
    """One server becomes four with three copies. These are backed up under load without a further replica, and that
    backup has everything that was acknowledged before it."""
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        first = servers.start("first", "--shards", str(SHARDS))
        ledger.connect(first)
        ledger.deploy()
        ledger.start(*ORDERS)
        ledger.pay(*ORDERS[:6])
        run_lh("backups", "create", tmp_path / "whole", address=first.address)
        first.kill()

        cluster = servers.restore(tmp_path / "whole", "member", 4)
        assert [len(stored(server.data_dir)) for server in cluster] == [3] * 4
        ledger.connect(cluster[0])
        assert ledger.runs() == set(ORDERS)
        ledger.finish(ORDERS[6:])
        ledger.deploy("later")
        with ledger.load("busy"):
            eventually(lambda: len(ledger.started) > 2 * len(ORDERS), "orders are started", SECONDS)
            started, paid = set(ledger.started), set(ledger.paid)
            run_lh("backups", "create", tmp_path / "pieces", address=cluster[0].address)
        pieces = list((tmp_path / "pieces").glob("server-*"))
        assert sorted(shard for piece in pieces for shard in stored(piece)) == list(range(SHARDS))
        assert not any("has a replica now" in server.log() for server in cluster)
        assert "No problems found" in run_lh("doctor", tmp_path / "pieces")
        _back_up_to_bucket(cluster[1].address, address)
        for server in cluster:
            server.kill()

        restore(address, tmp_path / "from-bucket")
        _compare_with_members(address, None, tmp_path / "from-bucket")
        ledger.connect(from_bucket := servers.start("from-bucket"))
        assert ledger.runs() == set(ledger.started)
        from_bucket.kill()

        restore(tmp_path / "pieces", tmp_path / "alone")
        _compare_with_members(tmp_path / "pieces", None, tmp_path / "alone")
        ledger.connect(servers.start("alone"))
        assert started <= ledger.runs() <= set(ledger.started)
        ledger.start("new", workflow="later")
        ledger.finish(ledger.runs() - paid)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_servers_get_the_same_moment_as_a_single_one(tmp_path: Path) -> None:
    """The plan reads one shard at a time, yet leads to the states of a replay of all together."""
    archive = tmp_path / "archive"
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        server = servers.start("first", "--shards", str(SHARDS))
        ledger.connect(server)
        ledger.deploy()
        run_lh("backups", "create", archive, "--follow", address=server.address)
        with ledger.load("busy"):
            eventually(lambda: len(ledger.started) > len(ORDERS), "orders are started", SECONDS)
            moment_ms, count = time.time_ns() // 1_000_000, len(ledger.started)
            eventually(lambda: len(ledger.started) > count + len(ORDERS), "more are started", SECONDS)
        archived_until(server.address, time.time_ns() // 1_000_000)
        run_lh("backups", "create", tmp_path / "other", address=server.address)
    restore(archive, tmp_path / "alone", moment_ms)
    plan = _compare_with_members(archive, moment_ms, tmp_path / "alone")
    assert plan.stat().st_mode & 0o077 == 0

    target = tmp_path / "refused"
    with pytest.raises(CopyError, match="servers 1 to 4, not 5"):
        restore_member(str(archive), plan, 5, target)
    make_plan(str(tmp_path / "other"), None, tmp_path / "other.plan", 3, 3)
    with pytest.raises(CopyError, match="is a continuous archive"):
        restore_member(str(archive), tmp_path / "other.plan", 1, target)
    with pytest.raises(CopyError, match="is damaged, or is not a plan"):
        restore_member(str(archive), next(archive.glob("*/archive.json")), 1, target)
    with pytest.raises(CopyError, match="need 5 servers"):
        make_plan(str(archive), moment_ms, target, 4, 5)
    assert not target.exists()


def _back_up_to_bucket(server: str, address: str) -> None:
    """The second backup deletes the expired first one, with its pieces."""
    run_lh("backups", "create", address, "--keep", "1s", address=server)
    run_lh("backups", "create", address, address=server)
    [name] = Repository(Bucket(address)).names()
    pieces = Repository(Bucket(f"{address}/pieces")).names()
    assert len(pieces) > 1
    assert {piece.partition("-")[0] for piece in pieces} == {name.partition("-")[0]}


def _compare_with_members(backup: Path | str, until_ms: int | None, alone: Path) -> Path:
    """Fills two servers of four, which have all shards between them; returns the plan."""
    plan = alone.with_suffix(".plan")
    make_plan(str(backup), until_ms, plan, 4, 3)
    found: dict[int, dict[bytes, bytes]] = {}
    for number in (1, 2):
        restore_member(str(backup), plan, number, alone.with_suffix(f".{number}"))
        found |= _records(alone.with_suffix(f".{number}"))
    assert found == _records(alone)
    return plan


def _records(data_dir: Path) -> dict[int, dict[bytes, bytes]]:
    """Returns the content of the run shards without their members, and checks that none has received what its sender
    has not sent."""
    with open_stores(DataDir(data_dir, SHARDS)) as stores:
        own = {shard: store for shard, store in enumerate(stores[:-1]) if store is not None}
        applied = {shard: load_applied(store) for shard, store in own.items()}
        records = {shard: dict(store.entries(b"", b"\xff")) for shard, store in own.items()}
    for shard, it in applied.items():
        assert all(it.received[source] <= applied[source].outbox_sequence for source in it.received if source in own)
        records[shard][KEY] = json.dumps([it.index, it.outbox_sequence, sorted(it.received.items())]).encode()
    return records
