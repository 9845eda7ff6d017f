"""Derives the settings of the Rust engine from those of the server."""

from __future__ import annotations

from littlehorse._server.backup.log_archiver import retained_from
from littlehorse._server.internal.engine_settings_pb2 import EngineSettings
from littlehorse._server.monitoring.memory import split
from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.storage.data_dir import DataDir

# Version of the contract that this server implements (08/H-3), not the version of the product.
API_VERSION = "1.3.0"
# Threads for cold handlers. They mostly wait for the engine; more threads would only compete for the GIL.
COLD_THREADS = 8


def engine_settings(
    config: ServerConfig, directory: DataDir, threads: int, memory_limit: int, max_connections: int
) -> EngineSettings:
    """Returns the settings, except those of the listeners."""
    shares = split(memory_limit)
    return EngineSettings(
        data_dir=str(directory.path),
        store_dirs=[str(path) for path in directory.own_stores if path is not None],
        run_shards=directory.run_shards,
        threads=threads,
        cold_threads=COLD_THREADS,
        run_memory_bytes=shares.runs,
        call_memory_bytes=shares.calls,
        process_memory_bytes=memory_limit,
        max_connections=max_connections,
        time_zone=config.time_zone,
        version=API_VERSION,
        movable_clock=config.movable_clock,
        audit=config.audit_log is not None,
        log_retained_from=retained_from(directory.path),
    )
