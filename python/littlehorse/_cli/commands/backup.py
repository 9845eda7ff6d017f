"""`lh backups`: copies a server's data to a backup, lists backups, and creates a data directory from one."""

from __future__ import annotations

import argparse
import os
import time
from pathlib import Path

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.data_files import archive, buckets, cluster_restore
from littlehorse._cli.data_files.copy_errors import explaining_copy_errors
from littlehorse._cli.display.output import CommandResult, FieldList, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.admin_pb2 import BackupRequest, BackupResponse
from littlehorse._connection.rpc_table import RPC
from littlehorse._values.readers.durations import parse_duration
from littlehorse._values.readers.timestamps import latest, time_text

# Copying a large store takes hours. The server has a timeout of its own.
BACKUP_SECONDS = 24 * 3600.0


def add_backup_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh backups create`."""
    parser.description = (
        "Back up the data of the running server. The server writes the backup to DIR on its own machine and checks "
        "it. Runs continue in the meantime. The backup contains everything that the server acknowledged before the "
        "command. With --follow, all servers archive their logs in DIR continuously, so that `lh backups restore` can "
        "go back to any moment."
    )
    parser.add_argument(
        "directory", metavar="DIR", nargs="?", help="a directory that does not exist yet, or s3://BUCKET/PATH"
    )
    parser.add_argument(
        "--follow",
        action=argparse.BooleanOptionalAction,
        help="start or stop the continuous archive; it survives restarts of the servers",
    )
    parser.add_argument(
        "--keep",
        type=parse_duration,
        metavar="DURATION",
        help="how long to keep the backup, e.g. 14d. The servers delete expired backups in a bucket and older parts "
        "of an archive, and `lh erase` reports how long the backup will still hold a person's data",
    )
    parser.add_argument(
        "--data-dir", metavar="DATA_DIR", type=Path, help="back up this data directory of a stopped server instead"
    )


def add_list_backups_arguments(backups: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh backups list`."""
    backups.add_argument(
        "directory",
        metavar="s3://BUCKET/PATH",
        nargs="?",
        help="list the contents of this bucket, which needs no server (default: the backups that the server has made)",
    )


def add_restore_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh backups restore`."""
    parser.description = (
        "Create a data directory on this machine from a backup, and check it. This needs no running server and leaves "
        "the backup unchanged. Stop the old server first: otherwise both servers hand out the same tasks. To restore "
        "a cluster, with each server getting only its own shards, first write a plan: lh backups restore BACKUP PLAN "
        "--servers N. Then, on each machine: lh backups restore BACKUP DATA_DIR --plan PLAN --server NUMBER."
    )
    parser.add_argument(
        "backup", metavar="BACKUP", help="the directory that `lh backups create` wrote, or s3://BUCKET/PATH"
    )
    parser.add_argument(
        "--until",
        type=latest,
        metavar="TIME",
        help="the moment to go back to, for an archive of `lh backups create --follow`: a time, or an age like 10m",
    )
    parser.add_argument(
        "data_dir",
        metavar="DATA_DIR",
        type=Path,
        help="a new or empty directory; with --servers, a new file for the plan",
    )
    cluster_restore.add_arguments(parser)


def list_backups(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Lists the backups in a bucket, or those that the server has recorded."""
    if arguments.directory is None:
        return archive.show(connection)
    if not buckets.is_address(arguments.directory):
        raise CliError("Only a bucket can be listed by its address: lh backups list s3://BUCKET/PATH", exit_code=2)
    return buckets.show(arguments.directory)


def backup(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Has the running server write a backup, or copies the data directory of a stopped server."""
    is_bucket = buckets.is_address(arguments.directory)
    if (arguments.follow, arguments.directory, arguments.data_dir) == (None, None, None):
        return list_backups(connection, arguments)
    if arguments.follow is not None:
        return archive.follow(connection, arguments, is_bucket=is_bucket)
    if arguments.directory is None:
        raise CliError("The destination is missing: lh backups create --data-dir DATA_DIR DIR.", exit_code=2)
    directory = arguments.directory if is_bucket else os.path.abspath(arguments.directory)
    kept_until_ms = 0 if arguments.keep is None else int((time.time() + arguments.keep) * 1000)
    if is_bucket and arguments.data_dir is not None:
        return _result(*buckets.back_up(arguments.data_dir, directory, kept_until_ms), "")
    if arguments.data_dir is not None:
        # Imported here, because a machine with the command line only may lack the extension.
        from littlehorse._server.storage import data_copy

        with explaining_copy_errors():
            size = data_copy.back_up(arguments.data_dir, Path(directory))
        return _result(directory, size, "this machine")
    request = BackupRequest(directory=directory, kept_until_ms=kept_until_ms)
    reply: BackupResponse = connection.call_admin(RPC.Backup, request, BACKUP_SECONDS)
    if is_bucket:
        return _result(reply.directory, reply.bytes, "")
    return _result(directory, reply.bytes, f"the machine of the server at {connection.settings.address}")


def restore(_connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Creates a data directory from a backup."""
    from littlehorse._server.backup.restore import single

    is_bucket = buckets.is_address(arguments.backup)
    until_ms = None if arguments.until is None else arguments.until.ToMilliseconds()
    with explaining_copy_errors():
        if cluster_restore.is_requested(arguments):
            return cluster_restore.restore(arguments, until_ms)
        address, size = single.restore(arguments.backup, arguments.data_dir, until_ms)
    result = _result(str(arguments.data_dir), size, "this machine", arguments.until)
    origin = f"Restored from {address}\n" if is_bucket and until_ms is None else ""
    result.note = f"{origin}Start it: lh server start --data-dir {arguments.data_dir}"
    return result


def _result(directory: str, size: int, machine: str, until: Timestamp | None = None) -> CommandResult:
    message = struct_of({"directory": directory, "bytes": size})
    moment = "" if until is None else time_text(until)
    facts = [
        ("Directory", directory),
        ("As of", moment),
        ("On", machine),
        ("Size", f"{size / (1 << 20):.1f} MiB"),
        ("Checked", "sound"),
    ]
    return CommandResult(message, [FieldList(facts)])
