"""Implements `lh cluster recover --unsafe`: turns a surviving member into a server without a cluster, with all its
data.

Its stores stay; it gets a new log of the same entries and a new identity, like a restored backup (decision 024). So it
and the other members reject each other.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from littlehorse.server import engine
from littlehorse.server.cluster.groups import shard_name
from littlehorse.server.data_files import atomic_replace
from littlehorse.server.data_files.data_copy import open_stores, set_owner_like
from littlehorse.server.data_files.data_dir import DataDir
from littlehorse.server.errors import CopyError
from littlehorse.shard.durable import sync


@dataclass(frozen=True, slots=True)
class Survivor:
    """A stopped server that has no majority by itself."""

    server: int
    """Its number in the cluster."""
    ends: list[tuple[str, int, int]]
    """Name of each shard, with term and index of its last entry."""


def inspect(data_dir: Path) -> Survivor:
    """Reads the state of a stopped member. Raises CopyError if it can start by itself; OSError if it is in use."""
    identity = engine.stored_identity(str(data_dir))
    if identity is None or identity.is_backup:
        raise CopyError(f"{data_dir} is not the data directory of a server.")
    if atomic_replace.is_pending(data_dir):
        lock = engine.lock(str(data_dir))
        try:
            atomic_replace.recover(data_dir)
        finally:
            lock.release()
    lock = engine.lock(str(data_dir), shared=True)
    try:
        with open_stores(DataDir(data_dir, identity.run_shards)) as stores:
            is_alone, ends = engine.inspect_stopped(str(data_dir), stores)
    finally:
        lock.release()
    if is_alone:
        raise CopyError(f"{data_dir} belongs to a server without a cluster, which needs no other server: start it.")
    return Survivor(identity.server, [(shard_name(shard), term, index) for shard, term, index in ends])


def recover(data_dir: Path) -> None:
    """Removes the server from its cluster. Raises CopyError, OSError; a crash leaves the old or the new state."""
    survivor = inspect(data_dir)
    lock = engine.lock(str(data_dir))
    try:
        new = atomic_replace.stage(data_dir)
        with open_stores(DataDir(data_dir, len(survivor.ends) - 1)) as stores:
            engine.copy_log(str(data_dir), stores, str(new), as_backup=False)
        # Empty: the server has no address for peers.
        (new / "PEERS").touch()
        set_owner_like(new, data_dir)
        sync(new)
        atomic_replace.commit(data_dir)
    finally:
        lock.release()
