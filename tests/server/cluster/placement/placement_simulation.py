"""Simulates servers that store shards, and carries out the moves that `plan_moves` returns."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from littlehorse._server.cluster.placement.placement_plan import plan_moves
from littlehorse._server.cluster.placement.server_loads import (
    Move,
    ServerCapacity,
    ServerState,
    ShardLoad,
    planned_servers,
)

GIB = 1 << 30
LOST_AFTER = 10
"""Rounds of silence after which a server is lost, and of responses after which it gets replicas again."""

QUIET_ROUNDS = 10
"""Rounds without a move that prove that the cluster is at rest, although the load of shards varies."""


@dataclass
class SimulatedServer:
    """A server with its disk; `silent` and `steady` are the rounds since it responded and since it was silent."""

    zone: str = ""
    disk: int = 2_000 * GIB
    silent: int = 0
    steady: int = LOST_AFTER
    is_draining: bool = False
    is_removed: bool = False

    @property
    def state(self) -> ServerState:
        """The state as the caller of the plan derives it."""
        if self.is_removed:
            return ServerState.REMOVED
        if self.silent:
            return ServerState.LOST if self.silent >= LOST_AFTER else ServerState.SILENT
        return ServerState.CORDONED if self.is_draining or self.steady < LOST_AFTER else ServerState.OPEN


@dataclass
class SimulatedShard:
    """A shard with the servers that store it, and those that shall store it."""

    stored: frozenset[int]
    planned: frozenset[int]
    bytes: int
    load: float
    to_copy: int = 0


class SimulatedCluster:
    """Servers and shards. Each round plans moves, checks them, and copies some data."""

    def __init__(self, chance: random.Random, copies: int = 3, bytes_per_round: int = 20 * GIB) -> None:
        self.chance, self.copies, self.bytes_per_round = chance, copies, bytes_per_round
        self.servers: dict[int, SimulatedServer] = {}
        self.shards: dict[int, SimulatedShard] = {}
        self.copied_bytes = 0
        self.load_variation = 0.1
        """How much the measured load of a shard changes at random between rounds."""

    def add_shard(self, servers: Iterable[int], size: int, load: float = 0.1) -> None:
        """Creates a shard on these servers."""
        stored = frozenset(servers)
        self.shards[len(self.shards)] = SimulatedShard(stored, stored, size, load)

    def used_bytes(self) -> Counter[int]:
        """Returns the data on each server, with those that it still receives or has to delete."""
        used = Counter[int]()
        for shard in self.shards.values():
            for server in shard.stored | shard.planned:
                used[server] += shard.bytes
        return used

    def moving(self) -> dict[int, Move]:
        """Returns the moves under way."""
        moving = {}
        for number, shard in self.shards.items():
            if shard.planned != shard.stored:
                added, removed = shard.planned - shard.stored, shard.stored - shard.planned
                assert max(len(added), len(removed)) == 1, "one replica of a shard moves at a time"
                moving[number] = Move(number, min(added, default=None), min(removed, default=None))
        return moving

    def plan(self) -> list[Move]:
        """Returns the next moves."""
        used = self.used_bytes()
        servers = {
            number: ServerCapacity(server.zone, server.state, 0 if server.silent else server.disk - used[number])
            for number, server in self.servers.items()
            if not (server.is_removed and server.silent)
        }
        least, most = 1 - self.load_variation, 1 + self.load_variation
        shards = {
            number: ShardLoad(shard.planned, shard.bytes, shard.load * self.chance.uniform(least, most))
            for number, shard in self.shards.items()
        }
        return plan_moves(servers, shards, self.copies, self.moving())

    def run_round(self) -> list[Move]:
        """Begins the next moves, and continues those under way. Returns those that began."""
        moves = self.plan()
        assert len({move.shard for move in moves}) == len(moves), "one move for each shard"
        for move in moves:
            shard = self.shards[move.shard]
            assert move.to not in shard.planned
            assert move.replaces is None or move.replaces in shard.planned
            shard.planned = planned_servers(shard.planned, move)
            if shard.planned - shard.stored:
                shard.to_copy = shard.bytes
                self.copied_bytes += shard.bytes
        self._check_limits()
        for shard in self.shards.values():
            if shard.planned != shard.stored:
                self._continue_move(shard)
        for server in self.servers.values():
            server.silent += server.silent > 0
            server.steady = 0 if server.silent else server.steady + 1
        return moves

    def run_until_rest(self, rounds: int) -> None:
        """Continues until nothing has moved for `QUIET_ROUNDS`; fails if that takes more rounds."""
        quiet = 0
        for _ in range(rounds):
            quiet = 0 if self.run_round() or self.moving() else quiet + 1
            if quiet == QUIET_ROUNDS:
                return
        raise AssertionError("replicas move for ever")

    def has_majority(self, servers: frozenset[int]) -> bool:
        """Returns whether a group on these servers can work; of two, one has no vote."""
        responding = sum(server in self.servers and not self.servers[server].silent for server in servers)
        return 2 * responding > len(servers) or (len(servers) == 2 and responding == 1)

    def _check_limits(self) -> None:
        moves = self.moving().values()
        incoming, outgoing = Counter(move.to for move in moves), Counter(move.replaces for move in moves)
        del incoming[None], outgoing[None]
        assert max(incoming.values(), default=0) <= 1, "a server gets one replica at a time"
        assert max(outgoing.values(), default=0) <= 1, "a server gives up one replica at a time"
        for number, used in self.used_bytes().items():
            assert number not in self.servers or used <= self.servers[number].disk, "the data fit the disk"

    def _continue_move(self, shard: SimulatedShard) -> None:
        added = shard.planned - shard.stored
        if not self.has_majority(shard.stored) or any(self.servers[server].silent for server in added):
            return
        shard.to_copy -= self.bytes_per_round
        if shard.to_copy <= 0 or not added:
            assert self.has_majority(shard.planned), "a majority responds after each move"
            shard.stored = shard.planned
