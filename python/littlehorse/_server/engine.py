"""Wraps the extension: of the server, only this module imports `littlehorse._core`."""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse import _core
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.engine_settings_pb2 import EngineSettings
from littlehorse._server.ports import ColdHandler, IdentityProvider, Store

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
restore_until = _core.restore_until
salvage = _core.salvage
stored_identity = _core.stored_identity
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
