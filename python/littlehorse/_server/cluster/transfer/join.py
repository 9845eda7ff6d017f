"""Turns a new data directory into that of a cluster member: an existing member assigns the number and sends the
metadata. The run shards follow when the server runs (placement/replica_keeper.py)."""

from __future__ import annotations

import contextlib
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import CopyForMemberRequest, JoinRequest, JoinResponse, RemoveServerRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.cluster.transfer.copy_client import CopySource, fetch
from littlehorse._server.errors import StartError
from littlehorse._server.storage.data_dir import DATA_PARTS, JOINING, SETTING_ASIDE, is_bystander
from littlehorse._server.storage.key_source import require_keys
from littlehorse.shard.durable import sync

logger = logger_of(__name__)

CONNECT_TIMEOUT = 30.0
"""How long an existing member may take to start: the servers of a cluster may start in any order."""


def is_new(data_dir: Path) -> bool:
    """Returns whether a directory has no data of a server yet. Raises StartError if it has other files."""
    if engine.stored_identity(str(data_dir)) is not None:
        # An earlier start may have crashed between the last two steps of `join`.
        with contextlib.suppress(FileNotFoundError):
            (data_dir / JOINING).rmdir()
        return False
    parts = [path.name for path in data_dir.iterdir() if path.name != "LOCK" and not is_bystander(path.name)]
    if parts and not {JOINING, SETTING_ASIDE} & set(parts):
        raise StartError(
            f"{data_dir} already contains other data ({', '.join(sorted(parts)[:3])}): a server needs a new "
            "directory to join.",
            is_permanent=True,
        )
    return True


def discard_unfinished(data_dir: Path) -> None:
    """Deletes the files of a join that was interrupted, so that the server can begin a cluster."""
    if (data_dir / JOINING).exists():
        _clear(data_dir)


def join(data_dir: Path, request: JoinRequest, numbers: list[int] | None = None) -> None:
    """Joins a cluster with a new directory (see `is_new`). Raises StartError, and leaves no files then.

    The request describes this server, and has the address of an existing member. `numbers` has the server numbers
    from earlier attempts. They are removed from the cluster, and the new number is appended to the list.
    """
    numbers = [] if numbers is None else numbers
    started_at, address = time.monotonic(), request.contacted_address
    with _staging_directory(data_dir) as copy, CopySource(address) as member:
        if not member.wait_reachable(CONNECT_TIMEOUT):
            raise StartError(
                f"No server answered at {address} for {CONNECT_TIMEOUT:.0f} s: --join needs the HOST:PORT where "
                "clients reach a server of the cluster. If that server uses TLS, "
                "set LHC_API_PROTOCOL=TLS and LHC_CA_CERT."
            )
        # The following calls wait until the cluster has a leader.
        logger.info("asking %s for a place in its cluster", address)
        _remove(member, numbers)
        response: JoinResponse = member.call(RPC.Join, request)
        server = response.server
        numbers.append(server)
        logger.info("joining the cluster of %s as server %d", address, server)
        try:
            fetched = fetch(member, server, copy, lambda: None, with_log=False)
            require_keys(copy)
            fetched += fetch(member, server, copy, lambda: None, with_log=True)
            engine.write_member_identity(
                str(copy),
                cluster=bytes.fromhex(response.cluster),
                copy_of=bytes.fromhex(response.copy_of) or None,
                server=server,
                # The member may have got more shards between two calls.
                run_shards=max(response.run_shards, len({path.stem for path in (copy / "shards").iterdir()})),
            )
        except BaseException:
            _remove(member, numbers)
            raise
        member.call(RPC.CopyForMember, CopyForMemberRequest(server=server, is_done=True))
    logger.info(
        "copied the data of %s: %.1f MiB in %.1f s", address, fetched / (1 << 20), time.monotonic() - started_at
    )


def _remove(member: CopySource, numbers: list[int]) -> None:
    """Removes these servers from the cluster and from the list, as far as possible."""
    for server in list(numbers):
        with contextlib.suppress(StartError):  # the next attempt tries again, or `lh cluster status` shows the server
            member.call(RPC.RemoveServer, RemoveServerRequest(server=server))
            numbers.remove(server)


@contextlib.contextmanager
def _staging_directory(data_dir: Path) -> Iterator[Path]:
    """Yields a directory for the new data, which become the data directory after the block, or are deleted if it
    fails."""
    lock = engine.lock(str(data_dir))
    try:
        unfinished = data_dir / JOINING
        discard_unfinished(data_dir)  # an earlier start was killed
        unfinished.mkdir()
        try:
            yield unfinished
            # The identity comes last: without it, no server accepts the directory.
            for part in sorted(unfinished.iterdir(), key=lambda part: part.name == "IDENTITY"):
                part.rename(data_dir / part.name)
                sync(data_dir)
            unfinished.rmdir()
        except BaseException:
            _clear(data_dir)
            raise
    finally:
        lock.release()


def _clear(data_dir: Path) -> None:
    for path in (data_dir / part for part in (*reversed(DATA_PARTS), JOINING)):
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
