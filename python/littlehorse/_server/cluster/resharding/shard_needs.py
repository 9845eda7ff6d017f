"""Decides when servers get more shards by themselves: for more threads, for a large shard, or for a busy shard."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from littlehorse._server.cluster.placement.slot_plan import half_of_load, owners_of
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.settings.setting import SHARDS_MAX

STORE_BYTES_MAX = 20 << 30
"""A shard with a larger store gives half of its runs to a new one: copies of it would take too long."""
STABLE_SECONDS = 1800.0
"""How long the servers must have needed more shards for their threads or data before they get them."""
EMPTY_SERVER_SECONDS = 180.0
"""The shorter wait that applies if a server is busy, or if there are too few replicas for each server to have one. It
still lets several new servers cause a single change."""
BUSY_SERVER_LOAD = 0.3
"""Share of its threads from which a server's replicas keep it busy. With their connections, they take about half."""
BUSY_LOAD = 0.6
"""Share of a thread from which a shard keeps it busy: the connections of that thread need the rest."""
BUSY_SECONDS = 300.0
"""How long a shard must have been busy before it splits. Its load is a mean over five minutes, so this makes ten."""


@dataclass(frozen=True, slots=True)
class ReplicaLoad:
    """The load of the busiest replica of a shard."""

    load: float
    """Share of a thread, 0 to 1."""
    threads: int
    """Number of engine threads of its server."""


@dataclass(frozen=True, slots=True)
class ClusterSize:
    """What determines the number of shards."""

    threads: int
    """Number of engine threads of all servers; 0 = unknown, or the operator has chosen the number of shards."""
    store_bytes: Mapping[int, int]
    """Size of the largest copy of each run shard."""
    loads: Mapping[int, ReplicaLoad] = field(default_factory=dict)
    responding_threads: int = 0
    """Number of engine threads of the servers that respond."""
    shards_min: int = 0
    """Number of shards with which each server can have a replica."""
    server_load: float = 0.0
    """Share of its threads with replicas that the busiest server uses for them."""
    leaders_wanted: int = 0
    """Number of servers, if there are more than copies. In a busy cluster, each of them should lead a shard."""

    @property
    def is_busy(self) -> bool:
        """Whether a server needs relief soon."""
        return self.server_load >= BUSY_SERVER_LOAD


def shards_for_all(zones: Mapping[int, str], copies: int) -> int:
    """Returns the number of shards with which each server can have a replica. `zones` has every server, "" = none.

    The copies of a shard spread over the zones: a large zone gets only its part of them, and a small one no less.
    """
    sizes = Counter(zone or server for server, zone in zones.items()).values()
    shards = 1
    for size in sizes:
        most = max(math.ceil(copies / len(sizes)), copies - (len(zones) - size))
        shards = max(shards, math.ceil(size / most))
    while sum(max(size, shards * min(size, copies // len(sizes))) for size in sizes) > shards * copies:
        shards += 1
    return shards


class GrowthPolicy:
    """Remembers for how long the servers have needed more shards."""

    def __init__(self, slot_load: Callable[[int], Mapping[int, int]] = lambda _shard: {}) -> None:
        """`slot_load` returns the recent load of the hash slots of a shard, in any unit; it raises RpcError."""
        self._slot_load = slot_load
        self._wanted: tuple[int, int | None] | None = None
        self._since = 0.0
        self._busy_since: dict[int, float] = {}

    def reset(self) -> None:
        """Forgets the past, because runs have moved, or another server has decided in the meantime."""
        self._wanted, self._busy_since = None, {}

    def wanted(self, table: SlotTable, size: ClusterSize, now: float | None = None) -> SlotTable | None:
        """Returns the table with the shards that the servers have needed for long; None if they need no more."""
        now = time.monotonic() if now is None else now
        wanted = _needed(table, size)
        if wanted != self._wanted:
            self._wanted, self._since = wanted, now
        delay = EMPTY_SERVER_SECONDS if size.is_busy or size.shards_min > table.shards else STABLE_SECONDS
        if wanted is not None and now - self._since >= delay:
            return SlotTable(shards=table.shards, owners=table.owners, wanted_shards=wanted[0], split_shard=wanted[1])
        return self._split_busy(table, size, now)

    def _split_busy(self, table: SlotTable, size: ClusterSize, now: float) -> SlotTable | None:
        busy = [shard for shard, replica in size.loads.items() if replica.load >= BUSY_LOAD]
        self._busy_since = {shard: self._busy_since.get(shard, now) for shard in busy}
        if len(busy) >= size.responding_threads:
            # No thread could take over any work.
            return None
        for shard in sorted(busy, key=lambda shard: (-size.loads[shard].load, shard)):
            # A server spreads its shards over its threads by number. Both halves on one thread would gain nothing, so
            # one more shard is added if the next number would fall on the busy shard's thread.
            threads = size.loads[shard].threads
            shards = table.shards + 1 + (threads > 1 and (table.shards - shard) % threads == 0)
            if now - self._busy_since[shard] < BUSY_SECONDS or shards > SHARDS_MAX:
                continue
            own = [slot for slot, owner in enumerate(owners_of(table)) if owner == shard]
            if slots := half_of_load(own, self._slot_load(shard)):
                return SlotTable(
                    shards=table.shards, owners=table.owners, wanted_shards=shards, split_shard=shard, split_slots=slots
                )
        return None


def _needed(table: SlotTable, size: ClusterSize) -> tuple[int, int | None] | None:
    """Returns the number of shards that servers, threads and data need, and the shard to split; None = no more."""
    leaders = size.leaders_wanted if size.is_busy else 0
    if (shards := min(max(size.threads, size.shards_min, leaders), SHARDS_MAX)) > table.shards:
        return shards, None
    slots = Counter(owners_of(table))
    large = {
        shard: bytes_ for shard, bytes_ in size.store_bytes.items() if bytes_ > STORE_BYTES_MAX and slots[shard] > 1
    }
    return (table.shards + 1, max(large, key=large.__getitem__)) if large and table.shards < SHARDS_MAX else None
