"""Wraps the extension: only this module imports `littlehorse._core`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from littlehorse import _core
from littlehorse.server.engine_port import KeyLayout
from littlehorse.server.internal.engine_settings_pb2 import EngineSettings
from littlehorse.server.ports import ColdHandler, IdentityProvider, Store

Engine = _core.Engine
Lock = _core.DirectoryLock
Tracer = _core.Tracer
keys: KeyLayout = _core


def create(
    settings: EngineSettings,
    *,
    identity_provider: IdentityProvider | None = None,
    tracer: Tracer | None = None,
    stores: Sequence[Store | None],
    cold: ColdHandler,
    lock: _core.DirectoryLock | None = None,
) -> _core.Engine:
    """Creates an engine over these stores (run shards in order, then metadata) without starting it. Raises OSError.

    `lock` is that of the data directory; the engine takes it over. Without it, the engine locks the directory itself
    when it starts.
    """
    return _core.Engine(_core.EngineConfig(settings.SerializeToString(), identity_provider, tracer), stores, cold, lock)


def lock(data_dir: str, *, shared: bool = False) -> _core.DirectoryLock:
    """Locks a data directory: exclusively, as a server does, or `shared` with other readers. Raises OSError."""
    return _core.DirectoryLock(data_dir, shared=shared)


@dataclass(frozen=True, slots=True)
class Identity:
    """Content of a directory's identity file; `created_ms` is the time of its creation, in ms since the epoch."""

    is_backup: bool
    run_shards: int
    created_ms: int
    cluster: bytes
    server: int
    """Number in the cluster; 1 = its first server."""
    copy_of: bytes | None
    """Cluster from which the data were copied."""


def stored_identity(data_dir: str) -> Identity | None:
    """Returns the identity of a data directory or backup; None if it is neither. Raises OSError if it is damaged."""
    stored = _core.stored_identity(data_dir)
    return None if stored is None else Identity(*stored)


def stored_member(data_dir: str) -> tuple[bytes, int] | None:
    """Returns the cluster and the number of a server, also if SHARDS is damaged or a bit of IDENTITY has flipped; None
    if it has no identity. Raises OSError."""
    return _core.stored_member(data_dir)


def logged_shards(data_dir: str) -> list[int]:
    """Returns the shards that have records in the log of a stopped server. Raises OSError."""
    return _core.logged_shards(data_dir)


def write_member_identity(
    data_dir: str, *, cluster: bytes, copy_of: bytes | None, server: int, run_shards: int
) -> None:
    """Turns a directory with stores and log into that of the member with this number. Raises OSError."""
    _core.write_member_identity(data_dir, cluster=cluster, copy_of=copy_of, server=server, run_shards=run_shards)


def carry_over_votes(data_dir: str, copy: str) -> bool:
    """Copies this server's Raft votes and acknowledged entries to the log of a data copy. Raises OSError.

    Returns False if the copy lacks an entry that this server has acknowledged: the copy must not be used then. Neither
    directory may be in use.
    """
    return _core.carry_over_votes(data_dir, copy)


def inspect_stopped(data_dir: str, stores: Sequence[Store | None]) -> tuple[bool, list[tuple[int, int, int]]]:
    """Returns whether a stopped server is its own majority, and where its log ends: shard, term, index.

    Raises OSError.
    """
    return _core.inspect_stopped(data_dir, stores)


def salvage(damaged: Sequence[Store], new: Sequence[Store]) -> list[str]:
    """Copies all undamaged data to new stores; returns what is lost, by kind and id. Raises OSError."""
    return _core.salvage(damaged, new)


def copied_ms(data_dir: str) -> int | None:
    """Returns when the files of a directory were copied to their present location, in ms since the epoch.

    None if they were not copied, or if the file system does not record when files were created.
    """
    return _core.copied_ms(data_dir)


def is_copied_in_use(data_dir: str) -> bool:
    """Returns whether a directory without a running server is a copy that was made while its server ran."""
    return _core.is_copied_in_use(data_dir)


def copy_log(data_dir: str, stores: Sequence[Store | None], target: str, *, as_backup: bool) -> None:
    """Writes the log that follows the stores of a copy into `target`, with a new identity. Raises OSError.

    `data_dir` is the original: a backup, or the directory of a stopped server, whose lock the caller holds.
    """
    _core.copy_log(data_dir, stores, target, as_backup=as_backup)


def init_logging(as_json: bool) -> None:
    """Gives the engine's log lines the same format as those of `littlehorse.server.monitoring.log`."""
    _core.init_logging(as_json)


def flush_log() -> None:
    """Waits until the engine's log lines are written, at most for a second."""
    _core.flush_log()


def stored_run_shards(data_dir: str) -> int | None:
    """Returns the number of run shards of a data directory; None if it is new. Raises OSError if it is damaged."""
    return _core.stored_run_shards(data_dir)


def write_run_shards(data_dir: str, run_shards: int) -> None:
    """Increases the number of run shards of a data directory without a running server. Raises OSError."""
    _core.write_run_shards(data_dir, run_shards)


def certificate_valid_until(path: str) -> int:
    """Returns when the first certificate of a PEM file expires, in s since the epoch. Raises OSError."""
    return _core.certificate_valid_until(path)


def available_processors() -> int:
    """Returns how many processors this process may use, by its affinity and the quotas of its control groups."""
    return _core.available_processors()


def machine_version() -> int:
    """Returns the newest version of the machine's behaviour that this program supports."""
    return _core.machine_version()


def routes() -> list[tuple[str, str]]:
    """Returns all RPCs of the contract: name and "hot", "cold" or "unimplemented"."""
    return _core.routes()


def examine(data_dir: str, stores: list[Store | None], whole_log: str | None) -> list[tuple[bool, str, str]]:
    """Checks a stopped server's directory; returns for each part whether it is sound, its name and the finding.

    A store that cannot be opened is None. `whole_log` is a directory with every segment that the log ever had, to be
    replayed from the first entry on.

    Raises OSError if it is no data directory, in use, or without identity or log.
    """
    return _core.examine(data_dir, stores, whole_log)


@dataclass(frozen=True, slots=True)
class ArchivedLog:
    """The archived log of one server, and the copied stores of the shards that are restored from it."""

    directory: str
    first: int
    """Number of the first segment that the stores need."""
    last: int
    """Number of the last segment."""
    end: int
    """Archived bytes of the last segment."""
    stores: Sequence[Store | None]
    """Those of the run shards in order, then metadata; None = the shard is restored from another server's log."""


def restore_until(logs: Sequence[ArchivedLog], target: str, *, cluster: bytes, until_ms: int) -> None:
    """Applies to the stores what servers of a cluster had logged by a moment, and writes the log that continues them.

    Raises OSError: the archive is damaged or ends too early, or the disk is full.
    """
    archives = [(log.directory, log.first, log.last, log.end, log.stores) for log in logs]
    _core.restore_until(archives, target, cluster=cluster, until_ms=until_ms)
