"""Removes erased data from the files of this server: tables and log keep deleted values until they are compacted.

What a retention or a client has deleted goes with a *sweep*, which is the same pass once a month (07/E-8152).
"""

from __future__ import annotations

import socket
import zlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from littlehorse._process.loggers import logger_of
from littlehorse._server.errors import RpcError
from littlehorse._server.monitoring.metric_samples import MetricSamples, Sample

logger = logger_of(__name__)

# Delay after the first erasure, because `lh erase` deletes in several calls.
DELAY_SECONDS = 2.0
# Interval of checks while the disk has little space.
SPACE_SECONDS = 60.0
# Delay until the files are compacted again: each time, a large part of the stores is rewritten.
PAUSE_SECONDS = 600.0
# Time for deleting the old log segments. It is long because the stores must first persist what these contain.
LOG_TIMEOUT_MS = 60_000
# Interval of sweeps. RocksDB's periodic compaction has the same default, but does not cover the log.
SWEEP_MS = 30 * 86_400_000
INCOMPLETE = "erased data is still in the files of this server"


class ErasureEngine(Protocol):
    """Methods of `littlehorse._core.Engine` that are used here."""

    def applied_erasures(self, /) -> int: ...

    def wall_ms(self, /) -> int: ...

    def metrics(self, /) -> list[Sample]: ...

    def flush(self, shard: int, /) -> None: ...

    def expire_log(self, timeout_ms: int, /) -> None: ...


class CompactedStore(Protocol):
    """A store of this server."""

    def remove_deleted(self, start: bytes) -> bytes | None: ...

    def has_copied_erased_data(self) -> bool: ...


class ErasedDataRemover:
    """Compacts stores and log of this server after data was erased.

    Every server of a cluster does so for its own files. After a restart, the erasures that are still in the log count
    again, so the log comes last. A store that was copied from another server after an erasure is compacted as well.
    """

    def __init__(
        self,
        engine: ErasureEngine,
        run_shards: Callable[[], int],
        stores: Callable[[], Sequence[CompactedStore]],
        sweep_offset_ms: int = 0,
    ) -> None:
        """`run_shards` returns the present number of run shards, and `stores` the stores that this server has now.

        Sweeps are due at fixed times, so that a restart does not postpone them. `sweep_offset_ms` shifts these times,
        so that the servers of a cluster do not compact together.
        """
        self._engine = engine
        self._run_shards = run_shards
        self._stores = stores
        # Number of erasures whose data has left the files, and the number after the present pass over the stores.
        self._removed = 0
        self._removing = 0
        self._sweep_offset_ms = sweep_offset_ms
        # The number of the interval in which the last sweep has begun, and whether the present pass is a sweep.
        self._swept = self._sweep_interval()
        self._is_sweeping = False
        # By store: the key where the present pass continues, or None at its end. None = there is no pass.
        self._positions: dict[CompactedStore, bytes | None] | None = None
        self.problems: list[str] = []
        """Why erased data is still in the files, for `littlehorse._server.monitoring.server_status`."""

    def _sweep_interval(self) -> int:
        return (self._engine.wall_ms() + self._sweep_offset_ms) // SWEEP_MS

    def step(self) -> float | None:
        """Compacts a part; returns the seconds to pause, or None if there is nothing to do."""
        if self._positions is None:
            has_copies = any(store.has_copied_erased_data() for store in self._stores())
            interval = self._sweep_interval()
            self._is_sweeping, self._swept = interval > self._swept, interval
            if self._engine.applied_erasures() == self._removed and not (has_copies or self._is_sweeping):
                return None
            self._positions = {}
            return DELAY_SECONDS
        if MetricSamples(self._engine.metrics()).total("lh_disk_space") > 0:
            # A compaction needs space, because new tables and log segments exist beside the old files at first.
            self.problems = [f"{INCOMPLETE}: the disk has too little space to compact them"]
            return SPACE_SECONDS
        try:
            pause = self._compact_part(self._positions)
        except (RpcError, OSError) as error:
            reason = error.message if isinstance(error, RpcError) else str(error)
            self.problems = [f"{INCOMPLETE}: {reason.removesuffix('.')}"]
            raise
        self.problems = []
        return pause

    def _compact_part(self, positions: dict[CompactedStore, bytes | None]) -> float:
        if not positions:
            self._removing = self._engine.applied_erasures()
        has_new_erasures = self._removing != self._removed
        is_whole = has_new_erasures or self._is_sweeping
        if is_whole and not positions:
            for shard in range(self._run_shards()):
                self._engine.flush(shard)
        # Replicas may come and go between two steps.
        for store in self._stores():
            is_affected = is_whole or store.has_copied_erased_data()
            if is_affected and (start := positions.get(store, b"")) is not None:
                positions[store] = store.remove_deleted(start)
                return 0.0
        if not is_whole:
            self._positions = None
            return 0.0
        self._engine.expire_log(LOG_TIMEOUT_MS)
        self._removed, self._positions = self._removing, None
        logger.info(
            "%s data has been removed from the files of this server", "erased" if has_new_erasures else "deleted"
        )
        return PAUSE_SECONDS if has_new_erasures else 0.0


def sweep_offset_of(data_dir: Path) -> int:
    """Returns an offset that a server keeps across restarts, and that other servers are unlikely to have."""
    place = f"{socket.gethostname()}:{data_dir.resolve()}"
    return zlib.crc32(place.encode(errors="replace")) * SWEEP_MS >> 32
