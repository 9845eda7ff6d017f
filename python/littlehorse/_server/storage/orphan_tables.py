"""Protects tables that the list of their store does not name. RocksDB deletes them when it opens the store for writing.

A table is one of RocksDB's `.sst` files, and the list is its MANIFEST.

A killed server leaves such tables, whose content is still in the log. But if the list is damaged or older than the
tables, they are the only copy of the data. The log shows which: it does not match a store that lacks needed tables.

Finding them means opening every store once more, for reading. A server that stops in order therefore records the
lists and tables that it leaves. If the next start finds them unchanged, no list lacks a table, and the check is
skipped.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Sequence
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.storage.damage import SALVAGE
from littlehorse._server.storage.data_copy import open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.shard.store import Store
from littlehorse.shard.store_errors import DataDamaged, StoreDamaged, StoreUnavailable

# Digest of the lists and of the names of the tables. Only equality has a meaning: the file may be old or truncated.
TABLE_LIST_FILE = "TABLES"


def require_no_loss(directory: DataDir) -> None:
    """Raises OSError if opening the stores for writing would delete data. Changes nothing."""
    # A new or lost store has no list; the replay finds out whether the log has all its data.
    if all((path / "CURRENT").exists() for path in directory.own_stores if path) and not _is_unchanged(directory):
        with open_stores(directory, in_place=True) as stores:
            check(directory.path, stores)


def check(data_dir: Path, stores: Sequence[Store | None]) -> None:
    """Raises StoreUnavailable if a store has unlisted tables and the log lacks their content.

    `stores` are open for reading, in the order of `DataDir.stores`.
    """
    if any(store is not None and store.has_unlisted_tables() for store in stores):
        try:
            engine.inspect_stopped(str(data_dir), stores)
        except OSError as error:
            # Errors of the operating system have a number, mismatches between log and store have none.
            if error.errno is not None:
                raise
            cls = StoreDamaged if isinstance(error, DataDamaged) else StoreUnavailable
            raise cls(f"{error}, or {SALVAGE}") from error


def record_tables(directory: DataDir) -> None:
    """Records the tables of a server whose stores were closed in order, so that their lists are complete."""
    # A failure only makes the next start slower.
    with contextlib.suppress(OSError):
        (directory.path / TABLE_LIST_FILE).write_text(_digest(directory))


def _is_unchanged(directory: DataDir) -> bool:
    try:
        return (directory.path / TABLE_LIST_FILE).read_bytes() == _digest(directory).encode()
    except OSError:
        return False


def _digest(directory: DataDir) -> str:
    """Covers the content of the lists, as a damaged list may keep its size and time, and the names of all tables."""
    digest = hashlib.sha256()
    for store in filter(None, directory.own_stores):
        for path in [store / "CURRENT", *sorted(store.glob("MANIFEST-*"))]:
            with path.open("rb") as file:
                digest.update(hashlib.file_digest(file, "sha256").digest())
        tables = sorted(path.name for path in store.glob("*.sst"))
        digest.update(f"{len(tables)} {' '.join(tables)}\n".encode())
    return digest.hexdigest()
