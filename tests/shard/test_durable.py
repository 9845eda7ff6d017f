"""Each system gets the call that makes data durable there."""

import errno
import fcntl
import os
import re
from pathlib import Path
from unittest.mock import Mock

import pytest

from littlehorse.shard.durable import sync, sync_file
from littlehorse.shard.store import Store, StoreMemory
from tests.support.patches import patch_in_this_thread

F_FULLFSYNC = 51


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Records the calls that sync a file, on a system like Linux."""
    made: list[str] = []
    patch_in_this_thread(monkeypatch, os, "fsync", lambda _: made.append("fsync"))
    monkeypatch.setattr(os, "fdatasync", lambda _: made.append("fdatasync"), raising=False)
    patch_in_this_thread(monkeypatch, fcntl, "fcntl", lambda _, command: made.append(f"fcntl {command}"))
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    return made


def sync_in_every_way(directory: Path) -> None:
    with (directory / "file").open("wb") as file:
        sync_file(file.fileno())
        sync_file(file.fileno(), is_data_only=True)
    sync(directory)


def test_linux_may_leave_out_the_times(calls: list[str], tmp_path: Path) -> None:
    sync_in_every_way(tmp_path)
    assert calls == ["fsync", "fdatasync", "fsync"]


def test_macos_flushes_the_drive(calls: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    sync_in_every_way(tmp_path)
    assert calls == [f"fcntl {F_FULLFSYNC}"] * 3


def test_macos_flushes_the_drive_after_rocksdb(
    calls: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The log is compacted once the store is durable, and rocksdict calls only fsync."""
    store = Store(tmp_path / "store", StoreMemory.share(64 << 20, 2))
    store.persist()
    assert calls == []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    store.persist()
    store.close()
    assert calls == [f"fcntl {F_FULLFSYNC}"]


def test_only_a_missing_call_is_replaced(calls: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a real error, another sync could succeed although the data are lost."""
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", Mock(side_effect=[OSError(errno.ENOTSUP, "no"), OSError(errno.EIO, "broken")]))
    sync(tmp_path)
    with pytest.raises(OSError, match="broken"):
        sync(tmp_path)
    assert calls == ["fsync"]


def test_no_other_module_syncs_by_itself(repository: Path) -> None:
    sources = (repository / "python/littlehorse").rglob("*.py")
    syncing = [path.name for path in sources if re.search(r"os\.f(data)?sync\(", path.read_text(encoding="utf-8"))]
    # The SDK cannot import the server's module, and syncs only the user's key file.
    assert sorted(syncing) == ["durable.py", "trust.py"]
