"""A finished order takes little of the disk, although it keeps every state for reruns."""

from pathlib import Path

import pytest

from bench.peers.programs.business import new_order
from bench.peers.programs.own_workflows import checkout
from tests.durable.waiting_server import site_at
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

ORDERS = 200
BYTES_PER_ORDER_MAX = 3_000


@pytest.mark.slow
def test_a_finished_order_keeps_at_most_three_kilobytes(tmp_path: Path) -> None:
    """The store is compacted first, because a slower machine flushes more entries that are deleted afterwards."""
    from littlehorse.shard.store import Store, StoreMemory  # the SDK alone collects this module too

    server = ServerProcess(tmp_path, "--shards", "1")
    server.start()
    try:
        with site_at(server, [checkout]) as site:
            for run in [site.client.start(checkout, new_order(number)) for number in range(ORDERS)]:
                run.result(timeout=DEADLINE_SECONDS)
    finally:
        server.terminate()
    folder = tmp_path / "shards" / "0"
    store = Store(folder, StoreMemory.share(64 << 20, stores=1))
    position: bytes | None = b""
    while position is not None:
        position = store.remove_deleted(position)
    store.close()
    assert 1_000 < sum(table.stat().st_size for table in folder.glob("*.sst")) / ORDERS <= BYTES_PER_ORDER_MAX
