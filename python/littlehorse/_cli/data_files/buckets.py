"""`lh backups create` and `lh backups restore` with an address like `s3://bucket/path`."""

from __future__ import annotations

import re
import time
from collections import Counter
from pathlib import Path

from littlehorse._cli.data_files.archive import backup_table
from littlehorse._cli.data_files.copy_errors import explaining_copy_errors
from littlehorse._cli.display.order import newest_first
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.admin_pb2 import ListBackupsResponse, StoredBackup


def is_address(text: str | None) -> bool:
    """Returns whether a text names a bucket and not a directory. Raises CliError for other URLs."""
    if text is None or not re.match(r"[A-Za-z][A-Za-z0-9+.-]{0,20}://", text):
        return False
    # Checked before the call, so that a secret in the address never reaches the server and its audit log.
    if not re.fullmatch(r"s3://[A-Za-z0-9._-]+(/[^?]*)?", text):
        hint = "Write the address as s3://BUCKET/PATH. Credentials and the endpoint come from AWS settings."
        raise CliError(hint, exit_code=2)
    return True


def show(address: str) -> CommandResult:
    """Lists the complete backups below an address, and the moments of an archive there."""
    from littlehorse._server.backup.archive_moments import describe_moments
    from littlehorse._server.backup.bucket import Bucket
    from littlehorse._server.backup.repository import Repository
    from littlehorse._server.errors import CopyError

    backups, problems, by_key = [], [], Counter[str | None]()
    with explaining_copy_errors():
        repository = Repository(Bucket(address))
        names, moments = repository.names(), describe_moments(address)
    for name in names:
        try:
            it = repository.read(name)
        except CopyError as error:
            problems.append(str(error))
            continue
        location = repository.address_of(name)
        by_key[it.key] += 1
        backups.append(StoredBackup(directory=location, created_ms=it.created_ms, kept_until_ms=it.kept_until_ms))
    keys = [f"Key {key} is needed for {count} of the backups." for key, count in by_key.items() if key]
    note = "\n".join([*problems, *keys, *([f"The archive covers the time {moments}."] if moments else [])])
    if not names and not moments:
        note = f"{address} has no complete backup."
    backups = newest_first(backups, lambda backup: backup.created_ms)
    blocks = [backup_table(backups)] if backups else []
    return CommandResult(ListBackupsResponse(backups=backups), [*blocks], note, exit_code=1 if problems else 0)


def back_up(data_dir: Path, address: str, kept_until_ms: int) -> tuple[str, int]:
    """Uploads a backup of a stopped server; returns its address and bytes."""
    from littlehorse._server.backup import bucket_copy

    with explaining_copy_errors():
        backup = bucket_copy.back_up(data_dir, address, time.time_ns() // 1_000_000, kept_until_ms)
    return backup.address, backup.size
