"""Reads all data in the stores once a day, slowly, so that damage is reported while older backups still exist.

Otherwise a damaged table is only noticed when a request reads it, or when RocksDB compacts it and stops the store.
"""

from __future__ import annotations

import logging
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
# Delay between two passes, and between the start of a server and the first one.
INTERVAL_SECONDS = 24 * 3600.0
FIRST_DELAY_SECONDS = 600.0


class StoreScrubber:
    """Reads these stores on a thread of its own. Damage is recorded in `Store.damage` and logged once."""

    def __init__(self, stores: Iterable[Store], first_delay_seconds: float = FIRST_DELAY_SECONDS) -> None:
        """Reads nothing before `start`."""
        self._stores = stores
        self._first_delay_seconds = first_delay_seconds
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="table-watch", daemon=True)

    def start(self) -> None:
        """Starts the thread; the first pass is delayed, because a starting server is busy reading."""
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
        pause_seconds = PAUSE_SECONDS
        while start is not None and not self._stopping.wait(pause_seconds):
            began = time.thread_time()
            start = store.verify(start, SLICE_BYTES)
            pause_seconds = max(PAUSE_SECONDS, (time.thread_time() - began) / PROCESSOR_SHARE)
