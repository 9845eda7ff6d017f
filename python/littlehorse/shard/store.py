"""Stores the data of one shard in RocksDB (through rocksdict): an ordered map of bytes with atomic batches.

The shard's log is authoritative and this store is derived from it, hence RocksDB's own log is off: a write survives a
crash only after `persist`. All data of a shard are in one column family, so that a batch reaches the disk atomically.

This module uses RocksDB's terms: a batch is a set of writes, a table is an immutable `.sst` file, and a flush writes
the write buffer to a new table. A compaction replaces tables by merged ones; the replaced tables are former tables.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import shutil
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

from rocksdict import (
    AccessType,
    BottommostLevelCompaction,
    Cache,
    Checkpoint,
    CompactOptions,
    IngestExternalFileOptions,
    Rdict,
    ReadOptions,
    WriteBatch,
    WriteOptions,
)

from littlehorse.shard import encrypted_files, keyring
from littlehorse.shard.batches import NEXT_TABLE, Batch, EncryptingBatch, TableBatch
from littlehorse.shard.close_guard import CloseGuard
from littlehorse.shard.data_key import DataKey
from littlehorse.shard.durable import empty_drive_cache
from littlehorse.shard.read_view import DecryptingCursor, ReadView, entries_of
from littlehorse.shard.scratch import scratch_directory
from littlehorse.shard.store_errors import StoreDamaged, raise_store_error, write_stalled
from littlehorse.shard.store_options import COMPACTION_BYTES_MAX, TABLES_PER_MERGE, is_flush_due, store_options
from littlehorse.shard.table_check import verify_table

# Table files that a store keeps open. The maximum is sufficient for a shard; with fewer, RocksDB opens tables again.
OPEN_FILES_MAX = 512
OPEN_FILES_MIN = 32
# Smallest useful write buffer and block cache.
BUFFER_BYTES_MIN = 4 << 20
CACHE_BYTES_MIN = 8 << 20
# Factor by which a write buffer may exceed its share after shards were added: a change syncs a file with the GIL held.
BUFFER_EXCESS_MAX = 1.25
# A key that sorts after every key that the machine uses.
UNUSED_KEY = b"\xff"
# Empty file in the copy of a store whose tables may contain erased data.
ERASED_MARKER = "has-erased-data"
# Position of `remove_deleted` after the last table, while former tables are still on the disk.
AFTER_TABLES = UNUSED_KEY * 2
# How long `remove_deleted` waits for the readers of former tables before it raises, and the interval of its checks.
FORMER_TABLES_SECONDS = 120.0
FORMER_TABLES_POLL_SECONDS = 0.5
# Free space that the table of a large batch must leave. With less, the log needs the space, and a batch in memory
# needs none at once.
SPARE_BYTES = 128 << 20
# Size of the entries after which a scan for the engine ends. Servers that start and `lh doctor` read whole stores in
# such pieces, and some records have megabytes.
SCAN_BYTES = 4 << 20
# Size of the entries that one step of `encrypt_values` reads, while other writes wait.
ENCRYPTED_PART_BYTES = 256 << 10
# Files that rocksdict and RocksDB write even when a store is opened for reading: settings and text log.
WRITTEN_BY_READERS = ("rocksdict-config.json", "LOG")
# Delay after a flush that failed for lack of space. RocksDB recovers by itself once there is space, but only while it
# has nothing to flush: its thread pauses for a second after each attempt, and more frequent attempts prevent the
# recovery.
WRITE_STALL_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class StoreMemory:
    """Memory for the stores of a server; `cache` is shared by all, the other fields are per store."""

    cache: Cache
    write_buffer_bytes: int
    open_files: int = OPEN_FILES_MAX

    @classmethod
    def share(cls, total_bytes: int, stores: int, open_files: int = OPEN_FILES_MAX) -> StoreMemory:
        """Divides `total_bytes`: half for the common block cache, half for two write buffers of each store."""
        cache_bytes = max(total_bytes // 2, CACHE_BYTES_MIN)
        return cls(Cache(cache_bytes), cls.buffer_bytes(total_bytes, stores), open_files)

    @staticmethod
    def buffer_bytes(total_bytes: int, stores: int) -> int:
        """Returns the size of one write buffer if `share` divides `total_bytes` among so many stores."""
        return max(total_bytes // 2 // (2 * max(stores, 1)), BUFFER_BYTES_MIN)


class Store:
    """Implements `littlehorse._server.ports.Store` in the directory `path`.

    The directory is created unless `read_only`. Then no file in it is written, except RocksDB's text log if `in_place`.
    If this process has a key, the values are encrypted. The keys are not, because they must keep their order.

    Errors: OSError whose message names the directory, for a store that is damaged, open in another
    process, or cannot be written; `errno` is ENOSPC if the disk is full, EDQUOT if the quota of its owner is used up.
    """

    # Deadline of all views (s of `time.monotonic`), set before the store is closed.
    views_end = math.inf
    # Description of damage that was found; None = none.
    damage: str | None = None
    # Time (s of `time.monotonic`) until which flushes fail without an attempt, and RocksDB's reason.
    _no_flush_until = -math.inf
    _flush_error = ""
    # Time (s of `time.monotonic`) of the latest flush for deletions.
    _early_flush_at = -math.inf
    # Tables outside the store's list, as of the latest `reclaim_space`.
    _unlisted: frozenset[str] = frozenset()
    # Unlisted tables after the last compaction of `remove_deleted`, and until when (monotonic s) it waits for them.
    _former_tables: frozenset[str] = frozenset()
    _former_tables_until = math.inf

    def __init__(self, path: Path, memory: StoreMemory, *, read_only: bool = False, in_place: bool = False) -> None:
        self.path = path
        self._buffer_bytes = memory.write_buffer_bytes
        # Background threads use the store inside this guard, and `close` waits for them.
        self._maintenance = CloseGuard()
        self._write_lock = threading.Lock()
        self._links = _links_to(path) if read_only and not in_place else None
        if not read_only:
            path.mkdir(parents=True, exist_ok=True)
            (path / NEXT_TABLE).unlink(missing_ok=True)
        self._without_log = WriteOptions()
        # An attribute at run time, although the stub of the package declares a method.
        self._without_log.disable_wal = True  # type: ignore[method-assign,assignment]
        # rocksdict holds the GIL while it writes, and on a full disk RocksDB would wait for space.
        self._without_log.no_slowdown = True
        directory = path if self._links is None else Path(self._links.name)
        try:
            _check_root(path)
            self.data_key = DataKey.read(directory, path)
        except OSError:
            self._unlink()
            raise
        try:
            access = AccessType.read_only() if read_only else AccessType.read_write()
            self._options = options = store_options(memory.cache, memory.write_buffer_bytes, memory.open_files)
            # Also set for the only column family: otherwise an existing store is opened with its OPTIONS file, which
            # can describe neither the shared cache nor bloom filters.
            self._rocks = Rdict(str(directory), options, column_families={"default": options}, access_type=access)
        except Exception as error:
            self._unlink()
            raise_store_error(path, error)
        # The key is created only now, when RocksDB's lock proves that no other process uses the store.
        if self.data_key is None and not read_only and keyring.current_id():
            try:
                self.data_key = DataKey.create(path)
            except OSError:
                self._rocks.close()
                raise

    def get_many(self, keys: list[bytes], /) -> list[bytes | None]:
        """Returns the values of these keys, in order."""
        if not keys:
            return []
        try:
            values: list[bytes | None] | None = self._rocks.get(keys)  # type: ignore[arg-type]
            if values and self.data_key is not None:
                decrypt = self.data_key.cipher.decrypt
                return [value and decrypt(key, value) for key, value in zip(keys, values, strict=True)]
        except Exception as error:
            self._raise(error)
        return values or []

    def scan(self, start: bytes, end: bytes, limit: int, /) -> list[tuple[bytes, bytes]]:
        """Returns the first entries with start <= key < end, ascending: at most `limit`, and little more than
        `SCAN_BYTES`. Only an empty list means that there are no more."""
        found, size = [], 0
        for key, value in itertools.islice(self.entries(start, end), limit):
            found.append((key, value))
            size += len(key) + len(value)
            if size >= SCAN_BYTES:
                break
        return found

    def entries(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields the entries with start <= key < end, ascending."""
        bounds = ReadOptions()
        bounds.set_iterate_upper_bound(end)
        return entries_of(self._raise, self._decrypting(self._rocks.iter(bounds)), start, end)

    def _decrypting(self, cursor: Any) -> Any:
        return cursor if self.data_key is None else DecryptingCursor(cursor, self.data_key.cipher)

    def new_batch(self, set_bytes: int = 0, /) -> Batch:
        """Creates an empty batch; its `put(key, value)` and `delete(key)` take bytes.

        A batch larger than a write buffer is written to a table at once, which requires ascending keys: RocksDB would
        have it in memory three times. BlockingIOError if RocksDB has to compact tables first.
        """
        batch = self._new_stored_batch(set_bytes)
        return batch if self.data_key is None else EncryptingBatch(batch, self.data_key.cipher)

    def _new_stored_batch(self, set_bytes: int) -> WriteBatch | TableBatch:
        if set_bytes <= self._buffer_bytes or shutil.disk_usage(self.path).free < set_bytes + SPARE_BYTES:
            return WriteBatch(raw_mode=True)
        if self._rocks.property_int_value("rocksdb.is-write-stopped"):
            raise write_stalled(self.path)
        return TableBatch(self.path, self._options)

    def write(self, batch: Batch, /) -> None:
        """Writes the batch atomically, without RocksDB's own log.

        Never blocks while it holds the GIL: BlockingIOError if RocksDB has to write to the disk first. The
        batch cannot be used again then.
        """
        with self._write_lock:
            self._write(batch.stored if isinstance(batch, EncryptingBatch) else batch)

    def _write(self, batch: WriteBatch | TableBatch) -> None:
        try:
            if isinstance(batch, TableBatch):
                batch.finish()
                # Otherwise RocksDB would flush during the ingestion, while rocksdict holds the GIL.
                self._flush()
                options = IngestExternalFileOptions()
                options.set_move_files(True)
                self._rocks.ingest_external_file([str(batch.path)], options)
            else:
                self._rocks.write(batch, self._without_log)
        except OSError:
            raise
        except Exception as error:
            self._raise(error)

    def encrypt_values(self, start: bytes) -> bytes | None:
        """Encrypts some of the values that are older than the data key; returns where to continue, or None at the end.

        Their readable forms stay in the tables until `remove_deleted`. BlockingIOError as for `write`.
        """
        assert self.data_key is not None, "the caller has checked that"
        cipher, batch, size = self.data_key.cipher, WriteBatch(raw_mode=True), 0
        # The lock keeps this from undoing a write of the shard.
        with self._maintenance.use() as is_open, self._write_lock:
            if not is_open:
                raise OSError(f"the store in {self.path} was closed")
            next_key = None
            for key, stored in entries_of(self._raise, self._rocks.iter(), start, UNUSED_KEY):
                if size >= ENCRYPTED_PART_BYTES:
                    next_key = key
                    break
                size += len(key) + len(stored)
                if cipher.is_readable(stored):
                    batch.put(key, cipher.encrypt(key, stored))
            self._write(batch)
        return next_key

    def finish_encryption(self) -> None:
        """Records that `encrypt_values` and then `remove_deleted` have ended, unless the store was closed meanwhile."""
        with self._maintenance.use() as is_open:
            if is_open and self.data_key is not None:
                self.data_key.wrap(self.path, completes=True)

    def shrink_buffers(self, write_buffer_bytes: int) -> bool:
        """Reduces further write buffers to this size if they are much larger; returns whether it has done so."""
        if self._buffer_bytes <= write_buffer_bytes * BUFFER_EXCESS_MAX:
            return False
        try:
            self._rocks.set_options({"write_buffer_size": str(write_buffer_bytes)})
        except Exception as error:
            self._raise(error)
        self._buffer_bytes = write_buffer_bytes
        return True

    def persist(self) -> None:
        """Makes all previous writes durable."""
        try:
            self._flush()
            empty_drive_cache(self.path)
        except OSError:
            raise
        except Exception as error:
            self._raise(error)

    def remove_deleted(self, start: bytes) -> bytes | None:
        """Removes deleted entries and former values of some tables from the files, from the key `start` on.

        The caller begins with `b""` and passes each result to the next call. The result is a key while tables remain
        to be compacted, and then `AFTER_TABLES` while former tables are still on the disk. None means that they
        have left the disk, or that the store is closed. Other threads can use the store and the interpreter meanwhile.
        """
        with self._maintenance.use() as is_open:
            if not is_open:
                return None
            if start == AFTER_TABLES:
                self._await_former_tables()
            elif (end := self._compact_part(start)) is not None:
                return end
            else:
                self._former_tables = self._unlisted_tables()
                self._former_tables_until = time.monotonic() + FORMER_TABLES_SECONDS
            if self._former_tables:
                return AFTER_TABLES
            (self.path / ERASED_MARKER).unlink(missing_ok=True)
            return None

    def has_copied_erased_data(self) -> bool:
        """Returns whether this is a copy that may contain erased data, which `remove_deleted` has not removed yet."""
        return (self.path / ERASED_MARKER).exists()

    def _await_former_tables(self) -> None:
        """Waits a moment: a table stays as long as a read or another compaction uses it."""
        time.sleep(FORMER_TABLES_POLL_SECONDS)
        if self._former_tables & self._unlisted_tables():
            self._delete_obsolete_tables()
        self._former_tables &= self._unlisted_tables()
        if self._former_tables and time.monotonic() > self._former_tables_until:
            raise OSError(f"the former table {self.path / min(self._former_tables)} is still on the disk")

    def _compact_part(self, start: bytes) -> bytes | None:
        """Compacts a few tables from the key `start` on. Returns the key at which it has stopped; None at the end."""
        options = CompactOptions()
        # RocksDB goes on compacting new tables, which writes may wait for.
        options.set_exclusive_manual_compaction(False)
        try:
            later = sorted({key for file in self._rocks.live_files() if (key := file["start_key"]) > start})
            end = later[TABLES_PER_MERGE] if len(later) > TABLES_PER_MERGE else None
            self._rocks.compact_range(start or None, end, options)
            # A table that overlaps no other is only moved to the last level. It then still has the keys of its
            # deletions, and the key of an index entry contains a value.
            options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
            tables = self._rocks.live_files()
            last_level = max((file["level"] for file in tables), default=0)
            for file in tables:
                is_in_part = start <= file["start_key"] and (end is None or file["start_key"] < end)
                if is_in_part and file["level"] == last_level and file["num_deletions"]:
                    self._rocks.compact_range(file["start_key"], file["end_key"], options)
        except Exception as error:
            self._raise(error)
        return end

    def _flush(self) -> None:
        if time.monotonic() < self._no_flush_until:
            raise RuntimeError(self._flush_error)
        try:
            self._rocks.flush(True)
        except Exception as error:
            self._flush_error, self._no_flush_until = str(error), time.monotonic() + WRITE_STALL_SECONDS
            raise

    def verify(self, start: bytes, limit_bytes: int) -> bytes | None:
        """Reads some entries from `start` on and verifies the checksums of their tables; returns where to continue.

        None = the end, or the store is closed. Raises StoreDamaged for damage, which is recorded in `damage`.
        """
        with self._maintenance.use() as is_open:
            return self._verify_part(start, limit_bytes) if is_open else None

    def _verify_part(self, start: bytes, limit_bytes: int) -> bytes | None:
        options = ReadOptions()
        # The argument is missing in the stub of the package.
        options.fill_cache(False)  # type: ignore[call-arg]
        cursor = self._rocks.iter(options)
        try:
            cursor.seek(start)
            while cursor.valid() and limit_bytes > 0:
                limit_bytes -= len(cursor.key()) + len(cursor.value())
                cursor.next()
            cursor.status()
            return cursor.key() if cursor.valid() else None
        except Exception as error:
            self._raise(error)

    def verify_checkpoint_file(self, path: Path) -> None:
        """Checks a file of a checkpoint, whose tables are this store's. Raises StoreDamaged for any known damage."""
        if self.damage is not None:
            raise StoreDamaged(self.damage)
        try:
            verify_table(path)
        except StoreDamaged as damaged:
            # The table is missing if only the checkpoint was deleted.
            if path.exists():
                self.damage = str(damaged).replace(str(path.parent), str(self.path))
            raise

    def tables(self) -> list[Path]:
        """Returns the files of the complete tables; none if the store is closed."""
        with self._maintenance.use() as is_open:
            return [self.path / file["name"].lstrip("/") for file in self._rocks.live_files()] if is_open else []

    def has_unlisted_tables(self) -> bool:
        """Returns whether the directory has tables that are not in the store's list of tables."""
        return bool(self._unlisted_tables())

    def _unlisted_tables(self) -> frozenset[str]:
        listed = {file["name"].lstrip("/") for file in self._rocks.live_files()}
        return frozenset(path.name for path in self.path.glob("*.sst")) - listed

    def compaction_bytes(self) -> int:
        """Returns the free bytes that the largest compaction needs once the write buffers are flushed; 0 if closed.

        After a write has failed for lack of space, RocksDB starts a compaction only if its whole input would fit on the
        disk again, even if all of it is deleted.
        """
        with self._maintenance.use() as is_open:
            if not is_open:
                return 0
            buffered = self._rocks.property_int_value("rocksdb.cur-size-all-mem-tables") or 0
            tables = self._rocks.live_files()
        flushed = sum(table["size"] for table in tables if table["level"] == 0)
        compacted = sum(table["size"] for table in tables) - flushed
        return int(buffered + flushed + min(compacted, COMPACTION_BYTES_MAX))

    def has_unflushed_deletions(self) -> bool:
        """Returns whether the write buffer has deletions, which free space only after a flush and a compaction."""
        with self._maintenance.use() as is_open:
            return is_open and bool(self._rocks.property_int_value("rocksdb.num-deletes-active-mem-table"))

    def reclaim_space(self) -> None:
        """Flushes if that frees space: RocksDB has no other reason to do so while the server refuses writes.

        RocksDB compacts deletions only once they are in a table. If a read outlasts a compaction, the obsolete tables
        also stay until the next flush. A table counts as obsolete if two calls in a row find it unlisted.
        """
        with self._maintenance.use() as is_open:
            if not is_open or time.monotonic() < self._no_flush_until:
                return
            names = "num-running-compactions", "num-running-flushes", "cur-size-all-mem-tables"
            compactions, flushes, buffered = self._numbers(*names)
            has_space = shutil.disk_usage(self.path).free > buffered + BUFFER_BYTES_MIN
            has_deletions = self._rocks.property_int_value("rocksdb.num-deletes-active-mem-table")
            before, self._unlisted = self._unlisted, self._unlisted_tables()
            if has_space and not compactions and not flushes and (has_deletions or before & self._unlisted):
                self._delete_obsolete_tables()

    def _delete_obsolete_tables(self) -> None:
        """Flushes, after which RocksDB deletes the tables that nothing uses. An empty write buffer is not flushed."""
        batch = WriteBatch(raw_mode=True)
        batch.delete(UNUSED_KEY)  # changes nothing, but gives the write buffer something to flush
        self.write(batch)
        self.persist()

    def checkpoint(self, path: Path) -> None:
        """Copies the present state of the store to the new directory `path`; quick, because files are hard links."""
        with self._maintenance.use() as is_open:
            if not is_open:
                raise OSError(f"the store in {self.path} was closed: its replica has left this server")
            # A checkpoint flushes the write buffer, too, but holds the interpreter lock meanwhile.
            self.persist()
            key = self.data_key and self.data_key.snapshot()
            self._link_tables(path)
            if key is not None:
                key.wrap(path)

    def _link_tables(self, path: Path) -> None:
        try:
            Checkpoint(self._rocks).create_checkpoint(str(path))
        except Exception as error:
            raise_store_error(self.path, error)

    @contextlib.contextmanager
    def view(self, until: float = math.inf) -> Iterator[ReadView]:
        """Opens a view of the present state. It must be closed before the store, which RocksDB keeps locked until then.

        Reads after `until` or `views_end` (s of `time.monotonic`) raise TimeoutError.
        """
        view = ReadView(self._raise, self._decrypting(self._rocks.iter()), lambda: min(until, self.views_end))
        try:
            yield view
        finally:
            view._cursor = None
        if view.has_slow_read:
            self.flush_deletions(delay_reads=True)

    def flush_deletions(self, *, delay_reads: bool = False) -> None:
        """Begins to flush deletions that keep much space, or that are many and, with `delay_reads`, slow down reads.

        RocksDB compacts deletions only once they are in a table, and nothing else makes an idle replica flush.
        """
        with self._maintenance.use() as is_open:
            now = time.monotonic()
            # A finite `views_end` means that the store is about to be closed.
            if not is_open or now < self._no_flush_until or self.views_end < math.inf:
                return
            names = "num-deletes-active-mem-table", "estimate-num-keys", "live-sst-files-size"
            is_due = is_flush_due(now - self._early_flush_at, *self._numbers(*names), delay_reads=delay_reads)
            if is_due and shutil.disk_usage(self.path).free > self._buffer_bytes + SPARE_BYTES:
                self._early_flush_at = now
                try:
                    self._rocks.flush(False)
                except Exception as error:
                    self._raise(error)

    def _numbers(self, *properties: str) -> list[int]:
        return [self._rocks.property_int_value(f"rocksdb.{name}") or 0 for name in properties]

    def close(self) -> None:
        """Releases the directory. Writes that were not persisted are lost, and are replayed from the shard's log."""
        self._maintenance.close()
        try:
            self._rocks.close()
        except Exception as error:
            raise_store_error(self.path, error)
        finally:
            self._unlink()

    def _raise(self, error: Exception) -> NoReturn:
        """Raises the error as an OSError and records damage."""
        try:
            raise_store_error(self.path, error)
        except StoreDamaged as damaged:
            self.damage = str(damaged)
            raise

    def _unlink(self) -> None:
        if self._links is not None:
            self._links.cleanup()


def repair(path: Path, memory: StoreMemory) -> None:
    """Creates a new list of the readable tables; the others are set aside. Raises OSError."""
    try:
        Rdict.repair(str(path), store_options(memory.cache, memory.write_buffer_bytes, memory.open_files))
    except Exception as error:
        raise_store_error(path, error)


def _links_to(path: Path) -> TemporaryDirectory[str]:
    """Creates a directory of links to the files of a store, because rocksdict writes a file even when it only reads.

    The encrypted files of a backup are decrypted into it instead.
    """
    links = scratch_directory("store", beside=path)
    try:
        is_backup = (path / "CURRENT").exists() and encrypted_files.is_encrypted(path / "CURRENT")
        for file in path.iterdir() if path.is_dir() else ():
            if file.name.startswith(WRITTEN_BY_READERS):
                continue
            if is_backup:
                with Path(links.name, file.name).open("xb") as copy:
                    copy.writelines(encrypted_files.plain_chunks(file))
            else:
                Path(links.name, file.name).symlink_to(file.absolute())
    except OSError:
        links.cleanup()
        raise
    return links


def _check_root(path: Path) -> None:
    """Rejects table files without the file CURRENT: RocksDB would create a new store over them."""
    if not (path / "CURRENT").exists() and any(path.glob("*.sst")):
        raise StoreDamaged.at(path, "its file CURRENT is missing")
