"""Reads and stores which servers shall store each run shard."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from littlehorse._server.cluster.membership.group_plan import MemberState, PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.data_services import wall_clock_ms
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind, MetadataChange
from littlehorse._server.engine_port import EnginePort
from littlehorse._server.engine_values import MetaRow
from littlehorse._server.internal.server_calls_pb2 import Placement
from littlehorse._server.settings.setting import SHARDS_MAX

NONE = PlannedReplicas(frozenset())


def plan_for_all(shards: Iterable[int], servers: Mapping[int, MemberState]) -> dict[int, PlannedReplicas]:
    """Returns the plan that puts every shard on every server. It applies until a plan is stored."""
    joining = frozenset(server for server, state in servers.items() if state is MemberState.JOINING)
    return dict.fromkeys(shards, PlannedReplicas(frozenset(servers) - joining, joining, has_all_members=True))


def is_spare(server: int, group: GroupStatus, plan: Mapping[int, PlannedReplicas]) -> bool:
    """Returns whether a server has a replica that is neither a voter nor planned as one, as for a backup."""
    planned = plan.get(group.shard)
    return group.is_stored and planned is not None and server not in group.voters | planned.voters


class PlacementRegistry:
    """The servers of each run shard in metadata. It has entries once there were more servers than copies."""

    def __init__(self, engine: EnginePort, definitions: Definitions) -> None:
        self.cluster = b""
        """Identity of the cluster, once it is known."""
        self._engine = engine
        self._definitions = definitions
        self._prefix = definitions.prefix(Kind.PLACEMENT, CLUSTER_SCOPE)

    def known(self) -> dict[int, PlannedReplicas]:
        """Returns the plan as far as this server has applied it, which needs no leader."""
        return self._by_shard(self._engine.known_metadata(self._prefix))

    def current(self) -> dict[int, PlannedReplicas]:
        """Returns the plan including every acknowledged change. Raises RpcError."""
        return self._by_shard(row.value for row in self._rows())

    def _rows(self) -> list[MetaRow]:
        return self._engine.meta_scan(self._prefix, self._prefix, SHARDS_MAX)

    def store_voters(self, voters: Mapping[int, frozenset[int]]) -> None:
        """Stores the servers of some shards. Raises RpcError."""
        now = wall_clock_ms()

        def change(plan: Mapping[int, PlannedReplicas]) -> dict[int, PlannedReplicas]:
            # The learners of shard 0 are the servers that are making a backup, and they need a new shard, too.
            return {shard: PlannedReplicas(voters[shard], plan.get(0, NONE).learners, now) for shard in voters}

        self._change(change)

    def store_learner(self, server: int, *, is_learner: bool) -> None:
        """Stores whether a server shall have a replica of every shard, even if only without a vote. Raises RpcError."""

        def change(plan: Mapping[int, PlannedReplicas]) -> dict[int, PlannedReplicas]:
            changed = {}
            for shard, planned in plan.items():
                learners = planned.learners - {server} | ({server} if is_learner else frozenset())
                if learners != planned.learners:
                    changed[shard] = replace(planned, learners=learners)
            return changed

        self._change(change)

    def _change(self, change: Callable[[Mapping[int, PlannedReplicas]], Mapping[int, PlannedReplicas]]) -> None:
        def evaluate() -> MetadataChange[None]:
            rows = self._rows()
            versions = {row.key: row.version for row in rows}
            result: MetadataChange[None] = MetadataChange(None)
            for shard, planned in change(self._by_shard(row.value for row in rows)).items():
                entry = Placement(
                    shard=shard,
                    servers=sorted(planned.voters),
                    learners=sorted(planned.learners),
                    planned_ms=planned.planned_ms,
                    cluster=self.cluster,
                )
                key = self._definitions.key(Kind.PLACEMENT, CLUSTER_SCOPE, str(shard))
                result.writes.append((key, entry.SerializeToString()))
                result.expects[key] = versions.get(key, 0)
            return result

        self._definitions.change_unread(evaluate)

    def _by_shard(self, values: Iterable[bytes]) -> dict[int, PlannedReplicas]:
        clusters = b"", self.cluster
        return {shard: planned for cluster, shard, planned in map(_decode, values) if cluster in clusters}


class _ShardPlan(NamedTuple):
    """The content of an entry."""

    cluster: bytes
    shard: int
    replicas: PlannedReplicas


@functools.lru_cache(maxsize=2 * SHARDS_MAX)
def _decode(value: bytes) -> _ShardPlan:
    """Parses an entry. Each server reads all entries several times a second."""
    entry = Placement.FromString(value)
    planned = PlannedReplicas(frozenset(entry.servers), frozenset(entry.learners), entry.planned_ms)
    return _ShardPlan(entry.cluster, entry.shard, planned)
