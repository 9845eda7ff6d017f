"""Servers keep their memory limit while one of them gets a replica."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from littlehorse.shard.store import Store, StoreMemory
from tests.cluster.servers import JOIN_SECONDS, cluster
from tests.support.driver import eventually

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not Path("/proc/self").exists(), reason="needs /proc")]

LIMIT_MIB = 256


def test_a_copy_stays_within_the_limit(tmp_path: Path) -> None:
    """03/E-1519: the copy has 200 MiB, under keys that the machine does not use."""
    with cluster(tmp_path, size=2) as servers:
        first, second = servers.servers
        for server in servers.servers:
            server.arguments += ("--memory-limit", f"{LIMIT_MIB}MiB")
        servers.start_first()
        first.terminate()
        store = Store(first.data_dir / "shards" / "0", StoreMemory.share(64 << 20, 1))
        for table in range(25):
            batch = store.new_batch()
            for entry in range(32):
                batch.put(bytes([0xFE, table, entry]), os.urandom(256 << 10))
            store.write(batch)
            store.persist()
        store.close()
        first.start()
        servers.join(second)
        eventually(lambda: "has a replica now" in second.log(), "the copy is complete", JOIN_SECONDS)
        for server in servers.servers:
            [peak_kib] = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())
            assert int(peak_kib) >> 10 <= LIMIT_MIB
