"""Defines the layout of the data directory. The directory itself, its lock and its log belong to the engine."""

from __future__ import annotations

import errno
import re
from dataclasses import dataclass
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.errors import CopyError, FailureKind, StartError
from littlehorse._server.storage.file_permissions import LOST_AND_FOUND, hide_directory
from littlehorse._server.storage.reserve import RESERVE
from littlehorse.shard.store_errors import DataDamaged

# Temporary directory of `lh backups restore`; its content moves to the data directory once it is complete.
RESTORING = "restore.unfinished"
# Temporary directory for the data copy of a server that joins a cluster.
JOINING = "join.unfinished"
# Temporary directory for the damaged data of a server, until it has joined its cluster again.
SETTING_ASIDE = "set-aside.unfinished"
# The records of erasures: beside backups, and in a restored directory until its server has repeated them.
ERASURES = "lh-erasures"
# What a server that joins gets; the identity comes last.
DATA_PARTS = ("log", "meta", "shards", "IDENTITY")


@dataclass(frozen=True, slots=True)
class DataDir:
    """Paths of the stores in a data directory with `run_shards` run shards."""

    path: Path
    run_shards: int

    @property
    def stores(self) -> list[Path]:
        """Directories of the stores: run shards in order, then the metadata group."""
        return [*(self.path / "shards" / str(shard) for shard in range(self.run_shards)), self.path / "meta"]

    @property
    def own_stores(self) -> list[Path | None]:
        """Like `stores`, but with None for run shards that only other servers of the cluster store."""
        return [None if path.with_name(f"{path.name}.remote").exists() else path for path in self.stores]

    def remote_marker(self, shard: int) -> Path:
        """File that exists while this server does not store a run shard. A store beside it is not used."""
        return self.path / "shards" / f"{shard}.remote"

    def require_all_stores(self) -> None:
        """Raises CopyError if other servers have the only copies of some shards."""
        missing = [str(shard) for shard, path in enumerate(self.own_stores) if path is None]
        if missing:
            raise CopyError(
                f"{self.path} has no data of shard {', '.join(missing)}: other servers of the cluster store them. "
                "A backup needs a server that stores every shard."
            )


def is_bystander(name: str) -> bool:
    """Returns whether a directory with this entry can still take new data.

    Every new ext4 disk has `lost+found`, and hidden entries belong to a user whose home the directory is or was.
    """
    return name in (LOST_AND_FOUND, RESERVE) or name.startswith(".")


def require_shard_count(directory: DataDir) -> None:
    """Raises OSError if the stores and the log of a stopped server contradict its number of run shards.

    SHARDS has no checksum, and neither has the IDENTITY of an earlier release. A store may be lost and rebuilt, or left
    by a crash while it was added, so the log decides if their number differs.
    """
    names = (path.name.removesuffix(".remote") for path in directory.path.glob("shards/*"))
    count, found = directory.run_shards, max((int(name) + 1 for name in names if name.isdecimal()), default=0)
    if found in (0, count):
        return
    logged = engine.logged_shards(str(directory.path))
    if (found < count and count - 1 not in logged) or (found > count and found - 1 in logged):
        file = directory.path / ("SHARDS" if (directory.path / "SHARDS").exists() else "IDENTITY")
        text = f"{file} is damaged (it counts {count} shards, but the stores and the log have {found})"
        raise DataDamaged(errno.EINVAL, f"{text}: restore the whole data directory from a backup")


def unclean_holder(path: Path) -> str | None:
    """Returns the last process that locked the directory, if it was killed or crashed. Call this before locking."""
    try:
        found = re.match(r"Process (\d+) ", (path / "LOCK").read_text(errors="replace"))
    except OSError:
        return None
    return found and found[1]


def create(path: Path, *, joins: bool = False) -> None:
    """Creates the directory unless it exists. Raises StartError if that fails, or if a restore or join is unfinished.

    `joins`: the server is about to join a cluster, so an unfinished join is no error.
    """
    try:
        path.mkdir(parents=True, exist_ok=True)
        hide_directory(path)
    except FileExistsError as error:
        raise StartError(f"{path} is not a directory: choose another --data-dir.", is_permanent=True) from error
    except OSError as error:
        is_permanent = error.errno not in (errno.ENOSPC, errno.EDQUOT)
        text = f"{path} cannot be created ({error.strerror}): choose another --data-dir."
        raise StartError(text, is_permanent=is_permanent, kind=FailureKind.of(error)) from error
    if (path / RESTORING).exists():
        text = f"`lh backups restore` has not finished {path}: wait for it. If it was killed, delete the directory."
        raise StartError(text, is_permanent=True)
    if (path / JOINING).exists() and not (joins or (path / "IDENTITY").exists() or (path / SETTING_ASIDE).exists()):
        text = f"{path} belongs to a server that has not finished joining a cluster: start it with --join again."
        raise StartError(text, is_permanent=True)


def resolve_data_dir(path: Path, wanted_shards: int | None, stored_shards: int | None, default_shards: int) -> DataDir:
    """Returns the layout of a directory with `stored_shards`, or of a new directory (None).

    `littlehorse._server.cluster.resharding.shard_growth` adds shards to an existing directory.
    """
    return DataDir(path, stored_shards or wanted_shards or default_shards)
