"""Simulates a cluster with hundreds of servers cheaply enough for a thousand seeds.

It begins with evenly placed shards, as after a restore. A control loop is stepped when something that concerns it has
changed, until it has nothing left to do; a few idle ones are stepped, too. Time jumps while everything is quiet. The
shipped slot mover adds shards and moves their slots, which have no runs.
"""

from __future__ import annotations

import copy
import functools
import random
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse
from littlehorse._server.cluster.membership.group_plan import METADATA_VOTERS
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.member_registry import PROTOCOL_VERSION
from littlehorse._server.cluster.placement import server_report
from littlehorse._server.cluster.placement.placement_planner import INTERVAL_SECONDS
from littlehorse._server.cluster.resharding.cluster_shards import ClusterShards
from littlehorse._server.cluster.resharding.slot_mover import SlotMover
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_LEAVING, SERVER_MEMBER, ServerEntry
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest, AddShardsResponse, LedGroup, ServerReport
from tests.server.cluster.simulation.cluster import SKIPPED_STEPS, SimulatedCluster
from tests.server.cluster.simulation.groups import Group
from tests.server.cluster.simulation.servers import FREE_BYTES, SimulatedServer
from tests.server.fakes import FakeStore

ZONES = list("abcdefghij")
COPIES = 3
PASSES = 6
"""Rounds of the group controllers in one round of the planner."""
MOVER_STEPS = 30
"""The slot mover pauses only while it waits."""
QUIET_SECONDS = 45.0
"""Time between two rounds of the planner while nothing changes."""
IDLE_STEPPED = 5
"""Servers whose loops are stepped in such a round."""


class LargeCluster(SimulatedCluster):
    """Servers in ten zones that have `shards` run shards, and were started with `--shards wanted_shards`."""

    def __init__(self, chance: random.Random, servers: int, shards: int, wanted_shards: int) -> None:
        self.wanted_shards = wanted_shards
        self.messages = Counter[int]()
        """Requests and responses of control loops that each server has sent or received."""
        self.opened = defaultdict[int, int](lambda: self.table().shards)
        """Number of run shards in the directory of each server."""
        self.shards_of = defaultdict[int, set[int]](set)
        """Shards that a server has or shall get, and the metadata."""
        self._servers_of = defaultdict[int, set[int]](set)
        self._led_groups: dict[int, LedGroup] = {}
        self._reports: dict[int, ServerReport] = {}
        self._written: list[bytes] = []
        self._touched = set[int]()
        self._controllers, self._keepers = set[int](), set[int]()
        self._is_quiet = False
        super().__init__(chance, 0, COPIES, ZONES[0])
        self._place(servers, shards)
        self.metadata.on_write = self._written.append

    def _place(self, servers: int, shards: int) -> None:
        numbers = range(1, servers + 1)
        for number in numbers:
            zone = self.zones[number] = ZONES[(number - 1) % len(ZONES)]
            entry = ServerEntry(number=number, zone=zone, state=SERVER_MEMBER, protocol_version=PROTOCOL_VERSION)
            entry.peer_address, entry.addresses[:] = f"server-{number}:1", [f"server-{number}:2"]
            self.metadata.put(self.definitions.key(Kind.SERVER, CLUSTER_SCOPE, str(number)), entry.SerializeToString())
            self.running[number] = self.create_server(number)
            self.running[number].member.controller._is_registered = True
            self.opened[number] = shards
        voters = set(numbers[:METADATA_VOTERS])
        self.groups[METADATA_SHARD] = Group(METADATA_SHARD, voters, set(numbers), set(numbers) - voters, leader=1)
        offsets: list[int] = []
        for shard in range(shards):
            if shard % servers == 0:
                zones = self.chance.sample(range(1, len(ZONES)), COPIES - 1)
                offsets = [0, *(zone + len(ZONES) * self.chance.randrange(servers) for zone in zones)]
            members = [(shard + offset) % servers + 1 for offset in offsets]
            self.groups[shard] = Group(shard, set(members), set(members), leader=members[0])
            self.sizes[shard] = self.chance.randrange(7 << 28, 9 << 28)
        self.copies.store(COPIES, replaces=True)
        self.registry.store_voters({shard: frozenset(self.groups[shard].voters) for shard in range(shards)})
        self.metadata.put(self._table_key, SlotTable(shards=shards).SerializeToString())
        self._touched.update(self.groups)
        self._apply_changes()
        self._controllers.clear()

    def create_server(self, server: int) -> LargeServer:
        return LargeServer(self, server, self.zones[server])

    def server(self, number: int) -> LargeServer:
        """Returns a server that runs."""
        server = self.running[number]
        assert isinstance(server, LargeServer)
        return server

    @functools.cached_property
    def _table_key(self) -> bytes:
        return self.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")

    def table(self) -> SlotTable:
        """Returns the slot table."""
        return SlotTable.FromString(self.metadata.meta[self._table_key][1])

    def open_shards(self, server: int, request: AddShardsRequest) -> AddShardsResponse:
        """Adds shards to a server. The first one creates their groups."""
        for shard in range(self.run_shards, request.run_shards):
            self.groups[shard] = Group(shard, set(request.first_voters), set(request.first_voters))
            self.groups[shard].elect(self.running, self.chance)
            self.sizes[shard] = self.chance.randrange(7 << 28, 9 << 28)
            self.touch(shard)
        self.opened[server] = max(self.opened[server], request.run_shards)
        return AddShardsResponse()

    def count_call(self, caller: int, server: int) -> None:
        """Counts a request and its response."""
        if caller != server:
            self.messages[caller] += 2
            self.messages[server] += 2

    # What has changed.

    def touch(self, shard: int) -> None:
        self._touched.add(shard)

    def groups_of(self, server: int) -> Iterable[Group]:
        self._apply_changes()
        self._touched |= self.shards_of[server] | {METADATA_SHARD}
        self._controllers.add(server)
        self._is_quiet = False
        return [self.groups[shard] for shard in sorted(self.shards_of[server])]

    def _apply_changes(self) -> None:
        """Updates the indexes, and wakes the control loops that the changes concern."""
        for key in self._written:
            parts = self.metadata.keys.parse_meta_key(key, 0)
            if parts.kind == Kind.SERVER:
                self._touched |= self.shards_of[int(parts.name)] | {METADATA_SHARD}
            elif parts.kind == Kind.PLACEMENT and parts.tenant == CLUSTER_SCOPE:
                self._touched.add(int(parts.name))
        self._written.clear()
        plan = self.plan() if self._touched else {}
        for shard in self._touched:
            group, before = self.groups[shard], self._servers_of[shard]
            planned = plan[shard].servers if shard in plan else group.copies
            servers = self._servers_of[shard] = group.copies | planned
            for server in before - servers:
                self.shards_of[server].remove(shard)
            for server in servers - before:
                self.shards_of[server].add(shard)
            self._controllers.add(group.leader)
            if shard != METADATA_SHARD:
                self._keepers |= (group.copies ^ planned) | group.outdated
                self._led_groups.pop(shard, None)
                for server in before | servers:
                    self._reports.pop(server, None)
        self._touched.clear()

    def report(self, server: int) -> ServerReport:
        """Returns what a server reports about its run shards."""
        if server not in self._reports:
            groups = [self.groups[shard] for shard in sorted(self.shards_of[server] - {METADATA_SHARD})]
            self._reports[server] = ServerReport(
                groups=[self._led_group(group) for group in groups if group.leader == server],
                store_bytes={group.shard: self.sizes[group.shard] for group in groups if server in group.copies},
                free_bytes=FREE_BYTES,
                copies_flag=COPIES,
            )
        return self._reports[server]

    def _led_group(self, group: Group) -> LedGroup:
        if group.shard not in self._led_groups:
            status = group.status(group.leader, self.running)
            self._led_groups[group.shard] = server_report._encode(status)
        return self._led_groups[group.shard]

    # Time.

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self.now < end:
            self._apply_changes()
            is_quiet = self._is_quiet and not self._controllers - {0}
            self.now += min(QUIET_SECONDS, end - self.now) if is_quiet else INTERVAL_SECONDS
            if is_quiet:
                idle = self.chance.sample(sorted(self.running), IDLE_STEPPED)
                self._controllers.update(idle)
                self._keepers.update(idle)
            before = self.activity
            self._step()
            self._is_quiet = self.activity == before and not self._keepers

    def _step(self) -> None:
        self.start_and_end_servers()
        leader = self.server(number) if (number := self.groups[METADATA_SHARD].leader) else None
        if leader:
            if any(map(self._has_left_run_groups, self.members.all().values())):
                self._controllers.add(leader.number)
            self.attempt(leader.planner.step)
            for _ in range(MOVER_STEPS):
                if self.attempt(leader.mover.step) != 0:
                    break
        for _ in range(PASSES):
            self._apply_changes()
            loops = [(self._step_keeper, server) for server in sorted(self._keepers)]
            loops += [(self._step_controller, server) for server in sorted(self._controllers) if leader]
            self.chance.shuffle(loops)
            for step, server in loops:
                if self.chance.random() >= SKIPPED_STEPS:
                    step(server)

    def _has_left_run_groups(self, entry: ServerEntry) -> bool:
        if entry.state != SERVER_LEAVING:
            return False
        shards = self.shards_of[entry.number] - {METADATA_SHARD}
        return not any(entry.number in self.groups[shard].members for shard in shards)

    def attempt(self, step: Callable[[], object]) -> object:
        """Returns the result of a step, or its RpcError: the loop tries again in its next round."""
        self._apply_changes()
        try:
            return step()
        except RpcError as error:
            return error

    def _step_controller(self, number: int) -> None:
        self._apply_changes()
        self._controllers.discard(number)
        if number in self.running and self.attempt(self.running[number].member.controller.reconcile):
            self._controllers.add(number)

    def _step_keeper(self, number: int) -> None:
        if number in self.running:
            self.attempt(self.running[number].keeper.step)
            plan = self.plan()
            for shard in self.shards_of[number] & plan.keys():
                group = self.groups[shard]
                # The keeper waits for the group, whose next change wakes it again.
                is_member, has_copy = number in group.members, number in group.copies
                if group.leader and (is_member != has_copy or (is_member and number in group.outdated)):
                    return
        self._keepers.discard(number)


class LargeServer(SimulatedServer):
    """Also runs the slot mover, and counts its messages."""

    cluster: LargeCluster

    def __init__(self, cluster: LargeCluster, number: int, zone: str) -> None:
        super().__init__(cluster, number, zone)
        self.member.members = copy.copy(cluster.members)
        self.member.members.all = self._read_members  # type: ignore[method-assign]

    @functools.cached_property
    def mover(self) -> SlotMover:
        cluster = self.cluster
        ports: Any = self
        services: Any = SimpleNamespace(definitions=cluster.definitions, stores=_Stores(self))
        shards = ClusterShards(self.member, ports, ports, functools.partial(cluster.open_shards, self.number))
        return SlotMover(services, ports, shards, cluster.wanted_shards, is_automatic=False)

    def _read_members(self) -> dict[int, ServerEntry]:
        """Reads at the leader of the metadata group, which has the voters confirm that it leads."""
        metadata = self.cluster.groups[METADATA_SHARD]
        for server in (self.number, *metadata.voters):
            self.cluster.count_call(server, metadata.leader)
        return self.cluster.members.all()

    # The engine.

    def group_statuses(self) -> list[GroupStatus]:
        groups, running = self.cluster.groups, self.cluster.running
        return [groups[shard].status(self.number, running) for shard in sorted(self.cluster.shards_of[self.number])]

    def call_server(self, server: int, rpc: str, request: bytes, timeout_ms: int) -> bytes:
        self.cluster.count_call(self.number, server)
        if rpc == AddShardsRequest.DESCRIPTOR.name:
            return self.cluster.open_shards(server, AddShardsRequest.FromString(request)).SerializeToString()
        return super().call_server(server, rpc, request, timeout_ms)

    def meta_write(self, expects: list[Any], writes: list[Any], timeout_ms: int, _sequence: int | None) -> bool:
        return self.cluster.metadata.meta_write(expects, writes, timeout_ms)

    def flush(self, shard: int) -> None:
        leader = self.cluster.groups[shard].leader
        if not leader:
            raise RpcError(Code.UNAVAILABLE, "The shard has no leader.")
        self.cluster.count_call(self.number, leader)

    def propose(self, shard: int, commands: list[bytes], _timeout_ms: int) -> list[str | None]:
        self.flush(shard)
        return [None for _ in commands]

    # The replica service.

    @property
    def run_stores(self) -> range:
        return range(self.cluster.opened[self.number])

    def await_delivery(self, shard: int, _timeout_ms: int) -> None:
        self.flush(shard)

    def statuses_of(self, servers: set[int]) -> dict[int, ClusterStatusResponse]:
        for server in servers:
            self.cluster.count_call(self.number, server)
        return {server: ClusterStatusResponse(run_shards=self.cluster.opened[server]) for server in servers}

    def reports(self) -> dict[int, ServerReport]:
        for server in self.cluster.running:
            self.cluster.count_call(self.number, server)
        return {server: self.cluster.report(server) for server in self.cluster.running}


class _Stores:
    """The empty stores of the run shards, as one server has them."""

    def __init__(self, server: LargeServer) -> None:
        self._server = server

    def __len__(self) -> int:
        return len(self._server.run_stores)

    def __getitem__(self, shard: int) -> FakeStore:
        assert shard < len(self), "the server lacks this shard"
        return FakeStore()
