"""Restores single shards to their latest state in a backup or an archive, as candidates for a recovery."""

from __future__ import annotations

import shutil
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from littlehorse._server.backup.archive_moments import listed_copies
from littlehorse._server.backup.restore.origins import find_origin
from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.backup.restore.sources import END_OF_LOG_MS, ArchivedCopy, Origin, store_folder
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_dir import DataDir


def restore_shards(address: str, cluster: bytes, shards: Collection[int], folder: Path) -> None:
    """Writes a data directory `folder/N` for each shard that the backup or archive has. Raises CopyError, OSError."""
    copies = [ArchivedCopy(part, copy) for part, copy in listed_copies(address)]
    own = [it for it in copies if it.part.manifest.cluster == cluster.hex()]
    scratch = folder / "downloads"
    scratch.mkdir()
    backup = None if copies else find_origin(address, None, scratch)
    if not own and (backup is None or backup.original != cluster):
        raise CopyError(f"{address} belongs to another cluster. A restored cluster counts as a different cluster.")
    for shard in shards:
        origin = _archived(address, cluster, own, shard) if backup is None else replace(backup, until_ms=END_OF_LOG_MS)
        if origin is None or shard not in origin.sources:
            continue
        shutil.rmtree(scratch)
        scratch.mkdir()
        replay, target = Replay(origin, scratch), folder / str(shard)
        with replay.fetched({shard: target / store_folder(shard)}) as stores:
            replay.apply(stores, origin.until_ms, target)
        mark_others_remote(DataDir(target, origin.run_shards))
    shutil.rmtree(scratch)


def mark_others_remote(directory: DataDir) -> None:
    """Marks the stores that a directory lacks, so that it can be checked."""
    for path in directory.stores:
        if not path.exists():
            path.with_name(f"{path.name}.remote").touch()


def _archived(address: str, cluster: bytes, copies: list[ArchivedCopy], shard: int) -> Origin | None:
    """Returns the copy whose log has most of a shard."""

    def last_ms(it: ArchivedCopy) -> int:
        return min(it.copy.ends.get(str(shard), END_OF_LOG_MS), *it.part.manifest.shards_ms[shard : shard + 1] or [0])

    def reach_ms(it: ArchivedCopy) -> int:
        # If the clock was set back, the part that continues the log has earlier times.
        return min(last_ms(it), it.part.manifest.set_back_ms or END_OF_LOG_MS)

    usable = [it for it in copies if shard in it.shards() and it.copy.first_ms <= last_ms(it)]
    if not usable:
        return None
    best = max(usable, key=lambda it: (reach_ms(it), it.copy.empty_shard is None, it.copy.first_ms))
    until_ms = best.copy.ends.get(str(shard), END_OF_LOG_MS)
    return Origin(address, cluster, cluster, best.part.manifest.run_shards, until_ms, {shard: best})
