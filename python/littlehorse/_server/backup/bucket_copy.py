"""Moves backups between data directories and S3 buckets."""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.repository import Repository, find_backup
from littlehorse._server.storage import data_copy
from littlehorse._server.storage.data_dir import ERASURES, DataDir
from littlehorse.shard.durable import sync
from littlehorse.shard.scratch import scratch_directory


@dataclass(frozen=True, slots=True)
class UploadedBackup:
    """A complete backup in a bucket, and the addresses of the expired ones that were deleted after it."""

    address: str
    size: int
    deleted: list[str]


def upload(backup: Path, original: Path, repository: Repository, created_ms: int, kept_until_ms: int) -> UploadedBackup:
    """Uploads a checked backup of the data directory `original`. Raises CopyError and OSError."""
    identity = engine.stored_identity(str(original))
    assert identity is not None, "a backup was made of it"
    manifest = repository.save(backup, f"{identity.cluster.hex()}-{identity.server}", created_ms, kept_until_ms)
    return UploadedBackup(repository.address_of(manifest.name), manifest.size, repository.delete_expired(manifest))


def back_up(data_dir: Path, address: str, created_ms: int, kept_until_ms: int) -> UploadedBackup:
    """Uploads a backup of a stopped server's directory, by way of a temporary directory. Raises CopyError."""
    repository = Repository(Bucket(address))
    # The listing fails before the long copy if the bucket cannot be used.
    repository.names()
    with data_copy.as_copy_errors(), scratch_directory("backup", beside=data_dir / "shards") as folder:
        backup = Path(folder, "backup")
        with data_copy.staging_directory(backup) as unfinished:
            data_copy.fill_backup(data_dir, unfinished)
        # No other backup of this server may be uploaded meanwhile, neither by a command nor by the server.
        lock = engine.lock(str(data_dir), shared=False)
        try:
            return upload(backup, data_dir, repository, created_ms, kept_until_ms)
        finally:
            lock.release()


def fill_from_backup(address: str, unfinished: Path) -> str:
    """Writes the content of a new data directory; returns the address of its backup. Raises CopyError and OSError."""
    repository, manifest = find_backup(address)
    data_copy.require_space(unfinished, manifest.size)
    download = unfinished / "download"
    repository.fetch(manifest, download)
    identity = engine.stored_identity(str(download))
    assert identity is not None, "every backup has one"
    restored = DataDir(unfinished, identity.run_shards)
    move_stores(DataDir(download, identity.run_shards), restored)
    with data_copy.open_stores(restored) as stores:
        engine.copy_log(str(download), stores, str(unfinished), as_backup=False)
    shutil.rmtree(download)
    return repository.address_of(manifest.name)


def move_stores(source: DataDir, target: DataDir) -> None:
    """Moves the stores, the markers of remote stores and any pending erasures to another directory of the same disk."""
    for name in ("shards", "meta", "meta.remote", ERASURES):
        if (source.path / name).exists():
            (source.path / name).rename(target.path / name)
    sync(target.path)
