"""A store with a damaged table knows it, sends no copy, and does not blame the disk's space."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse._server.cluster.transfer.file_chunks import read_chunk
from littlehorse._server.errors import RpcError
from littlehorse.shard.batches import TableBatch
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import StoreDamaged
from littlehorse.shard.table_check import verify_table
from tests.faults.data_dirs import flip
from tests.support.driver import eventually


def write_table(store: Store, entries: int) -> None:
    batch = store.new_batch()
    for number in range(entries):
        batch.put(b"%04d" % number, os.urandom(100))
    store.write(batch)
    store.persist()


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """A store with one table, which was sound until a bit flipped in its middle."""
    store = Store(tmp_path / "store", StoreMemory.share(0, 1))
    write_table(store, 1000)
    (table,) = store.path.glob("*.sst")
    verify_table(table)
    flip(table, table.stat().st_size // 2)
    yield store
    with contextlib.suppress(StoreDamaged):
        store.close()


def test_a_damaged_table_is_not_sent(store: Store, tmp_path: Path) -> None:
    """03/E-1490: nor is any other file of that store from then on."""
    store.checkpoint(copy := tmp_path / "copy")
    assert read_chunk(copy / "CURRENT", 0, store)
    for file in (*copy.glob("*.sst"), copy / "CURRENT"):
        with pytest.raises(RpcError, match="FAILED_PRECONDITION: This server has damaged data"):
            read_chunk(file, 0, store)
    assert f"the store in {store.path} is damaged (Corruption: block checksum mismatch" in str(store.damage)


@pytest.mark.parametrize("has_values", [True, False])
def test_the_table_of_a_large_batch_is_sound_until_a_bit_flips(tmp_path: Path, has_values: bool) -> None:
    """03/E-1490: it is written outside of RocksDB, and has no name of a column family."""
    with contextlib.closing(Store(tmp_path / "store", StoreMemory.share(0, 1))) as store:
        batch = store.new_batch(1 << 30)
        assert isinstance(batch, TableBatch)
        for key in sorted(os.urandom(50) for _ in range(2000)):
            batch.put(key, os.urandom(100)) if has_values else batch.delete(key)
        store.write(batch)
        (table,) = store.path.glob("*.sst")
        sound = table.read_bytes()
        verify_table(table)
        assert table.read_bytes() == sound
    for tenth in range(10):
        table.write_bytes(sound)
        flip(table, len(sound) * tenth // 10)
        with pytest.raises(StoreDamaged):
            verify_table(table)


def test_a_search_records_the_damage_that_it_meets(store: Store) -> None:
    """03/E-1491."""
    with store.view() as view, pytest.raises(StoreDamaged):
        list(view.scan(b"", b"\xff"))
    assert store.damage


def test_damage_is_no_full_disk(store: Store) -> None:
    """03/E-1495: flushes pause after a failure, and repeat its reason meanwhile."""

    def has_failed() -> bool:
        with contextlib.suppress(StoreDamaged):
            write_table(store, 1000)
        return store.damage is not None

    eventually(has_failed, "a compaction reads the table")
    for _ in range(2):
        with pytest.raises(StoreDamaged):
            store.persist()
