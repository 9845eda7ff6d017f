"""Splits a shard, moves replicas or makes a backup while servers are sick. Failed requests are repeated."""

from __future__ import annotations

import contextlib
import random
import shutil
import tempfile
from pathlib import Path

import grpc

from littlehorse.client import Client
from tests.faults.backups import lh, run_lh
from tests.server.cluster.live.nemesis.customers import Customers, connect, search
from tests.server.cluster.live.nemesis.scene import SIZE, STATUS_PAUSE, Scene
from tests.server.cluster.live.servers import EXIT_CONFIG, JOIN_SECONDS, MEMORY, is_running
from tests.support.driver import ServerProcess, eventually

BACKUP_PAUSE = 3.0


def split(scene: Scene, _customers: Customers, rng: random.Random) -> None:
    """Splits the largest shard."""
    view = eventually(scene.view, "a server answers", JOIN_SECONDS, STATUS_PAUSE)
    largest, new = max(view.shards, key=lambda shard: view.groups[shard].slots), str(len(view.shards) - 1)

    def has_runs() -> bool:
        if (view := scene.view()) is None:
            return False
        if new not in view.shards and not any(report.wanted_shards for report in view.reports.values()):
            _request(scene, rng, "SplitShard", shard=largest)
        return new in view.shards and view.groups[new].slots > 0

    eventually(has_runs, f"shard {new} has runs", JOIN_SECONDS, STATUS_PAUSE)


def move(scene: Scene, _customers: Customers, rng: random.Random) -> None:
    """Adds a fourth server, which gets its share of the replicas, or removes it again."""
    servers = scene.servers
    if len(servers.servers) == SIZE:
        added = servers.add(through=scene.addresses)
        number = servers.number(added)
        eventually(
            lambda: (view := scene.view()) and view.stored(number), "it gets replicas", JOIN_SECONDS, STATUS_PAUSE
        )
        return
    fourth = servers.servers[SIZE]

    def has_ended() -> bool:
        _request(scene, rng, "RemoveServer", server=scene.numbers[SIZE])
        return not is_running(fourth)

    eventually(has_ended, "the fourth server ends after its removal", JOIN_SECONDS, STATUS_PAUSE)
    assert fourth.process.returncode == EXIT_CONFIG, fourth.log()[-2000:]
    servers.servers.pop().kill()
    shutil.rmtree(fourth.data_dir)


def _request(scene: Scene, rng: random.Random, rpc: str, **fields: object) -> None:
    with contextlib.suppress(grpc.RpcError):  # the caller looks at the effect, and asks again
        scene.servers.call_admin(rng.choice(scene.servers.servers[:SIZE]), rpc, **fields)


def back_up(scene: Scene, customers: Customers, _rng: random.Random) -> None:
    """Makes a backup, whose restored server must have all payments that were acknowledged before."""
    acknowledged = set(customers.acknowledged)
    with tempfile.TemporaryDirectory(dir=scene.folder) as scratch:

        def make() -> Path | None:
            backup = Path(tempfile.mkdtemp(dir=scratch)) / "backup"
            return backup if lh("backups", "create", backup, address=scene.addresses).returncode == 0 else None

        restored = ServerProcess(Path(scratch) / "restored", *MEMORY, "--split", "off")
        run_lh(
            "backups", "restore", eventually(make, "a backup succeeds", JOIN_SECONDS, BACKUP_PAUSE), restored.data_dir
        )
        try:
            with connect(restored.start()) as config, Client(config) as client:
                lacking = acknowledged.difference(search(client))
        finally:
            restored.kill()
    assert not lacking, f"a backup lacks {sorted(lacking)[:5]}"


CHANGES = {"split": split, "move": move, "backup": back_up}
