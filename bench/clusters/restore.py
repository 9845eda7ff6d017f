"""Fills the directories of a cluster from a backup. Servers that join would get their shards one by one, in minutes."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

from bench.contract import TIMEOUT_S
from bench.server import BenchError, Server
from littlehorse._connection.admin.admin_pb2 import BackupRequest
from littlehorse._connection.admin.client import AdminClient


def restore_members(source: Server, size: int, folder: Path, lh: Path | None) -> None:
    """Creates the directories `1` to `size` in `folder`, with three copies of each shard of `source`."""
    backup, plan = folder / "backup", folder / "plan"

    def restore(*arguments: object) -> None:
        command = [lh or Path(sys.executable).with_name("lh"), "backups", "restore", backup, *map(str, arguments)]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode:
            raise BenchError(f"lh backups restore failed: {result.stderr.strip()}")

    with grpc.insecure_channel(source.address) as channel:
        AdminClient(channel).call("Backup", BackupRequest(directory=str(backup.absolute())), TIMEOUT_S)
    restore(plan, "--servers", size)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda it: restore(folder / str(it), "--plan", plan, "--server", it), range(1, size + 1)))
