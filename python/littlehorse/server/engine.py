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

# `_core.pyi` documents these functions.
available_processors = _core.available_processors
resident_bytes = _core.resident_bytes
carry_over_votes = _core.carry_over_votes
certificate_valid_until = _core.certificate_valid_until
copied_ms = _core.copied_ms
copy_log = _core.copy_log
examine = _core.examine
flush_log = _core.flush_log
init_logging = _core.init_logging
inspect_stopped = _core.inspect_stopped
is_copied_in_use = _core.is_copied_in_use
logged_shards = _core.logged_shards
machine_version = _core.machine_version
salvage = _core.salvage
stored_member = _core.stored_member
stored_run_shards = _core.stored_run_shards
write_member_identity = _core.write_member_identity
write_run_shards = _core.write_run_shards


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
    """The stores of the run shards in order, then metadata; None = the shard is restored from another server's log."""


def restore_until(logs: Sequence[ArchivedLog], target: str, *, cluster: bytes, until_ms: int) -> None:
    """Applies to the stores what servers of a cluster had logged by a moment, and writes the log that continues them.

    Raises OSError: the archive is damaged or ends too early, or the disk is full.
    """
    archives = [(log.directory, log.first, log.last, log.end, log.stores) for log in logs]
    _core.restore_until(archives, target, cluster=cluster, until_ms=until_ms)
