"""Finds the stores and logs from which a backup, or a moment of an archive, is restored."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.backup.archive_moments import copies_at
from littlehorse._server.backup.bucket import SCHEME, Bucket
from littlehorse._server.backup.repository import Repository, find_backup
from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.backup.restore.sources import (
    END_OF_LOG_MS,
    ArchivedCopy,
    BackupDirectory,
    BackupObjects,
    Origin,
    Source,
)
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.engine_values import LogExtent
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import backup_pieces
from littlehorse._server.storage.stored_state import load_applied


def find_origin(address: Path | str, until_ms: int | None, scratch: Path) -> Origin:
    """Returns a backup, or with `until_ms` a moment of an archive. `scratch` is an empty directory, which the caller
    deletes. Raises CopyError and OSError."""
    if until_ms is not None:
        return _moment(address, until_ms, scratch)
    if not str(address).startswith(SCHEME):
        return _backup(str(address), Path(address))
    repository, manifest = find_backup(str(address))
    description = scratch / "description"
    top = {name: chunks for name, chunks in manifest.files.items() if "/" not in name}
    repository.fetch(replace(manifest, directories=[], files=top), description)
    origin = _backup(repository.address_of(manifest.name), description)
    index = backup_pieces.read(description)
    if index is None:
        whole = BackupObjects(repository, manifest, origin.run_shards)
        return replace(origin, sources=dict.fromkeys(origin.shards, whole))
    pieces = Repository(Bucket(f"{repository.address}/{backup_pieces.BUCKET_FOLDER}"))
    for piece in index.pieces:
        source = BackupObjects(pieces, pieces.read(piece.name), index.run_shards)
        origin.sources.update(dict.fromkeys(piece.shards, source))
    return origin


def _backup(address: str, path: Path) -> Origin:
    sources: dict[int, Source] = {}
    if index := backup_pieces.read(path):
        for piece in index.pieces:
            source = BackupDirectory(path / piece.name, index.run_shards, LogExtent(*piece.log))
            sources |= dict.fromkeys(piece.shards, source)
        cluster = bytes.fromhex(index.cluster)
        return Origin(address, cluster, cluster, index.run_shards, index.until_ms, sources)
    identity = engine.stored_identity(str(path))
    if identity is None and any(path.glob("*/archive.json")):
        raise CopyError(f"{address} is a continuous archive: choose a moment with --until TIME.")
    if identity is None or not identity.is_backup:
        raise CopyError(f"{address} is not a backup made by `lh backups create`.")
    sources = dict.fromkeys([*range(identity.run_shards), METADATA_SHARD], BackupDirectory(path, identity.run_shards))
    original = identity.copy_of or identity.cluster
    return Origin(address, identity.cluster, original, identity.run_shards, END_OF_LOG_MS, sources)


def _moment(archive: Path | str, until_ms: int, scratch: Path) -> Origin:
    """Chooses the latest stores of each shard from before the moment, with logs that reach it."""
    copies = [ArchivedCopy(part, copy) for part, copy in copies_at(archive, until_ms)]
    sources: dict[int, Source] = {}
    for it in copies:
        for shard in it.shards():
            if it.part.reaches(it.copy, it.position(shard), until_ms):
                sources.setdefault(shard, it)
    cluster = bytes.fromhex(copies[0].part.manifest.cluster)
    most = max(it.part.manifest.run_shards for it in copies)
    origin = Origin(str(archive), cluster, cluster, most, until_ms, sources)
    if METADATA_SHARD in sources:
        origin = replace(origin, run_shards=_shards_in_use(origin, scratch))
    if missing := set(origin.shards) - sources.keys():
        names = ", ".join("metadata" if shard == METADATA_SHARD else str(shard) for shard in sorted(missing))
        raise CopyError(
            f"{archive} lacks shard{'s' if len(missing) > 1 else ''} {names} at that time. If a shard was stopped or "
            "its servers were not archiving, choose an earlier or a later moment. If other servers have their parts "
            "in another place, first copy the parts of all servers into one directory."
        )
    return origin


def _shards_in_use(origin: Origin, scratch: Path) -> int:
    """Returns the number of run shards at the moment. `origin.run_shards` is the number at the archive's end."""
    replay = Replay(origin, scratch)
    with replay.fetched({METADATA_SHARD: scratch / "metadata"}) as stores:

        def shards() -> int:
            return load_applied(stores[METADATA_SHARD]).slot_table.shards or origin.run_shards

        if shards() < origin.run_shards:
            replay.apply(stores, origin.until_ms)
        return shards()
