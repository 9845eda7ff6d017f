"""A store may be closed while background threads verify, compact or copy it."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from littlehorse.shard.close_guard import CloseGuard
from littlehorse.shard.store import Store, StoreMemory


def test_maintenance_of_a_closed_store_ends(tmp_path: Path) -> None:
    """Only a copy is an error, since its caller needs the files."""
    store = Store(tmp_path / "store", StoreMemory.share(1 << 20, 1))
    store.close()
    assert (store.verify(b"", 100), store.remove_deleted(b"")) == (None, None)
    with pytest.raises(OSError, match="its replica has left this server"):
        store.checkpoint(tmp_path / "copy")


def test_close_waits_for_an_operation_in_progress() -> None:
    """No further one begins meanwhile."""
    guard = CloseGuard()
    closing = threading.Thread(target=guard.close)
    with guard.use() as is_open:
        assert is_open
        closing.start()
        while is_open:
            with guard.use() as is_open:
                pass
        closing.join(0.05)
        assert closing.is_alive()
    closing.join()
