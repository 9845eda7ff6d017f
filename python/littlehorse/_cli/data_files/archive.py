"""`lh backups create --follow`: has the servers archive their logs continuously, and shows how far they are."""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Iterable

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.order import newest_first
from littlehorse._cli.display.output import CommandResult, FieldList, Table
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.admin_pb2 import (
    ArchiveStatus,
    GetArchiveRequest,
    ListBackupsRequest,
    SetArchiveRequest,
    StoredBackup,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._values.readers.durations import duration_text
from littlehorse._values.readers.timestamps import from_milliseconds, time_text

# How long the command waits for the first copy of the stores. The servers go on without it.
FIRST_COPY_SECONDS = 60.0
POLL_SECONDS = 0.5


def follow(connection: Connection, arguments: argparse.Namespace, *, is_bucket: bool) -> CommandResult:
    """Begins or ends the archive."""
    directory = arguments.directory or ""
    if directory and not is_bucket:
        directory = os.path.abspath(directory)
    if arguments.follow != bool(directory):
        text = (
            "--follow needs a directory: lh backups create DIR --follow"
            if arguments.follow
            else "--no-follow does not take a DIR"
        )
        raise CliError(text, exit_code=2)
    status: ArchiveStatus = connection.call_admin(
        RPC.SetArchive, SetArchiveRequest(directory=directory, kept_seconds=arguments.keep or 0)
    )
    if not directory:
        return CommandResult(status, [], "The log is no longer being archived. The existing archive is kept.")
    until = time.monotonic() + FIRST_COPY_SECONDS
    while time.monotonic() < until and not _is_ready(status):
        time.sleep(POLL_SECONDS)
        status = connection.call_admin(RPC.GetArchive, GetArchiveRequest())
    if any(server.problem for server in status.servers):
        return CommandResult(
            status, _blocks(status), "The servers will keep trying until the cause is fixed.", exit_code=1
        )
    if not _is_ready(status):
        note = (
            "The servers are still copying their stores: `lh backups list` shows when the first moment can be restored."
        )
    else:
        note = f"To go back: lh backups restore {directory} NEW_DATA_DIR --until TIME"
    return CommandResult(status, _blocks(status), note)


def show(connection: Connection) -> CommandResult:
    """Shows the state of the archive, and the backups that the server has recorded."""
    archive: ArchiveStatus = connection.call_admin(RPC.GetArchive, GetArchiveRequest())
    backups = connection.call_admin(RPC.ListBackups, ListBackupsRequest()).backups
    blocks = _blocks(archive)
    others = newest_first((it for it in backups if it.directory != archive.directory), lambda it: it.created_ms)
    if others:
        blocks.append(backup_table(others))
    note = (
        ""
        if archive.directory
        else "The log is not being archived. To be able to restore to any point in time: lh backups create DIR --follow"
    )
    return CommandResult(archive, blocks, note, details=others)


def backup_table(backups: Iterable[StoredBackup]) -> Table:
    """Returns a table with a row for each backup."""
    rows = [[it.directory, _moment(it.created_ms), _moment(it.kept_until_ms)] for it in backups]
    return Table(["BACKUP", "CREATED", "KEPT UNTIL"], rows, complete=["BACKUP"])


def _is_ready(status: ArchiveStatus) -> bool:
    return bool(status.servers) and all(server.first_ms or server.problem for server in status.servers)


def _blocks(status: ArchiveStatus) -> list[Table | FieldList]:
    if not status.directory:
        return []
    kept = duration_text(status.kept_seconds) if status.kept_seconds else "for ever"
    rows = [
        [
            str(server.server),
            _moment(server.first_ms) or "not yet",
            _moment(server.last_ms),
            f"{server.bytes / (1 << 20):.1f} MiB" if server.bytes else "",
            server.problem,
        ]
        for server in status.servers
    ]
    return [
        FieldList([("Archive", status.directory), ("Kept", kept)]),
        Table(["SERVER", "RESTORES FROM", "UNTIL", "SIZE", "PROBLEM"], rows, complete=["PROBLEM"]),
    ]


def _moment(ms: int) -> str:
    """Formats a time in ms since the epoch; 0 = unknown."""
    return time_text(from_milliseconds(ms)) if ms else ""
