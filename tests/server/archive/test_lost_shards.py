"""Shards that have lost their majority are recovered alone, and agree with the others again."""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from littlehorse._server.backup.archive_directory import parts_of
from littlehorse._server.backup.restore import members
from littlehorse.model import LHStatus
from tests.faults.backups import lh, run_lh
from tests.server.archive.ledger import EVENT, LIMIT, PERMITS, SECONDS, Ledger, Servers, shard_of, stored
from tests.server.cluster.live.servers import wait_expelled
from tests.support.driver import ServerProcess, eventually

SHARDS = 2
CLIENTS = 8


def _orders(prefix: str, run_shard: int, key_shard: int) -> Iterator[str]:
    """Yields ids of orders whose run and correlation key are in these shards."""
    for id in (f"{prefix}-{number}" for number in itertools.count()):
        if (shard_of(id, SHARDS), shard_of(f"{EVENT}/{id}", SHARDS)) == (run_shard, key_shard):
            yield id


def _crossing(prefix: str, count: int) -> list[str]:
    """Returns so many orders of each shard whose keys are in the other one."""
    pairs = zip(_orders(prefix, 0, 1), _orders(prefix, 1, 0), strict=True)
    return [id for pair in itertools.islice(pairs, count) for id in pair]


def _cluster(folder: Path, servers: Servers, ledger: Ledger, placed: dict[int, list[int]]) -> list[ServerProcess]:
    """Starts servers with these shards, by way of a backup: that takes less time than joins and moves."""
    first = servers.start("first", "--shards", str(len(placed)))
    ledger.connect(first)
    ledger.deploy()
    run_lh("backups", "create", folder / "empty", address=first.address)
    first.kill()
    count = max(map(max, placed.values()))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(members, "place", lambda *_: dict(placed))
        members.make_plan(str(folder / "empty"), None, folder / "plan", count, 3)
    cluster: list[ServerProcess] = []
    for number in range(1, count + 1):
        members.restore_member(str(folder / "empty"), folder / "plan", number, folder / f"server-{number}")
        others = ("--servers", ",".join(server.address for server in cluster)) if cluster else ()
        cluster.append(servers.start(f"server-{number}", *others))
    ledger.connect(cluster[0])
    return cluster


def _preview(server: ServerProcess, *options: str | Path) -> str:
    """Waits until the command has noticed the loss; returns what it says without --unsafe."""

    def says() -> str:
        outcome = lh("cluster", "recover-shards", server.data_dir, *options)
        is_known = "continues from" in outcome.stderr or "No running server" in outcome.stderr
        return outcome.stderr if is_known and outcome.returncode else ""

    return eventually(says, "the shard counts as lost", SECONDS)


def _archive(cluster: list[ServerProcess], archive: Path) -> None:
    """Writes an archive that ends now."""
    run_lh("backups", "create", archive, "--follow", address=cluster[0].address)

    def is_complete() -> bool:
        parts = [part.manifest for part in parts_of(archive)]
        return len(parts) == len(cluster) and all(it.copies and it.copies[0].first_ms <= it.last_ms for it in parts)

    eventually(is_complete, "all stores are copied", SECONDS)
    run_lh("backups", "create", "--no-follow", address=cluster[0].address)
    eventually(lambda: not any((it.data_dir / "archive.json").exists() for it in cluster), "it has ended", SECONDS)


def _await_copies(cluster: list[ServerProcess], shard: int) -> None:
    eventually(lambda: sum(shard in stored(it.data_dir) for it in cluster) == 3, "it has three copies", SECONDS)


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_shards_continue_from_their_last_replicas(tmp_path: Path) -> None:
    """Nothing that the replicas on two servers have is lost, and a former server is refused."""
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        cluster = _cluster(tmp_path, servers, ledger, {0: [1, 2, 3], 1: [3, 4, 5], 2: [2, 4, 5]})
        orders = [f"order-{number}" for number in range(10)]
        ledger.start(*orders)
        ledger.pay(*orders[:4])
        eventually(lambda: ledger.permits() == (PERMITS, 4 - PERMITS), "four orders are paid", SECONDS)
        assert "nothing was changed" in run_lh("cluster", "recover-shards", cluster[0].data_dir, "--unsafe", "--yes")
        # The replicas of a server have everything that was acknowledged before its search.
        for server in cluster[1:3]:
            ledger.connect(server)
            assert ledger.runs() == set(orders)
        ledger.connect(cluster[0])
        for server in cluster[3:]:
            server.kill()

        meanwhile = next(
            id for id in map(str, itertools.count()) if shard_of(id, 3) == 0 != shard_of(f"{EVENT}/{id}", 3)
        )
        ledger.start(meanwhile)
        preview = _preview(cluster[0])
        assert "Shard 1 continues from its replica on server 3" in preview
        assert "Shard 2 continues from its replica on server 2" in preview
        assert "never be started with their old data: 4, 5." in preview
        run_lh("cluster", "recover-shards", cluster[0].data_dir, "--unsafe", "--yes")
        assert ledger.runs() == {*orders, meanwhile}
        ledger.finish([*orders[4:], meanwhile])
        assert set(ledger.shipped.values()) == {1}
        _await_copies(cluster[:3], 1)
        _await_copies(cluster[:3], 2)
        with contextlib.suppress(AssertionError):  # it may end before it is ready
            cluster[3].start()
        wait_expelled(cluster[3])


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("is_recovered", [False, True], ids=["restarted", "recovered"])
def test_a_returning_shard_knows_what_was_deployed_meanwhile(tmp_path: Path, is_recovered: bool) -> None:
    """02/G-4: clients repeat their starts throughout the outage, and none is told that the workflow is missing."""
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger, ThreadPoolExecutor(CLIENTS) as clients:
        cluster = _cluster(tmp_path, servers, ledger, {0: [1, 2, 3], 1: [3, 4, 5]})
        ledger.connect(cluster[2])
        assert ledger.runs() == set()
        for server in cluster[3:]:
            server.kill()
        ledger.deploy("later")
        orders = list(itertools.islice(_orders("order", 1, 1), CLIENTS))
        starts = clients.map(partial(ledger.start, workflow="later"), orders)
        if is_recovered:
            _preview(cluster[0])
            run_lh("cluster", "recover-shards", cluster[0].data_dir, "--unsafe", "--yes")
        else:
            cluster[3].start()
        list(starts)
        assert ledger.runs() == set(orders)


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("has_pool", [True, False], ids=["with-the-pool-from-a-backup", "without-it-from-an-archive"])
def test_a_shard_goes_back_to_a_backup(tmp_path: Path, has_pool: bool) -> None:
    """After the backup, events, permits and definitions have passed between the shards. Every run that still exists
    ends, no permit is left, and new runs get their messages."""
    pool = shard_of(f"//{LIMIT}//", SHARDS)
    lost, kept = (pool, 1 - pool) if has_pool else (1 - pool, pool)
    with Servers(tmp_path) as servers, contextlib.closing(Ledger()) as ledger:
        # The sixth server has no vote for the metadata, which keep their majority.
        cluster = _cluster(tmp_path, servers, ledger, {kept: [1, 2, 3], lost: [4, 5, 6]})
        early, late = _crossing("early", 4), _crossing("late", 3)
        ledger.start(*early)
        ledger.pay(*early[:4])
        ledger.start(erased := next(id for id in _crossing("erased", 1) if shard_of(id, SHARDS) == lost))
        eventually(lambda: ledger.permits() == (PERMITS, 4 - PERMITS), "four orders are paid", SECONDS)
        run_lh("backups", "create", tmp_path / "backup", address=cluster[0].address) if has_pool else _archive(
            cluster, tmp_path / "backup"
        )

        run_lh("erase", "--where", "customer=gone", "--run", erased, address=cluster[0].address)
        for _ in range(3):
            ledger.report(ledger.take())
        ledger.deploy("later")
        ledger.start(*late, workflow="later")
        ledger.pay(*early[4:6], *late[:4])
        eventually(lambda: ledger.permits() == (PERMITS, 7 - PERMITS), "ten orders are paid", SECONDS)
        shipped = set(ledger.shipped)
        for server in cluster[3:]:
            server.kill()

        assert "name a backup" in _preview(cluster[0])
        assert (
            "another cluster"
            in lh("cluster", "recover-shards", cluster[0].data_dir, "--from", tmp_path / "empty").stderr
        )
        options = ("--from", tmp_path / "backup", "--unsafe", "--yes", "--output", "json")
        outcome = lh("cluster", "recover-shards", cluster[0].data_dir, *options)
        assert outcome.returncode == 0, outcome.stderr
        assert "Some of its work is certainly lost" in outcome.stderr
        assert json.loads(outcome.stdout)["removedServers"] == [4, 5, 6]

        eventually(lambda: erased not in ledger.runs(), "the erasure is repeated (10/E-9301)", SECONDS)
        assert ledger.runs() == {*early, *(id for id in late if shard_of(id, SHARDS) == kept)}
        assert ledger.runs(LHStatus.COMPLETED) == {id for id in shipped if shard_of(id, SHARDS) == kept}
        new = _crossing("new", 1)
        ledger.start(*new, workflow="later")
        # No event is put twice: those that the recovered shard has lost had reached their runs.
        ledger.finish(ledger.runs() - ledger.paid)
        assert all(count == 1 for id, count in ledger.shipped.items() if shard_of(id, SHARDS) == kept)
        _await_copies(cluster[:3], lost)
        for server in cluster[:3]:
            server.terminate()
    assert "No problems found" in run_lh("doctor", cluster[0].data_dir)
