"""Kills, rolling restarts and damage while a key comes into use or is replaced (10/E-9314, E-9316)."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse.model import COMPLETED
from tests.faults.backups import check_run, run_lh
from tests.faults.disks import contains
from tests.faults.load_client import LoadClient
from tests.faults.test_kill import RECOVERY_SECONDS, STEPS, deploy
from tests.server.archive.ledger import SECONDS, Ledger, Servers
from tests.server.cluster.live.servers import cluster
from tests.server.encryption.keys import Key, encrypted
from tests.support.driver import eventually

Give = Callable[..., None]
RUNS_IN_FLIGHT = 200

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


def test_kills_while_a_key_comes_and_is_rotated(servers: Servers, give: Give) -> None:
    """Every acknowledged run completes, each step is counted once, and no task is delivered twice."""
    rng, keys = random.Random(0), list[Key]()
    server = servers.start("first", "--shards", "2", has_small_log=False)
    config = deploy(server.address)

    async def scenario() -> LoadClient:
        load = LoadClient(server.address, "count", "add-one", STEPS)
        await load.start(RUNS_IN_FLIGHT, starters=8, pollers=16)
        try:
            await load.wait_until(lambda: load.reports >= 3000, RECOVERY_SECONDS)
            for kill in range(12):
                if kill in (0, 6, 8, 10):
                    keys.insert(0, Key())
                    give(*keys)
                # A conversion begins with the start, and a rotation within a second.
                await asyncio.sleep(rng.uniform(0, 1.5))
                server.kill()
                await asyncio.to_thread(server.start)
            await load.stop_starting()
            ended = await load.wait_finished(load.acknowledged, RECOVERY_SECONDS)
            load.check()
            assert {run.status for run in ended} == {COMPLETED}
        finally:
            await load.stop()
        return load

    load = asyncio.run(scenario())
    assert set(load.deliveries.values()) == {1}
    encrypted(server.address, keys[0])
    server.kill()
    give(keys[0])
    run_lh("doctor", server.data_dir)
    server.start()
    for run in load.acknowledged:
        check_run(config.stub(), run)


def test_a_cluster_gets_a_key_one_server_at_a_time(
    tmp_path: Path, servers: Servers, ledger: Ledger, give: Give
) -> None:
    """It then rotates the key, heals a changed byte, and is restored to several servers from a backup."""
    old, new = Key(), Key()
    with cluster(tmp_path, 3, shards=2) as members:
        members.start_first()
        members.grow()
        ledger.connect(members.servers[0])
        ledger.deploy()
        give(old)
        for at, server in enumerate(members.servers):
            ledger.connect(members.servers[at - 1])
            with ledger.load(f"c7d1a94e0b3f5826e4a7d90c1b5f38e2-{at}"):
                server.terminate()
                server.start()
                members.wait_for_voters()
        assert len(encrypted(members.servers[0].address, old)) == 3
        give(new, old)
        encrypted(members.servers[0].address, new)
        give(new)
        damaged = members.servers[2]
        damaged.terminate()
        table = max((damaged.data_dir / "shards" / "0").glob("*.sst"), key=lambda it: it.stat().st_size)
        table.write_bytes((content := table.read_bytes())[:50] + bytes([content[50] ^ 1]) + content[51:])
        damaged.start()
        eventually(lambda: "has replaced itself" in damaged.log(), "the server heals", SECONDS)
        members.wait_for_voters()
        encrypted(members.servers[0].address, new)
        run_lh("backups", "create", tmp_path / "backup", address=damaged.address)
    restored = servers.restore(tmp_path / "backup", "restored", 3)
    assert not contains(tmp_path / "backup", ledger.started[:3])
    ledger.connect(restored[0])
    assert ledger.runs() == set(ledger.started)
    encrypted(restored[0].address, new)
