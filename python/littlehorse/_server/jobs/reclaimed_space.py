"""Keeps disk space free for compactions, and frees the space of deleted records."""

from __future__ import annotations

import heapq
import math
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Protocol

from littlehorse._process.loggers import logger_of
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.storage.reserve import free_for_deletions, renew_reserve
from littlehorse.shard.store import Store
from littlehorse.shard.store_options import set_compaction_threads

logger = logger_of(__name__)

INTERVAL_SECONDS = 3.0
SHORT_INTERVAL_SECONDS = 0.1
"""Interval while the disk could fill up within INTERVAL_SECONDS."""
GROWTH_BYTES_MAX = 1 << 30
"""Bytes by which the data and the reserve may grow within the usual interval."""
REFUSING_LEVEL = 2
"""Value of `lh_disk_space` from which the server refuses new runs."""
READING_LEVEL = 4
"""Value from which it refuses even deletions."""


class SpaceEngine(Protocol):
    """Methods of `littlehorse._core.Engine` that are used here."""

    def reserve_for_compaction(self, size: int, /) -> None: ...


def reserve_space(engine: SpaceEngine, stores: Iterable[Store], compaction_threads: int) -> float:
    """Makes new work leave the space for the largest compaction; returns the seconds to pause.

    The stores share this space: RocksDB repeats a compaction that has failed for lack of it. They use all
    `compaction_threads` only while the disk has ample space for that many compactions, and otherwise a single thread.
    """
    needs = {store.path: store.compaction_bytes() for store in stores}
    reserved = max(needs.values(), default=0)
    engine.reserve_for_compaction(reserved)
    # The disk is measured at the last store, the metadata's, because that store never leaves the server.
    free = shutil.disk_usage(next(reversed(needs))).free if needs else math.inf
    spare = free - GROWTH_BYTES_MAX
    concurrent_need = sum(heapq.nlargest(compaction_threads, needs.values()))
    set_compaction_threads(compaction_threads if spare > concurrent_need else 1)
    return INTERVAL_SECONDS if spare > reserved else SHORT_INTERVAL_SECONDS


def manage_reserve(samples: MetricSamples, stores: Iterable[Store], data_dir: Path) -> None:
    """Renews the reserve while there is room, and draws on it once deletions or the log need it."""
    level = samples.total("lh_disk_space")
    try:
        if level == 0:
            renew_reserve(data_dir)
        elif level >= READING_LEVEL or any(store.has_unflushed_deletions() for store in stores):
            free_for_deletions(data_dir)
    except OSError as error:
        logger.debug("the reserve cannot be changed yet: %s", error)  # the next step tries again


def reclaim_space(samples: MetricSamples, stores: Iterable[Store]) -> float:
    """Lets the stores compact their deletions, all of them if the server refuses new runs; returns the pause."""
    is_refusing = samples.total("lh_disk_space") >= REFUSING_LEVEL
    for store in stores:
        try:
            if is_refusing:
                store.reclaim_space()
            else:
                store.flush_deletions()
        except OSError as error:
            # The server reports a full disk or damage already, and the next step tries again.
            logger.debug("no space can be reclaimed yet: %s", error)
    return INTERVAL_SECONDS
