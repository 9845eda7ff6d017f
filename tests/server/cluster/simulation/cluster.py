"""Steps the control loops of simulated servers in one thread, in an order and with failures that a seed determines.

Shipped code plans and changes members, replicas, leaders and the number of shards. Simulated are Raft (groups.py), the
copies of stores, and the moves of runs. All servers read the same metadata, without a delay.
"""

from __future__ import annotations

import contextlib
import random
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from typing import TypeVar

from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.member_registry import PROTOCOL_VERSION, MemberRegistry
from littlehorse._server.cluster.placement.copies import CopiesRegistry
from littlehorse._server.cluster.placement.placement_planner import INTERVAL_SECONDS
from littlehorse._server.cluster.placement.placement_registry import PlacementRegistry, plan_for_all
from littlehorse._server.cluster.resharding.slot_mover import CHECK_SECONDS
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.engine_values import MetaRow
from littlehorse._server.errors import RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry
from littlehorse._server.internal.record_pb2 import SlotTable
from tests.server.cluster.simulation.groups import Group
from tests.server.cluster.simulation.servers import SimulatedServer
from tests.server.fakes import FakeEngine, FakeKeys

Value = TypeVar("Value")

SKIPPED_STEPS = 0.1
"""Share of the rounds that a control loop misses, as on a busy server."""


class Metadata(FakeEngine):
    """The metadata of all servers."""

    def __init__(self) -> None:
        super().__init__(FakeKeys())
        self.writes = 0
        self.on_write: Callable[[bytes], None] = lambda _key: None
        self._writes_by_kind = Counter[int]()
        self._rows = defaultdict[int, dict[bytes, MetaRow]](dict)

    def put(self, key: bytes, value: bytes) -> None:
        self.writes += 1
        self._writes_by_kind[key[0]] += 1
        super().put(key, value)
        self._rows[key[0]][key] = MetaRow(key, *self.meta[key])
        self.on_write(key)

    def meta_scan(self, prefix: bytes, start: bytes, limit: int, /) -> list[MetaRow]:
        rows = sorted(self._rows[prefix[0]].values())
        return rows[bisect_left(rows, (max(start, prefix),)) : bisect_left(rows, (prefix + b"\xff",))][:limit]

    def known_metadata(self, prefix: bytes, /) -> list[bytes]:
        return [row.value for row in self.meta_scan(prefix, prefix, len(self.meta))]

    def cached(self, read: Callable[[], Value], *kinds: Kind) -> Callable[[], Value]:
        """Returns a function that reads again only after a write of these kinds: decoding takes most of the time."""
        found: dict[int, Value] = {}

        def get() -> Value:
            writes = sum(map(self._writes_by_kind.__getitem__, kinds))
            if writes not in found:
                found.clear()
                found[writes] = read()
            return found[writes]

        return get


class SimulatedCluster:
    """Begins as a single server. `flag` is the `--copies` of all servers, 0 = none."""

    def __init__(self, chance: random.Random, shards: int, flag: int, first_zone: str = "") -> None:
        self.chance = chance
        self.flag = flag
        self.now = 0.0
        self.changes = self.copied = 0
        """Numbers of the changes that groups were asked for, and of the copied replicas."""
        self.metadata = Metadata()
        self.definitions = Definitions(self.metadata, self.metadata.keys)
        self.members = MemberRegistry(self.definitions, b"", lambda: 0)
        self.members.all = self.metadata.cached(self.members.all, Kind.SERVER)  # type: ignore[method-assign]
        self.registry = PlacementRegistry(self.metadata, self.definitions)
        self.copies = CopiesRegistry(self.metadata, self.definitions)
        self.known_copies = self.metadata.cached(self.copies.known, Kind.PLACEMENT)
        self.plan = self.metadata.cached(self._plan, Kind.PLACEMENT, Kind.SERVER, Kind.SLOT_TABLE)
        self.groups = {METADATA_SHARD: Group(METADATA_SHARD, {1}, {1})}
        self.sizes: dict[int, int] = {}
        self._add_shards(shards, [1])
        self.zones = {1: first_zone}
        self.running: dict[int, SimulatedServer] = {}
        self.start(1)
        self.members.register(self.running[1].member.this)

    @property
    def run_shards(self) -> int:
        return len(self.sizes)

    @property
    def activity(self) -> tuple[int, int, int]:
        """Numbers that stay the same while the cluster is at rest."""
        return self.changes, self.copied, self.metadata.writes

    def _plan(self) -> dict[int, PlannedReplicas]:
        return self.registry.known() or plan_for_all(range(self.run_shards), self.members.member_states())

    def _add_shards(self, shards: int, voters: list[int]) -> None:
        for shard in range(self.run_shards, shards):
            self.groups[shard] = Group(shard, set(voters), set(voters))
            self.sizes[shard] = self.chance.randrange(1 << 30, 3 << 30)
        key = self.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
        self.metadata.put(key, SlotTable(shards=shards).SerializeToString())

    def join(self, zone: str = "") -> int:
        """Admits a server, which starts when it has the metadata; returns its number."""
        number = self.members.add(ServerEntry(zone=zone, protocol_version=PROTOCOL_VERSION))
        self.zones[number] = zone
        return number

    def start(self, server: int) -> None:
        """Starts a new process of a server."""
        self.running[server] = self.create_server(server)
        self._elect(self.groups_of(server))

    def create_server(self, server: int) -> SimulatedServer:
        """Returns a new process of a server."""
        return SimulatedServer(self, server, self.zones[server])

    def groups_of(self, _server: int) -> Iterable[Group]:
        """Returns the groups that the start or stop of a server may change."""
        return self.groups.values()

    def touch(self, shard: int) -> None:
        """Called when a control loop changes a group."""

    def stop(self, server: int, *, for_long: bool = False) -> None:
        """Kills a server. After a long absence, it lacks entries of the run shards that have continued."""
        del self.running[server]
        groups = self.groups_of(server)
        self._elect(groups)
        for group in groups:
            if (
                for_long
                and group.shard != METADATA_SHARD
                and server in group.copies
                and group.has_majority(self.running)
            ):
                group.outdated.add(server)

    def can_lose(self, servers: set[int]) -> bool:
        """Returns whether every group would keep its majority without these servers."""
        remaining = self.running.keys() - servers
        return all(group.has_majority(remaining) for group in self.groups.values())

    def _elect(self, groups: Iterable[Group]) -> None:
        for group in groups:
            group.elect(self.running, self.chance)

    def run(self, seconds: float) -> None:
        """Lets time pass."""
        for _ in range(round(seconds / INTERVAL_SECONDS)):
            self.now += INTERVAL_SECONDS
            self._step()

    def start_and_end_servers(self) -> None:
        """Starts the servers that have got the metadata, and ends those that were removed."""
        metadata = self.groups[METADATA_SHARD]
        for server in sorted(metadata.learners - metadata.copies):
            metadata.copies.add(server)
            self.start(server)
        entries = self.members.all()
        for number in [it for it in self.running if entries[it].state == SERVER_REMOVED]:
            assert not any(number in group.members for group in self.groups.values())
            self.stop(number)

    def _step(self) -> None:
        self.start_and_end_servers()
        metadata = self.groups[METADATA_SHARD]
        steps: list[Callable[[], object]] = [server.keeper.step for server in self.running.values()]
        if metadata.leader:
            steps += [server.member.controller.reconcile for server in self.running.values()]
            steps.append(lambda: self.running[metadata.leader].planner.step())
        self.chance.shuffle(steps)
        for step in steps:
            if self.chance.random() >= SKIPPED_STEPS:
                with contextlib.suppress(RpcError):  # a loop tries again in its next round
                    step()
        if metadata.leader and self.now % CHECK_SECONDS == 0:
            self._grow(self.running[metadata.leader])

    def _grow(self, leader: SimulatedServer) -> None:
        """Adds the shards that the servers need, once all of them respond."""
        wanted = leader.growth.wanted(SlotTable(shards=self.run_shards), leader.shards.size(), self.now)
        is_whole = self.members.member_states().keys() <= self.running.keys()
        if wanted and is_whole and (voters := leader.shards.first_voters(self.run_shards)):
            self._add_shards(wanted.wanted_shards, voters)
            self._elect(self.groups.values())
