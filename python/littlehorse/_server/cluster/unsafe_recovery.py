"""Implements `lh cluster recover --unsafe`: turns a surviving member into a server without a cluster, with all its
data.

Its stores stay; it gets a new log of the same entries and a new identity, like a restored backup (decision 024). So it
and the other members reject each other.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from littlehorse._server import engine
from littlehorse._server.cluster.membership.expulsion import require_no_expulsion
from littlehorse._server.cluster.membership.groups import shard_name
from littlehorse._server.errors import CopyError, StartError
from littlehorse._server.storage import atomic_replace
from littlehorse._server.storage.damage import MARKER, MEMBERS
from littlehorse._server.storage.data_copy import open_stores, set_owner_like
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.doctor import problems
from littlehorse.shard.durable import sync
from littlehorse.shard.store import Store


class _LogEnd(NamedTuple):
    """The last entry of a shard."""

    shard_name: str
    term: int
    entry_index: int


@dataclass(frozen=True, slots=True)
class Survivor:
    """A stopped server that has no majority by itself."""

    server: int
    """Its number in the cluster."""
    ends: list[_LogEnd]


def inspect(data_dir: Path) -> Survivor:
    """Reads the state of a stopped member.

    Raises CopyError if it can start by itself, or could not start after a recovery; OSError if it is in use.
    """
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
        directory = DataDir(data_dir, identity.run_shards)
        _require_startable(directory)
        with open_stores(directory) as stores:
            is_alone, ends = engine.inspect_stopped(str(data_dir), stores)
    finally:
        lock.release()
    if is_alone:
        raise CopyError(f"{data_dir} belongs to a server without a cluster, which needs no other server: start it.")
    return Survivor(identity.server, [_LogEnd(shard_name(it.shard), it.term, it.entry_index) for it in ends])


def _require_startable(directory: DataDir) -> None:
    """Raises CopyError if a server without a cluster could not start in the directory."""
    missing = [str(shard) for shard, path in enumerate(directory.own_stores) if path is None]
    if missing:
        raise CopyError(
            f"{directory.path} has no data of shard {', '.join(missing)}, so this server cannot continue alone. "
            "Nothing was changed. Keep the directory: it may have the last copy of its other shards. Start the other "
            "servers again, recover one that stores every shard, or restore a backup. If the cluster still has a "
            "majority, see `lh cluster recover-shards --help`."
        )
    try:
        require_no_expulsion(directory.path)
    except StartError as error:
        raise CopyError(f"Nothing was changed, because this server would not start: {error}") from error


def _damage(new: Path, stores: list[Store | None]) -> list[str]:
    """Returns the problems of the stores with the new log, as `lh doctor` finds them.

    Run shards and metadata are examined apart: a survivor may have them at different moments, and starts nevertheless.
    """
    *run_stores, metadata = stores
    parts = ([*run_stores, None], [*(None for _ in run_stores), metadata])
    return problems([finding for part in parts for finding in engine.examine(str(new), list(part), None)])


def recover(data_dir: Path) -> None:
    """Removes the server from its cluster. Raises CopyError, OSError; a crash leaves the old or the new state."""
    survivor = inspect(data_dir)
    lock = engine.lock(str(data_dir))
    try:
        new = atomic_replace.stage(data_dir)
        with open_stores(DataDir(data_dir, len(survivor.ends) - 1)) as stores:
            engine.copy_log(str(data_dir), stores, str(new), as_backup=False)
            damage = _damage(new, stores)
        if damage:
            shutil.rmtree(new)
            raise CopyError(
                f"Nothing was changed, because the result would be damaged: {'; '.join(damage)}. Recover another "
                "server, or see `lh doctor --salvage`."
            )
        # Empty files replace the old ones: the server has no address for peers, and no cluster from which it could
        # replace itself.
        for name in ("PEERS", MEMBERS, MARKER):
            (new / name).touch()
        set_owner_like(new, data_dir)
        sync(new)
        atomic_replace.commit(data_dir)
    finally:
        lock.release()
