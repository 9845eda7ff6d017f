"""The disk gets back the space of deleted entries, and of tables that RocksDB has not deleted after a compaction."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from littlehorse._server.jobs.reclaimed_space import reclaim_space
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_options import is_flush_due
from tests.support.driver import eventually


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


def test_an_idle_store_frees_what_was_deleted(tmp_path: Path) -> None:
    """03/E-1518: without a search or further writes, as on a follower. A few deletions are not worth a flush."""
    store = Store(tmp_path, StoreMemory.share(64 << 20, 1))
    keys = [b"%03d" % number for number in range(100)]
    batch = store.new_batch()
    for key in keys:
        batch.put(key, os.urandom(60_000))
    store.write(batch)
    store.persist()
    for deleted in (keys[:5], keys[5:]):
        assert store._rocks.property_int_value("rocksdb.num-deletes-active-mem-table") == keys.index(deleted[0])
        batch = store.new_batch()
        for key in deleted:
            batch.delete(key)
        store.write(batch)
        reclaim_space(MetricSamples(), [store])
    eventually(lambda: not list(tmp_path.glob("*.sst")), "the tables are deleted")
    store.close()
    reclaim_space(MetricSamples(), [store])


def test_a_large_store_is_compacted_less_often() -> None:
    """03/E-1518: searches that pass many deletions do not wait that long."""
    for delay_reads, expected in ((False, [False, False, True]), (True, [False, True, True])):
        due = [is_flush_due(seconds, 5_000, 5_000, 1 << 30, delay_reads=delay_reads) for seconds in (9, 100, 130)]
        assert due == expected
