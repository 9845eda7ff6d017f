"""Collects what the leader of the metadata group needs from all servers to add shards."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.member_registry import LEAVING_STATES
from littlehorse._server.cluster.membership.server_calls import CallingEngine, call
from littlehorse._server.cluster.placement.placement_plan import copies_wanted, first_servers
from littlehorse._server.cluster.placement.replica_service import ReplicaService
from littlehorse._server.cluster.resharding.shard_needs import ClusterSize, ReplicaLoad, shards_for_all
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_LEAVING
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest, AddShardsResponse, ServerReport

FIRST_SHARDS_AT_ONCE = 64
"""Up to this number, shards are added in one group: the three servers on which it begins have space for so many."""


class ClusterShards:
    """The shards of all servers. Methods raise RpcError."""

    def __init__(
        self,
        cluster: Membership,
        replicas: ReplicaService,
        engine: CallingEngine,
        add_own: Callable[[AddShardsRequest], AddShardsResponse],
    ) -> None:
        """`add_own` adds shards to this server."""
        self._engine = engine
        self._add_own = add_own
        self._cluster = cluster
        self._replicas = replicas
        self._run_shards: dict[int, int] = {}

    def servers_without(self, shard: int) -> tuple[list[int], list[int]]:
        """Returns the other servers that lack this run shard, and those that may lack it and do not respond.

        A leaving server counts while it responds, because it serves clients until it stops.
        """
        responding = self._cluster.responding_servers()
        entries = self._cluster.known_servers()
        servers = self._others() | {
            server for server in responding & entries.keys() if entries[server].state == SERVER_LEAVING
        }
        # A server never loses a shard, so each one needs to have responded only once.
        unknown = {server for server in servers if self._run_shards.get(server, 0) <= shard}
        found = self._replicas.statuses_of(unknown & responding)
        self._run_shards |= {server: status.run_shards for server, status in found.items()}
        lacking = {server for server in unknown if self._run_shards.get(server, 0) <= shard}
        return sorted(lacking & responding), sorted(lacking - responding)

    def add_shards(self, others: Sequence[int], silent: Sequence[int], request: AddShardsRequest) -> list[str]:
        """Has this server and the `others` open the shards; returns the problems that still prevent it."""
        this, goal = self._cluster.this.number, f"the cluster gets {request.run_shards} shards when server"
        problems = [
            f"{goal} {server} answers: start it again, or remove it with `lh cluster remove {server}`"
            for server in silent
        ]
        for server in (this, *others):
            try:
                if server != this:
                    call(self._engine, server, request, AddShardsResponse)
                elif len(self._replicas.run_stores) < request.run_shards:
                    self._add_own(request)
            except RpcError as error:
                problems.append(f"{goal} {server} can open them: {error.message.rstrip('.')}")
        return problems

    def are_known(self, servers: Collection[int]) -> bool:
        """Returns whether `servers` is not empty and has only known servers. A restored backup may name others."""
        return bool(servers) and set(servers) <= self._cluster.known_servers().keys() | {self._cluster.this.number}

    def first_voters(self, known_shards: int) -> list[int]:
        """Returns the servers that shall vote for new shards; empty = not now.

        If this server already has the first new shard, number `known_shards`, these are that shard's voters. Otherwise
        they are the best servers by the plan or, while all members store all shards, the voters of the metadata group.
        """
        groups = {group.shard: group for group in self._cluster.groups()}
        if known_shards not in groups and not self._replicas.plan()[0].has_all_members:
            plan = self._replicas.latest_plan
            if known_shards >= FIRST_SHARDS_AT_ONCE and not (plan and known_shards - 1 in plan.shards):
                # The plan lacks the previous shards, so it would choose the same servers again. Wait for a new plan.
                return []
            best = first_servers(plan.servers, plan.shards, plan.copies) if plan else []
            voters = set(best or self._replicas.plan()[0].voters)
            # The plan may be from an earlier term of this leader, and a shard of removed servers would never start.
            return sorted(voters) if voters <= self._others() | {self._cluster.this.number} else []
        group = groups.get(known_shards, groups[METADATA_SHARD])
        return [] if group.is_changing else sorted(group.voters)

    def size(self) -> ClusterSize:
        """Returns what determines the number of run shards."""
        others = self._others()
        statuses = self._replicas.statuses_of(self._cluster.responding_servers() & others) if others else {}
        threads = [self._cluster.threads, *(statuses[server].threads if server in statuses else 0 for server in others)]
        reports = self._replicas.reports()
        store_bytes: dict[int, int] = {}
        loads: dict[int, ReplicaLoad] = {}
        for report in reports.values():
            for shard, size in report.store_bytes.items():
                store_bytes[shard] = max(size, store_bytes.get(shard, 0))
            for shard, load in report.loads.items():
                if shard not in loads or load > loads[shard].load:
                    loads[shard] = ReplicaLoad(load, report.threads)
        responding_threads = sum(report.threads for report in reports.values())
        copies = self._replicas.copies()
        staying = {server: it for server, it in self._cluster.known_servers().items() if it.state not in LEAVING_STATES}
        zones = {server: entry.zone for server, entry in staying.items() if server in reports}
        shards_min = leaders_wanted = 0
        if copies and not self._replicas.plan()[0].has_all_members:
            shards_min = shards_for_all(zones, copies_wanted(copies, len(staying)))
            leaders_wanted = len(zones) if len(zones) > copies else 0
        all_threads = sum(threads) if all(threads) else 0
        server_load = max(map(_server_load, reports.values()), default=0.0)
        return ClusterSize(all_threads, store_bytes, loads, responding_threads, shards_min, server_load, leaders_wanted)

    def slot_load(self, shard: int) -> dict[int, int]:
        """Returns the recent load of the hash slots of a shard, in proportion to each other."""
        return self._replicas.slot_load(shard)

    def await_delivery(self, shard: int, timeout_ms: int) -> None:
        """Waits until the messages that a shard has sent so far have arrived, wherever it is stored."""
        self._replicas.await_delivery(shard, timeout_ms)

    def _others(self) -> set[int]:
        entries = self._cluster.known_servers().items()
        return {server for server, entry in entries if entry.state not in LEAVING_STATES} - {self._cluster.this.number}


def _server_load(report: ServerReport) -> float:
    """Returns the mean load of those threads of a server that have replicas."""
    threads_in_use = min(report.threads, len(report.loads))
    return sum(report.loads.values()) / max(threads_in_use, 1)
