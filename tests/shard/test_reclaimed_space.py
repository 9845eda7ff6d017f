"""A nearly full disk gets back the space of tables that RocksDB has not deleted after a compaction."""

from __future__ import annotations

from pathlib import Path

import pytest

from littlehorse.server.jobs.reclaimed_space import reclaim_space
from littlehorse.server.monitoring.metric_samples import MetricSamples
from littlehorse.shard.store import Store, StoreMemory


@pytest.mark.parametrize(
    ("disk_space", "has_obsolete_table", "flushes"), [(2, True, [0, 1]), (1, True, [0, 0]), (2, False, [0, 0])]
)
def test_a_lasting_obsolete_table_causes_a_flush(
    tmp_path: Path, disk_space: int, has_obsolete_table: bool, flushes: list[int]
) -> None:
    """RocksDB deletes obsolete tables after each flush. The store gets no entry by it."""
    store = Store(tmp_path, StoreMemory.share(1 << 20, 1))
    if has_obsolete_table:
        (tmp_path / "000999.sst").touch()
    counts = []
    for _ in flushes:
        sequence = store._rocks.latest_sequence_number()
        reclaim_space(MetricSamples([("lh_disk_space", [], disk_space)]), [store])
        counts.append(store._rocks.latest_sequence_number() - sequence)
        assert store._rocks.property_int_value("rocksdb.num-entries-active-mem-table") == 0
    assert (counts, store.scan(b"", b"\xff\xff", 1)) == (flushes, [])
    store.close()
