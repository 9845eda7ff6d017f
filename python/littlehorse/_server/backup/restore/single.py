"""Creates the data directory of one server with all shards."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path

from littlehorse._server.backup import bucket_copy
from littlehorse._server.backup.bucket import SCHEME
from littlehorse._server.backup.erasures import places
from littlehorse._server.backup.repository import find_backup
from littlehorse._server.backup.restore.origins import find_origin
from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.backup.restore.sources import store_folder
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.record_pb2 import AppliedRecord
from littlehorse._server.storage import backup_pieces, data_copy
from littlehorse._server.storage.stored_state import load_applied


def restore(backup: Path | str, data_dir: Path, until_ms: int | None = None) -> tuple[str, int]:
    """Restores a backup, or with `until_ms` everything that an archive had acknowledged by then.

    Returns the address of the backup, and the bytes. Raises CopyError, and leaves no files then.
    """
    with data_copy.as_copy_errors(), data_copy.new_data_dir(data_dir, owner_of(backup, data_dir)) as unfinished:
        address = _fill(backup, unfinished, until_ms)
        places.hand_to_restored(address, unfinished)
        return address, data_copy.size_of(unfinished)


def _fill(backup: Path | str, unfinished: Path, until_ms: int | None) -> str:
    """Writes the stores, the log and the identity. Returns the address of the backup."""
    is_bucket = str(backup).startswith(SCHEME)
    if until_ms is None and is_bucket and backup_pieces.INDEX not in find_backup(str(backup))[1].files:
        return bucket_copy.fill_from_backup(str(backup), unfinished)
    if until_ms is None and not is_bucket and not Path(backup, backup_pieces.INDEX).exists():
        data_copy.fill_from_backup(Path(backup), unfinished)
        return str(backup)
    with replay_of(backup, until_ms, unfinished) as replay:
        origin = replay.origin
        with replay.fetched({shard: unfinished / store_folder(shard) for shard in origin.shards}) as stores:
            replay.apply(stores, origin.until_ms, unfinished)
            require_all_shards(load_applied(stores[METADATA_SHARD]), origin.run_shards)
    return origin.address


def owner_of(backup: Path | str, data_dir: Path) -> Path:
    """Returns the directory whose owner a new data directory gets."""
    return data_dir if str(backup).startswith(SCHEME) or not Path(backup).exists() else Path(backup)


@contextlib.contextmanager
def replay_of(backup: Path | str, until_ms: int | None, folder: Path) -> Iterator[Replay]:
    """Opens a backup or a moment, with temporary files in `folder`. Raises CopyError and OSError."""
    scratch = folder / "downloads"
    scratch.mkdir()
    try:
        origin = find_origin(backup, until_ms, scratch)
        shutil.rmtree(scratch)
        scratch.mkdir()
        yield Replay(origin, scratch)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def require_all_shards(metadata: AppliedRecord, run_shards: int) -> None:
    """Raises CopyError if the restored metadata use more shards than were restored."""
    if metadata.slot_table.shards > run_shards:
        raise CopyError("The cluster gained a shard in that very second: choose a moment a second earlier or later.")
