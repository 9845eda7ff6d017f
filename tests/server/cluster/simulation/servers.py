"""Runs the control loops of one server as they are shipped, over a simulated engine, network and disk."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.member_registry import ServerDescription
from littlehorse._server.cluster.placement import server_report
from littlehorse._server.cluster.placement.placement_planner import PlacementPlanner
from littlehorse._server.cluster.placement.replica_keeper import ReplicaKeeper
from littlehorse._server.cluster.resharding.cluster_shards import ClusterShards
from littlehorse._server.cluster.resharding.shard_needs import GrowthPolicy
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import GroupMembersRequest, GroupMembersResponse, ServerReport
from littlehorse._server.monitoring.metric_samples import Sample

if TYPE_CHECKING:
    from tests.server.cluster.simulation.cluster import SimulatedCluster

REPLACE_AFTER_SECONDS = 60.0
FREE_BYTES = 1 << 40
COPY_FAILURES = 0.2
"""Share of the copies that break off."""


class SimulatedKeeper(ReplicaKeeper):
    """Decides like a real keeper; its copies and deletions only change the simulated groups."""

    def __init__(self, server: SimulatedServer) -> None:
        ports: Any = server
        super().__init__(server.number, ports, ports, server.plan, server.copies)
        self._cluster = server.cluster

    def _fetch(self, shard: int, planned: frozenset[int]) -> None:
        group = self._cluster.groups[shard]
        if not group.leader or self._this not in group.members or self._cluster.chance.random() < COPY_FAILURES:
            raise RpcError(Code.UNAVAILABLE, "The copy has failed.")
        group.copies.add(self._this)
        group.outdated.discard(self._this)
        self._cluster.copied += 1
        self._cluster.touch(shard)

    def _delete(self, shard: int) -> None:
        group = self._cluster.groups[shard]
        assert self._this not in group.members, group
        group.copies.remove(self._this)
        group.outdated.discard(self._this)
        self._cluster.touch(shard)


class SimulatedServer:
    """One process of a server: a restart forgets all of this. It is also the ports of its control loops."""

    directory = SimpleNamespace(stores={shard: Path("/nonexistent/shard") for shard in range(1024)})

    def __init__(self, cluster: SimulatedCluster, number: int, zone: str) -> None:
        self.cluster = cluster
        self.number = number
        self.plan = cluster.plan
        self.copies = cluster.known_copies
        self.known_metadata = cluster.metadata.known_metadata
        ports: Any = self
        this = ServerDescription(number, b"", peer_address=f"server-{number}:1", zone=zone)
        self.member = Membership(this, ports, cluster.definitions, ports, ports, ports, ports, (), ports, 0)
        self.member.members = cluster.members
        self.member.known_servers = cluster.members.all  # type: ignore[method-assign]
        self.member.responding_servers = lambda: cluster.running.keys() - {number}  # type: ignore[method-assign]
        self.keeper = SimulatedKeeper(self)
        self.planner = PlacementPlanner(
            cluster.registry,
            cluster.copies,
            REPLACE_AFTER_SECONDS,
            self.member.known_servers,
            self.reports,
            lambda _leader, shard, server: self.transfer_leadership(shard, server),
            lambda: cluster.now,
            self.member.full_servers,
        )
        self.shards = ClusterShards(self.member, ports, ports, ports)
        self.growth = GrowthPolicy()

    def __call__(self, *_: object) -> None:
        """Stands for the callbacks that no control loop uses."""
        raise NotImplementedError

    # The engine.

    def group_statuses(self) -> list[GroupStatus]:
        """Returns the groups, except those that this server neither has nor shall get: they would only cost time."""
        plan, running = self.plan(), self.cluster.running
        return [
            group.status(self.number, running)
            for shard, group in self.cluster.groups.items()
            if self.number in group.copies or (shard in plan and self.number in plan[shard].servers)
        ]

    def leader(self, shard: int) -> int | None:
        return self.cluster.groups[shard].leader or None

    def change_members(self, shard: int, changes: list[tuple[str, int]]) -> None:
        self.cluster.changes += 1
        self.cluster.groups[shard].change(changes, self.cluster.running)
        self.cluster.touch(shard)

    def transfer_leadership(self, shard: int, server: int) -> None:
        self.cluster.changes += 1
        self.cluster.groups[shard].transfer(server, self.cluster.running)
        self.cluster.touch(shard)

    def member_metrics(self) -> list[Sample]:
        """Returns none: no disk is full, and `responding_servers` is replaced."""
        return []

    def call_leader(self, _shard: int, server: int, rpc: str, request: bytes, timeout_ms: int) -> bytes:
        return self.call_server(server, rpc, request, timeout_ms)

    def call_server(self, _server: int, rpc: str, request: bytes, _timeout_ms: int) -> bytes:
        assert rpc == GroupMembersRequest.DESCRIPTOR.name
        group = self.cluster.groups[GroupMembersRequest.FromString(request).shard]
        return GroupMembersResponse(servers=sorted(group.members)).SerializeToString()

    # The stores.

    def get(self, shard: int) -> object | None:
        return self if self.number in self.cluster.groups[shard].copies else None

    def in_order(self) -> list[object | None]:
        return [self.get(shard) for shard in self.cluster.groups]

    # The replica service.

    @property
    def run_stores(self) -> range:
        return range(self.cluster.run_shards)

    @property
    def latest_plan(self) -> object:
        return self.planner.latest

    def statuses_of(self, servers: set[int]) -> dict[int, ClusterStatusResponse]:
        return {server: ClusterStatusResponse() for server in servers}

    def reports(self) -> dict[int, ServerReport]:
        cluster = self.cluster
        reports = {it: ServerReport(free_bytes=FREE_BYTES, copies_flag=cluster.flag) for it in cluster.running}
        for shard, group in cluster.groups.items():
            if group.leader:
                status = group.status(group.leader, cluster.running)
                reports[group.leader].groups.append(server_report._encode(status))
            for server in group.copies & reports.keys() if shard != METADATA_SHARD else ():
                reports[server].store_bytes[shard] = cluster.sizes[shard]
        return reports
