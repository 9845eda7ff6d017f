"""Reads all data in the stores at the start and once a day, so that damage is reported while older backups exist.

Otherwise a damaged table is only noticed when a request reads it, or when RocksDB compacts it and stops the store.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Iterable

from littlehorse.shard.store import Store
from littlehorse.shard.store_errors import StoreUnavailable

logger = logging.getLogger(__name__)

# Size of each read, and the pause after it: a MiB a second, some 0.5 % of a processor. 80 GB take a day.
SLICE_BYTES = 64 << 10
PAUSE_SECONDS = 0.0625
# Largest share of a processor. A read covers at least one entry on each level of the store, so large values make it
# much longer than `SLICE_BYTES`.
PROCESSOR_SHARE = 0.01
# Duration and share of a processor of the quick reads after a start. Crashes and moved disks damage files, and the next
# server of a rolling restart should not stop while this one is damaged.
QUICK_SECONDS = 10.0
QUICK_PROCESSOR_SHARE = 0.25
# Delay between two passes.
INTERVAL_SECONDS = 24 * 3600.0


class StoreScrubber:
    """Reads these stores on a thread of its own. Damage is recorded in `Store.damage` and logged once."""

    def __init__(self, stores: Iterable[Store], first_delay_seconds: float = 0) -> None:
        """Reads nothing before `start`."""
        self._stores = stores
        self._first_delay_seconds = first_delay_seconds
        self._quick_until = -math.inf
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="table-watch", daemon=True)

    def start(self) -> None:
        """Starts the thread with the first pass."""
        self._quick_until = time.monotonic() + QUICK_SECONDS
        self._thread.start()

    def stop(self) -> None:
        """Stops the thread; the stores may be closed afterwards."""
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _run(self) -> None:
        delay_seconds = self._first_delay_seconds
        while not self._stopping.wait(delay_seconds):
            for store in self._stores:
                try:
                    self._read(store)
                except StoreUnavailable as error:
                    # The store has recorded the damage. This pass skips the rest of it.
                    logger.error("%s", error)
                except OSError as error:
                    logger.warning("%s; its tables will be checked again tomorrow", error)
            delay_seconds = INTERVAL_SECONDS

    def _read(self, store: Store) -> None:
        start: bytes | None = b""
        read_seconds = 0.0
        while start is not None and not self._stopping.wait(self._pause_after(read_seconds)):
            began = time.thread_time()
            start = store.verify(start, SLICE_BYTES)
            read_seconds = time.thread_time() - began

    def _pause_after(self, read_seconds: float) -> float:
        if time.monotonic() < self._quick_until:
            return read_seconds / QUICK_PROCESSOR_SHARE - read_seconds
        return max(PAUSE_SECONDS, read_seconds / PROCESSOR_SHARE)
