"""Implements `lh doctor --salvage`: copies the undamaged data of a damaged data directory to a new directory."""

from __future__ import annotations

import shutil
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import orphan_tables
from littlehorse._server.storage.data_copy import as_copy_errors, new_data_dir, open_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.shard.partial_store import PartialStore
from littlehorse.shard.store import Store, StoreMemory, repair
from littlehorse.shard.store_errors import StoreUnavailable

# For blocks of both the damaged and the new stores; blocks are seldom read twice.
MEMORY_BYTES = 64 << 20


def salvage(data_dir: Path, target: Path) -> list[str]:
    """Writes a new data directory; returns what is lost, by kind and id. Raises CopyError, and leaves no files then.

    The log must be undamaged: it has the writes that the stores had not persisted yet.
    """
    with as_copy_errors(), new_data_dir(target, data_dir) as unfinished:
        identity = engine.stored_identity(str(data_dir))
        if identity is None:
            raise CopyError(f"{data_dir} is not the data directory of a server.")
        old, new = DataDir(data_dir, identity.run_shards), DataDir(unfinished, identity.run_shards)
        lock = engine.lock(str(data_dir), shared=True)
        try:
            lost = _save(old, new, unfinished / "repaired")
            with open_stores(new) as stores:
                engine.copy_log(str(data_dir), stores, str(unfinished), as_backup=False)
        finally:
            lock.release()
    return lost


def _save(old: DataDir, new: DataDir, scratch: Path) -> list[str]:
    """Fills the new stores. A store whose list of tables is damaged or incomplete is first repaired in a copy."""
    old.require_all_stores()
    memory = StoreMemory.share(MEMORY_BYTES, 2 * len(old.stores))
    damaged: list[Store] = []
    new_stores: list[Store] = []
    try:
        for path in old.stores:
            try:
                damaged.append(PartialStore(path, memory))
            except StoreUnavailable:
                damaged.append(_repaired(path, scratch, memory))
        try:
            orphan_tables.check(old.path, damaged)
        except StoreUnavailable:
            for number, path in enumerate(old.stores):
                if damaged[number].has_unlisted_tables():
                    incomplete, damaged[number] = damaged[number], _repaired(path, scratch, memory)
                    incomplete.close()
        new_stores += [Store(path, memory) for path in new.stores]
        return engine.salvage(damaged, new_stores)
    finally:
        for store in damaged + new_stores:
            store.close()
        shutil.rmtree(scratch, ignore_errors=True)


def _repaired(path: Path, scratch: Path, memory: StoreMemory) -> Store:
    copy = scratch / path.name
    shutil.copytree(path, copy)
    repair(copy, memory)
    return PartialStore(copy, memory)
