"""Determines how much memory this process may use, from the machine and its container, and divides it among the
parts."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from littlehorse._process.cgroups import CGROUPS, MEMBERSHIP, memory_limits
from littlehorse._server.settings.setting import MEMORY_BYTES_MIN

# The other half is for other processes and the page cache.
SHARE = 0.5
# Default for each store, which gives it write buffers of about 25 MiB. Smaller buffers cause more compactions.
BYTES_PER_STORE = 512 << 20

# Basic need of the process: the interpreter, libraries, threads.
PROCESS_BYTES = 100 << 20
# Shares of the remaining memory: block caches and write buffers of the stores, cached runs, and calls in progress with
# their messages. Together they make up the limit, since runs may take `RUNS_PEAK` times their share: twice before
# commands wait for the store, and once more for the largest batch and for memory that the allocator retains.
STORE_SHARE = 0.2
RUNS_SHARE = 0.12
RUNS_PEAK = 5
CALLS_SHARE = 0.2
# Reserve on top of a small limit, which a server exceeds.
RESERVE_BYTES = 256 << 20


@dataclass(frozen=True, slots=True)
class MemoryShares:
    """Memory for each part of a server, in bytes."""

    stores: int
    runs: int
    calls: int


def split(limit: int) -> MemoryShares:
    """Divides the limit of the whole process among its parts."""
    # If the process alone nearly exhausts the limit, the parts still get half of it.
    remaining = max(limit - PROCESS_BYTES, limit // 2)
    return MemoryShares(
        stores=int(remaining * STORE_SHARE), runs=int(remaining * RUNS_SHARE), calls=int(remaining * CALLS_SHARE)
    )


def default_limit(threads: int) -> int:
    """Returns the default of `--memory-limit` in bytes, for an engine with this many threads."""
    stores = threads + 1  # a shard for each thread, and the metadata
    return max(min(int(available_bytes() * SHARE), stores * BYTES_PER_STORE), MEMORY_BYTES_MIN)


def available_bytes(membership: Path = MEMBERSHIP, cgroups: Path = CGROUPS) -> int:
    """Returns the bytes available to this process: the least of the machine's memory and the limits of its cgroups."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min([machine, *memory_limits(membership, cgroups)])
