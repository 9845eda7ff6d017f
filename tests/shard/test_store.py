"""Tests the store of a shard: reads and writes, durability, and errors."""

from __future__ import annotations

import errno
import re
import secrets
import subprocess
import sys
import time
from pathlib import Path

import pytest
from rocksdict import Options, Rdict

from littlehorse.shard.batches import NEXT_TABLE
from littlehorse.shard.store import BUFFER_BYTES_MIN, SCAN_BYTES, Store, StoreMemory
from tests.faults.data_dirs import files_with
from tests.support.driver import eventually

MEMORY = StoreMemory.share(64 << 20, 2)


@pytest.fixture
def store(tmp_path: Path) -> Store:
    """An empty store."""
    return Store(tmp_path / "store", MEMORY)


def put(store: Store, **entries: bytes | None) -> None:
    """Writes these entries as one batch; None deletes."""
    batch = store.new_batch()
    for key, value in entries.items():
        if value is None:
            batch.delete(key.encode())
        else:
            batch.put(key.encode(), value)
    store.write(batch)


def test_get_many_keeps_the_order_of_the_keys(store: Store) -> None:
    """Missing keys give None in their position; without keys there are no values."""
    put(store, a=b"1", b=b"", c=b"\x00\xff")
    assert store.get_many([b"c", b"nothing", b"a", b"b"]) == [b"\x00\xff", None, b"1", b""]
    assert store.get_many([]) == []


def test_a_batch_writes_and_deletes(store: Store) -> None:
    """The last change of a key counts."""
    put(store, a=b"1", b=b"2")
    batch = store.new_batch()
    batch.put(b"a", b"3")
    batch.put(b"c", b"4")
    batch.delete(b"b")
    batch.delete(b"c")
    store.write(batch)
    assert store.scan(b"", b"\xff", 10) == [(b"a", b"3")]


def test_a_batch_larger_than_a_write_buffer_becomes_a_table(tmp_path: Path) -> None:
    """It is written to a table at once, with the last change of each key; in memory it would be needed three times."""
    store = Store(tmp_path / "store", StoreMemory.share(1, 1))
    put(store, a=b"1", b=b"2", c=b"3")
    for round in (b"x", b"y"):
        batch = store.new_batch(BUFFER_BYTES_MIN + 1)
        batch.put(b"a", round * (BUFFER_BYTES_MIN + 1))
        batch.delete(b"b")
        with store.view() as view:
            store.write(batch)
            assert view.get(b"a") != round * (BUFFER_BYTES_MIN + 1), "a search sees none or all of it"
        assert buffered_bytes(store) < BUFFER_BYTES_MIN
        assert store.get_many([b"a", b"b", b"c"]) == [round * (BUFFER_BYTES_MIN + 1), None, b"3"]
    put(store, a=b"4")
    assert store.get_many([b"a"]) == [b"4"]
    assert not (tmp_path / "store" / NEXT_TABLE).exists()


def buffered_bytes(store: Store) -> int:
    """Returns the bytes in RocksDB's write buffers."""
    size = store._rocks.property_int_value("rocksdb.size-all-mem-tables")
    assert size is not None
    return size


def test_a_crash_during_an_ingestion(tmp_path: Path) -> None:
    """The process was killed during the ingestion, when both names refer to a table in use."""
    store = Store(tmp_path / "store", StoreMemory.share(1, 1))
    value = b"x" * (BUFFER_BYTES_MIN + 1)
    for key in (b"a", b"b"):
        batch = store.new_batch(len(value))
        batch.put(key, value)
        store.write(batch)
        table = max((tmp_path / "store").glob("*.sst"))
        (tmp_path / "store" / NEXT_TABLE).hardlink_to(table)
    store.close()
    assert Store(tmp_path / "store", MEMORY).get_many([b"a", b"b"]) == [value, value]


def test_a_busy_store_raises_blocking_io_error(tmp_path: Path) -> None:
    """A write that waited inside RocksDB would hold the GIL until enough data are on the disk."""
    store = Store(tmp_path / "store", StoreMemory.share(1, 1))
    large = b"x" * BUFFER_BYTES_MIN
    written = 0
    with pytest.raises(BlockingIOError):
        for written in range(100):
            put(store, **{f"{written:04}": large})

    def catches_up() -> bool:
        try:
            put(store, last=b"")
        except BlockingIOError:
            return False
        return True

    eventually(catches_up, "the store takes more")
    keys = [f"{number:04}".encode() for number in range(written + 1)]
    assert store.get_many(keys) == [large] * written + [None]


def test_scan_is_bounded(store: Store) -> None:
    """start <= key < end, ascending, at most `limit`."""
    put(store, a=b"1", b=b"2", c=b"3", d=b"4")
    assert store.scan(b"b", b"d", 10) == [(b"b", b"2"), (b"c", b"3")]
    assert store.scan(b"a", b"z", 3) == [(b"a", b"1"), (b"b", b"2"), (b"c", b"3")]
    assert store.scan(b"x", b"z", 10) == []
    assert store.scan(b"a", b"z", 0) == []


def test_a_scan_reads_a_limited_number_of_bytes(store: Store) -> None:
    """Otherwise a start after an upgrade and `lh doctor` would need gigabytes for large records."""
    value = b"x" * (SCAN_BYTES // 2)
    put(store, a=value, b=value, c=value, d=value * 3, e=b"")
    pages, start = [], b""
    while page := store.scan(start, b"\xff", 10_000):
        pages.append([key for key, _ in page])
        start = page[-1][0] + b"\0"
    assert pages == [[b"a", b"b"], [b"c", b"d"], [b"e"]]


def test_a_view_is_immutable(store: Store) -> None:
    """07/S-9: later writes are not visible in a view."""
    put(store, a=b"1", b=b"2")
    with store.view() as view:
        put(store, a=b"changed", b=None, c=b"3")
        assert view.get(b"a") == b"1"
        assert view.get(b"c") is None
        assert list(view.scan(b"", b"\xff")) == [(b"a", b"1"), (b"b", b"2")]
    assert store.get_many([b"a", b"b", b"c"]) == [b"changed", None, b"3"]


def test_a_view_scans_a_range(store: Store) -> None:
    """The end is exclusive."""
    put(store, a=b"1", b=b"2", c=b"3")
    with store.view() as view:
        assert list(view.scan(b"b", b"c")) == [(b"b", b"2")]


def test_a_view_has_a_deadline(store: Store) -> None:
    """The deadline also applies within a scan, so that neither callers nor the closing of the store have to wait."""
    put(store, **{f"{number:03}": b"x" for number in range(100)})
    with store.view(until=time.monotonic() + 3600) as view:
        entries = view.scan(b"", b"\xff")
        next(entries)
        store.views_end = time.monotonic() - 1
        with pytest.raises(TimeoutError):
            list(entries)
    with store.view(until=time.monotonic() - 1) as view, pytest.raises(TimeoutError):
        view.get(b"000")


def test_closing_releases_the_directory(tmp_path: Path) -> None:
    """A store that was read in every way can be closed and opened again in the same process."""
    path = tmp_path / "store"
    first = Store(path, MEMORY)
    put(first, a=b"1")
    with first.view() as view:
        assert next(view.scan(b"", b"\xff")) == (b"a", b"1")
    first.persist()
    first.close()
    second = Store(path, MEMORY)
    assert second.get_many([b"a"]) == [b"1"]
    second.close()


def test_a_crash_keeps_persisted_writes_only(tmp_path: Path) -> None:
    """RocksDB's own log is off: the shard's log restores the other writes."""
    run_and_crash(
        tmp_path,
        """
        put(b"before", b"1")
        store.persist()
        put(b"after", b"2")
        """,
    )
    store = Store(tmp_path / "store", MEMORY)
    assert store.get_many([b"before", b"after"]) == [b"1", None]


def test_a_store_cannot_be_opened_twice(tmp_path: Path, store: Store) -> None:
    """The error names the directory and the remedy."""
    put(store, a=b"1")
    with pytest.raises(OSError, match=r"store is open in another process: stop that server, or choose another"):
        Store(tmp_path / "store", MEMORY)


def test_another_process_cannot_open_the_store(tmp_path: Path, store: Store) -> None:
    """The lock also excludes other processes."""
    put(store, a=b"1")
    crashed = run_and_crash(tmp_path, "")
    assert "is open in another process" in crashed.stderr


def test_deleted_entries_are_compacted(store: Store) -> None:
    """A finished queue leaves nothing that later searches must read again."""
    entries, kept = 30_000, {"a": b"1", "z": b"1"}
    put(store, **kept, **{f"b{number:06}": b"value" for number in range(entries)})
    store.persist()
    put(store, **{f"b{number:06}": None for number in range(entries)})
    store.persist()

    def deletions() -> int:
        return sum(table["num_deletions"] for table in store._rocks.live_files())

    eventually(lambda: deletions() < entries // 100, "the deletions are compacted")
    assert store.scan(b"", b"\xff", 10) == [(key.encode(), value) for key, value in kept.items()]


def test_a_slow_search_removes_deletions_from_the_write_buffer(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """RocksDB compacts tables only, and the buffer of a quiet server is flushed after hours."""
    put(store, **{f"b{number:06}": None for number in range(5_000)})

    def search(slow_seconds: float) -> int | None:
        monkeypatch.setattr("littlehorse.shard.read_view.SLOW_READ_SECONDS", slow_seconds)
        with store.view() as view:
            assert not list(view.scan(b"a", b"z"))
        return store._rocks.property_int_value("rocksdb.num-deletes-active-mem-table")

    assert search(slow_seconds=3600) == 5_000
    assert search(slow_seconds=-1) == 0


def test_deleted_values_leave_the_files(tmp_path: Path, store: Store) -> None:
    """07/T-10: even a single deletion among many entries, in all parts of the store."""
    secret = secrets.token_bytes(32)
    for table in range(20):
        put(store, **{f"{table:02}-{number}": secrets.token_bytes(100) for number in range(9)})
        store.persist()
    put(store, **{"05-secret": secret, "19-secret": secret})
    store.persist()
    # Once the deletion is in a table, RocksDB may compact it at any time.
    assert files_with(secret, tmp_path)
    put(store, **{"05-secret": None, "19-secret": b"another", "99": b"last"})
    store.persist()
    start: bytes | None = b""
    while start is not None:
        start = store.remove_deleted(start)
    assert files_with(secret, tmp_path) == []
    assert store.get_many([b"05-secret", b"19-secret", b"99"]) == [None, b"another", b"last"]


def test_a_removal_drops_the_keys_of_deletions(tmp_path: Path, store: Store) -> None:
    """07/T-10: the key of an index entry contains a value, and the first table of a store overlaps no other."""
    secret = f"index-{secrets.token_hex(32)}"
    put(store, **{secret: b"1", **{f"kept-{number}": b"2" for number in range(100)}})
    put(store, **{secret: None})
    store.persist()
    start: bytes | None = b""
    while start is not None:
        start = store.remove_deleted(start)
    assert [path for path in files_with(secret.encode(), tmp_path) if str(path).endswith(".sst")] == []


def test_a_removal_waits_for_readers_of_former_tables(tmp_path: Path, store: Store) -> None:
    """07/T-10: a view keeps the tables that a compaction has replaced, and the removal ends only after them."""
    secret = secrets.token_bytes(32)
    put(store, a=b"1", secret=secret, z=b"2")
    store.persist()
    with store.view():
        put(store, secret=None)
        store.persist()
        start = store.remove_deleted(b"")
        assert files_with(secret, tmp_path)
        assert start is not None
    while start is not None:
        start = store.remove_deleted(start)
    assert files_with(secret, tmp_path) == []


@pytest.mark.parametrize(("part", "entries"), [("MANIFEST-*", 100), ("*.sst", 1_000)])
def test_damage_is_reported(tmp_path: Path, part: str, entries: int) -> None:
    """Damage is never skipped silently."""
    store = Store(tmp_path / "store", MEMORY)
    put(store, **{f"key{number}": b"value" * 100 for number in range(entries)})
    store.persist()
    store.close()
    for path in (tmp_path / "store").glob(part):
        content = bytearray(path.read_bytes())
        middle = len(content) // 2
        for offset in range(middle, middle + 64):
            content[offset % len(content)] ^= 0xFF
        path.write_bytes(content)

    def read_everything() -> None:
        damaged = Store(tmp_path / "store", MEMORY)
        damaged.scan(b"", b"\xff", 1000)

    with pytest.raises(OSError, match="is damaged"):
        read_everything()


def test_an_unwritable_path_is_reported(tmp_path: Path) -> None:
    """A file exists in place of the directory."""
    (tmp_path / "store").write_text("not a directory")
    with pytest.raises(OSError):
        Store(tmp_path / "store", MEMORY)


def logged_setting(path: Path, setting: str) -> str:
    """Returns the value of a setting in the store's own text log, as of its latest start."""
    values = re.findall(rf"\b{setting}: (\S+)", (path / "LOG").read_text(errors="replace"))
    assert values, f"{setting} is not in the log"
    return str(values[0])


def test_settings_apply_to_existing_stores(tmp_path: Path) -> None:
    """Bloom filters and the shared cache also apply to a store that was created with other settings."""
    paths = [tmp_path / "before", tmp_path / "new"]
    before = Rdict(str(paths[0]), Options(raw_mode=True))
    before[b"a"] = b"1"
    before.close()
    for _ in range(3):
        stores = [Store(path, MEMORY) for path in paths]
        assert [logged_setting(path, "filter_policy") for path in paths] == ["bloomfilter", "bloomfilter"]
        assert logged_setting(paths[0], "block_cache") == logged_setting(paths[1], "block_cache")
        assert stores[0].get_many([b"a"]) == [b"1"]
        for store in stores:
            store.close()


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("IO error: No space left on device: While appending to file: x.sst", errno.ENOSPC),
        ("IO error: While appending to file: x.sst: Disk quota exceeded", errno.EDQUOT),
    ],
)
def test_a_full_disk_is_reported(store: Store, monkeypatch: pytest.MonkeyPatch, text: str, number: int) -> None:
    """Reported by an error number, so that the writer waits for space; the same for a used-up quota."""

    class Full:
        def flush(self, _wait: bool) -> None:
            raise Exception(text)

    monkeypatch.setattr(store, "_rocks", Full())
    with pytest.raises(OSError, match="free some space") as error:
        store.persist()
    assert error.value.errno == number


def test_memory_is_divided() -> None:
    """Write buffers shrink with the number of stores, down to a useful minimum."""
    assert StoreMemory.share(1 << 30, 2).write_buffer_bytes == (1 << 30) // 8
    assert StoreMemory.share(1 << 20, 64).write_buffer_bytes == 4 << 20


def run_and_crash(tmp_path: Path, body: str) -> subprocess.CompletedProcess[str]:
    """Runs statements with an open `store` in another process, which then exits without closing it."""
    lines = [line.strip() for line in body.strip().splitlines()]
    program = "\n".join(
        [
            "import os, pathlib",
            "from littlehorse.shard.store import Store, StoreMemory",
            f"store = Store(pathlib.Path({str(tmp_path / 'store')!r}), StoreMemory.share(64 << 20, 2))",
            "def put(key, value):",
            "    batch = store.new_batch()",
            "    batch.put(key, value)",
            "    store.write(batch)",
            *lines,
            "os._exit(0)",
        ]
    )
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
