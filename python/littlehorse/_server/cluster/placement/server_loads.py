"""Accounts for the replicas, data and load of each server while moves of replicas are planned; see placement_plan.py.

All figures describe the state after the moves under way and those planned so far.

The planner creates a `Placement`, and calls `begin` for each move that it chooses, which updates the figures. A server
is measured by its *data* (the sizes of its replicas) and by its *load* (their use of engine threads). Each is divided
by the server's *share*, which is the amount that it would have in a balanced cluster. The *pressure* is the sum of both
ratios: a server with 1.5 times its share of the data and exactly its share of the load has a pressure of 2.5.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

MIB = 1 << 20
REPLICA_BYTES = 64 * MIB
"""What a replica costs besides its data: memory, open files and log. It makes the number of replicas decide when data
are small."""
REPLICA_LOAD = 0.02
"""The load that every replica is assumed to add, because small differences between idle shards must not matter."""
DISK_USE_AIM = 0.8
"""Largest share of its disk that a server fills when data are balanced: data grow, and compaction needs space."""
DISK_USE_MAX = 0.9
"""No server gets a replica that would fill more of its disk."""
DISK_USE_FULL = 0.95
"""From here on, replicas leave a server even if two copies must share a zone then. The distance to `DISK_USE_MAX`
prevents that they return at once."""
FREE_BYTES_MIN = 256 * MIB
"""Free space that a new replica must leave in any case: with half of it, a server begins to save space."""


class ServerState(Enum):
    """What the replicas of a server are allowed to do."""

    OPEN = auto()
    """The server accepts more replicas."""
    CORDONED = auto()
    """It keeps its replicas and gets no others: it is draining, its disk is nearly full, or it was lost and returned
    only recently. Without the last reason, data would move back and forth if a server fails again and again."""
    SILENT = auto()
    """It has not responded for a short time: it keeps its replicas, which count towards no majority."""
    LOST = auto()
    """It has been silent for so long that each of its replicas is replaced as soon as another server has space."""
    REMOVED = auto()
    """It leaves the cluster: all its replicas must go, even if too few servers remain to replace them."""

    @property
    def is_staying(self) -> bool:
        """Whether the server may keep its replicas."""
        return self not in (ServerState.LOST, ServerState.REMOVED)


@dataclass(frozen=True, slots=True)
class ServerCapacity:
    """What a server can store."""

    zone: str
    """Servers of a zone may fail together. A server without a name of a zone, "", is a zone of its own."""
    state: ServerState
    free_bytes: int
    """Free space on the disk of its data; ignored while the server is silent."""


@dataclass(frozen=True, slots=True)
class ShardLoad:
    """What a shard costs each server that stores it."""

    servers: frozenset[int]
    """Servers that shall store the shard, as planned last, so with the result of a move under way."""
    bytes: int
    """Size of its store."""
    load: float
    """Share of one engine thread that it used lately, 0 to 1."""


@dataclass(frozen=True, slots=True)
class Move:
    """A change of the servers that shall store a shard."""

    shard: int
    to: int | None
    """Server that gets a replica; None = a replica is only removed."""
    replaces: int | None
    """Server whose replica leaves as soon as the new replica votes; None = a replica is only added."""


@dataclass(slots=True)
class ServerUsage:
    """The replicas of one server and their sums."""

    zone: str | int
    """The name of its zone, or its own number if it has no zone."""
    state: ServerState
    responds: bool
    disk_bytes: int
    """Free space and the data of its shards."""
    space_bytes: float = 0.0
    """Size of the largest replica for which the disk has space, with what is still to come."""
    shards: set[int] = field(default_factory=set)
    stored_bytes: int = 0
    data: float = 0.0
    """Size of its replicas, each with `REPLICA_BYTES`."""
    load: float = 0.0
    data_share: float = 1.0
    """What `data` would be if data were balanced; `load_share` is the same for `load`."""
    load_share: float = 1.0
    is_sending: bool = False
    """Whether a move under way takes a replica from this server."""

    @property
    def relative_data(self) -> float:
        """Data compared to its share: 1.0 is even."""
        return self.data / self.data_share

    @property
    def relative_load(self) -> float:
        """Load compared to its share."""
        return self.load / self.load_share

    @property
    def pressure(self) -> float:
        """Data and load together: 2.0 is even."""
        return self.data / self.data_share + self.load / self.load_share

    @property
    def is_full(self) -> bool:
        """Whether replicas must leave because of the disk; unknown while the server is silent."""
        return self.responds and self.stored_bytes > DISK_USE_FULL * self.disk_bytes


class Placement:
    """Which servers store which shard, as planned so far."""

    def __init__(
        self, servers: Mapping[int, ServerCapacity], shards: Mapping[int, ShardLoad], moving: Mapping[int, Move]
    ) -> None:
        self.shards = shards
        self.moving = moving
        self.replicas = {shard: frozenset(shards[shard].servers) for shard in sorted(shards)}
        self.usage = {
            server: ServerUsage(
                capacity.zone or server,
                capacity.state,
                capacity.state not in (ServerState.SILENT, ServerState.LOST),
                capacity.free_bytes,
            )
            for server, capacity in sorted(servers.items())
        }
        for shard, move in moving.items():
            if shard in self.replicas:
                self.replicas[shard] = planned_servers(self.replicas[shard], move)
        for server in sorted(frozenset[int]().union(*self.replicas.values()) - servers.keys()):
            self.usage[server] = ServerUsage(server, ServerState.REMOVED, False, 0)
        self._add_present_replicas()
        for server, capacity in servers.items():
            usage = self.usage[server]
            reserve = max(FREE_BYTES_MIN, (1 - DISK_USE_MAX) * usage.disk_bytes)
            usage.space_bytes = capacity.free_bytes - reserve
        self.open_servers = [
            server for server, usage in self.usage.items() if usage.state is ServerState.OPEN and usage.space_bytes >= 0
        ]
        """Servers that accept replicas and have space for any."""
        self.receivers = set(self.open_servers)
        """Those of `open_servers` that could get a replica now."""
        self.open_zones = {self.usage[server].zone for server in self.open_servers}
        self._departing = frozenset(server for server, usage in self.usage.items() if not usage.state.is_staying)
        for move in moving.values():
            self._occupy(move)
        self._set_shares()
        available = {
            server for server, usage in self.usage.items() if usage.state in (ServerState.OPEN, ServerState.CORDONED)
        }
        self.after_move = {
            shard for shard, replicas in self.replicas.items() if shard not in moving and replicas <= available
        }
        """Shards that are free to move: they have no move under way, and all their replicas respond and stay."""
        self._blocked: dict[int, defaultdict[str | int, set[int]]] = {}
        """By server and zone: unmoved shards that would have more copies in the zone than they have in the server's."""

    def _add_present_replicas(self) -> None:
        sizes = {shard: it.bytes for shard, it in self.shards.items()}
        loads = {shard: it.load for shard, it in self.shards.items()}
        for shard, replicas in self.replicas.items():
            for server in replicas:
                self.usage[server].shards.add(shard)
        for usage in self.usage.values():
            usage.stored_bytes = sum(map(sizes.__getitem__, usage.shards))
            usage.disk_bytes += usage.stored_bytes
            usage.data = usage.stored_bytes + REPLICA_BYTES * len(usage.shards)
            usage.load = math.fsum(map(loads.__getitem__, usage.shards)) + REPLICA_LOAD * len(usage.shards)
        self.smallest_cost: tuple[float, float] = (
            min(sizes.values(), default=0) + REPLICA_BYTES,
            min(loads.values(), default=0.0) + REPLICA_LOAD,
        )
        """No replica adds less data, and none less load."""

    def begin(self, move: Move) -> Move:
        """Accounts for a move, and returns it."""
        shard = move.shard
        if move.replaces is not None:
            self._remove(shard, move.replaces)
        if move.to is not None:
            self._add(shard, move.to)
        self.replicas[shard] = planned_servers(self.replicas[shard], move)
        self.after_move.discard(shard)
        self._occupy(move)
        return move

    def has_space(self, server: int, shard: int) -> bool:
        """Returns whether the disk has space for a replica, and for growth."""
        return self.shards[shard].bytes <= self.usage[server].space_bytes

    def copies_in_zone(self, replicas: Iterable[int], zone: str | int) -> int:
        """Returns how many of these replicas are in the zone."""
        return sum(self.usage[server].zone == zone for server in replicas)

    def zone_sizes(self, replicas: Iterable[int]) -> Counter[str | int]:
        """Returns how many of these replicas each zone has."""
        return Counter(self.usage[server].zone for server in replicas)

    def has_zone_below(self, sizes: Mapping[str | int, int], copies: int) -> bool:
        """Returns whether a zone with servers that accept replicas has fewer copies."""
        return any(sizes.get(zone, 0) < copies for zone in self.open_zones)

    def movable(self, source: int, target: int) -> set[int]:
        """Returns the shards of `source` that `target` lacks and could store without more copies in one zone."""
        if source not in self._blocked:
            blocked = self._blocked[source] = defaultdict(set)
            own_zone = self.usage[source].zone
            for shard in self.usage[source].shards & self.after_move:
                sizes = self.zone_sizes(self.replicas[shard])
                for zone, size in sizes.items():
                    if zone != own_zone and size >= sizes[own_zone]:
                        blocked[zone].add(shard)
        shards = self.usage[source].shards & self.after_move
        return shards - self._blocked[source].get(self.usage[target].zone, set()) - self.usage[target].shards

    def leaving(self, shard: int) -> frozenset[int]:
        """Returns the servers whose replicas of the shard must leave: they are lost or removed.

        During a move, this is only the server that gets a replica, also if its disk has become full.
        """
        under_way = self.moving.get(shard)
        if under_way is None:
            return self.replicas[shard] & self._departing
        if under_way.to is None or not (under_way.to in self._departing or self.usage[under_way.to].is_full):
            return frozenset()
        return frozenset({under_way.to})

    def responding(self, replicas: Iterable[int]) -> int:
        """Returns how many of these replicas are on servers that respond."""
        return sum(self.usage[server].responds for server in replicas)

    def pressure_with(self, server: int, shard: int) -> float:
        """Returns the pressure that the server would have with one more shard."""
        usage, (data, load) = self.usage[server], self.cost(shard)
        return (usage.data + data) / usage.data_share + (usage.load + load) / usage.load_share

    def cost(self, shard: int) -> tuple[float, float]:
        """Returns the data and the load that a replica of the shard adds to a server."""
        return self.shards[shard].bytes + REPLICA_BYTES, self.shards[shard].load + REPLICA_LOAD

    def _add(self, shard: int, server: int) -> None:
        usage, (data, load) = self.usage[server], self.cost(shard)
        usage.shards.add(shard)
        usage.stored_bytes += self.shards[shard].bytes
        usage.data += data
        usage.load += load

    def _remove(self, shard: int, server: int) -> None:
        usage, (data, load) = self.usage[server], self.cost(shard)
        usage.shards.remove(shard)
        usage.stored_bytes -= self.shards[shard].bytes
        usage.data -= data
        usage.load -= load

    def _occupy(self, move: Move) -> None:
        """Reserves the space for a move, removes its target from `receivers`, and marks its source as sending."""
        if move.to is not None and move.to in self.usage:
            self.receivers.discard(move.to)
            if move.shard in self.shards:
                self.usage[move.to].space_bytes -= self.shards[move.shard].bytes
        if move.replaces in self.usage:
            self.usage[move.replaces].is_sending = True

    def _set_shares(self) -> None:
        """Gives each server that stays its share of all data, and the same share of the load."""
        staying = [usage for usage in self.usage.values() if usage.state.is_staying]
        data = sum(usage.data for usage in self.usage.values())
        load = sum(usage.load for usage in self.usage.values())
        self.mean_data = max(data / max(len(staying), 1), 1.0)
        self.mean_load = max(load / max(len(staying), 1), REPLICA_LOAD)
        shares = even_shares(
            data, [DISK_USE_AIM * usage.disk_bytes if usage.responds else math.inf for usage in staying]
        )
        for usage, share in zip(staying, shares, strict=True):
            usage.data_share = max(share, 1.0)
            usage.load_share = max(load * share / max(data, 1.0), REPLICA_LOAD)


def planned_servers(servers: frozenset[int], move: Move) -> frozenset[int]:
    """Returns the servers that shall store a shard after the move."""
    return (servers | {move.to} if move.to is not None else servers) - {move.replaces}


def even_shares(total: float, limits: list[float]) -> list[float]:
    """Divides the total evenly, except that servers with a small disk get no more than their limit.

    If the total exceeds all limits together, each server gets a share in proportion to its limit.
    """
    if total >= sum(limits):
        factor = total / max(sum(limits), 1.0)
        return [limit * factor for limit in limits]
    shares = list(limits)
    remaining = total
    for position, index in enumerate(sorted(range(len(limits)), key=limits.__getitem__)):
        shares[index] = min(limits[index], remaining / (len(limits) - position))
        remaining -= shares[index]
    return shares
