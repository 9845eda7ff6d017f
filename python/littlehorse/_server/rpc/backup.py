"""Implements the administrative RPC Backup for `lh backups create`."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import (
    ArchiveStatus,
    BackupRequest,
    BackupResponse,
    GetArchiveRequest,
    ListBackupsRequest,
    ListBackupsResponse,
    SetArchiveRequest,
    StoredBackup,
)
from littlehorse._server.backup.archive_service import ArchiveService
from littlehorse._server.backup.backup_list import BackupEntry
from littlehorse._server.backup.bucket import SCHEME
from littlehorse._server.backup.log_archiver import ArchiveSettings
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.services import Services


def take(services: Services, _call: Call, request: BackupRequest) -> BackupResponse:
    """Writes a backup to a directory of the server's machine or to a bucket; returns its size."""
    refuse_if_stopped(services.stopped_shards(), "No backup was made")
    directory, is_bucket = request.directory, request.directory.startswith(SCHEME)
    if not is_bucket and (not Path(directory).is_absolute() or "\0" in directory):
        raise invalid("'directory' must be an absolute path on the machine of the server, or s3://BUCKET/PATH.")
    if services.back_up is None or services.upload_backup is None or services.backup_list is None:
        raise RpcError(Code.UNIMPLEMENTED, "This server cannot make backups.")
    created_ms = services.clock_ms()
    if is_bucket:
        backup = services.upload_backup(directory, request.kept_until_ms)
        services.backup_list.add(BackupEntry(backup.address, created_ms, request.kept_until_ms), backup.deleted)
        directory, size = backup.address, backup.size
    else:
        size = services.back_up(Path(directory))
        services.backup_list.add(BackupEntry(directory, created_ms, request.kept_until_ms))
    if services.erasures is not None:  # the backup may have begun before an erasure
        services.erasures.step()
    return BackupResponse(directory=directory, bytes=size)


def list_all(services: Services, _call: Call, _request: ListBackupsRequest) -> ListBackupsResponse:
    """Returns the backups that this server has written and that still exist, and the archive of its log."""
    entries = [] if services.backup_list is None else services.backup_list.existing()
    if services.archive is not None:
        archive = services.archive.status(only_this=True)
        kept_ms = archive.kept_seconds * 1000 + ArchiveSettings("", archive.kept_seconds).copy_interval_ms
        kept_until_ms = services.clock_ms() + kept_ms if archive.kept_seconds else 0
        entries = [entry for entry in entries if entry.directory != archive.directory]
        if archive.servers:
            first_ms = min((part.first_ms for part in archive.servers if part.first_ms), default=0)
            entries.append(BackupEntry(archive.directory, first_ms, kept_until_ms))
    errors = {} if services.erasures is None else services.erasures.errors
    return ListBackupsResponse(
        backups=[StoredBackup(**asdict(it), erasure_error=errors.get(it.directory, "")) for it in entries]
    )


def set_archive(services: Services, _call: Call, request: SetArchiveRequest) -> ArchiveStatus:
    """Has all servers archive their logs in a directory of their machine or a bucket, or end that."""
    archive = _archive(services)
    directory = request.directory
    if (directory and not directory.startswith(("/", SCHEME))) or "\0" in directory:
        raise invalid("'directory' must be an absolute path on the machine of each server, or s3://BUCKET/PATH.")
    if request.kept_seconds < 0:
        raise invalid("'kept_seconds' must not be negative.")
    before = archive.status(only_this=True)
    archive.change(ArchiveSettings(directory, request.kept_seconds) if directory else None)
    if before.directory not in ("", directory) and services.backup_list is not None:
        # The files of an archive that has ended stay, like those of a backup.
        services.backup_list.add(BackupEntry(before.directory, min((it.first_ms for it in before.servers), default=0)))
    return archive.status()


def get_archive(services: Services, _call: Call, request: GetArchiveRequest) -> ArchiveStatus:
    """Returns how far the archive is."""
    return _archive(services).status(only_this=request.only_this)


def _archive(services: Services) -> ArchiveService:
    if services.archive is None:
        raise RpcError(Code.UNAVAILABLE, "The server is starting: try again in a moment.")
    return services.archive
