"""A checkpoint does not stop the other threads of the interpreter."""

from __future__ import annotations

from pathlib import Path

import pytest
from rocksdict import Checkpoint, Rdict

from littlehorse.shard import store as store_module
from littlehorse.shard.store import Store, StoreMemory


def test_a_checkpoint_has_nothing_to_flush(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """rocksdict releases the interpreter lock for a flush, but not for the flush within a checkpoint."""
    unflushed = []

    def checkpoint(rocks: Rdict) -> Checkpoint:
        unflushed.append(rocks.property_int_value("rocksdb.num-entries-active-mem-table"))
        return Checkpoint(rocks)

    monkeypatch.setattr(store_module, "Checkpoint", checkpoint)
    store = Store(tmp_path / "store", StoreMemory.share(1 << 20, 1))
    batch = store.new_batch()
    batch.put(b"key", b"value")
    store.write(batch)
    store.checkpoint(tmp_path / "copy")
    store.close()
    assert unflushed == [0]
    assert list((tmp_path / "copy").glob("*.sst"))
