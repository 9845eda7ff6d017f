"""Says what moves of replicas wait for, for operators."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import PlacementDelays
from littlehorse._server.cluster.membership.groups import shard_name
from littlehorse._server.cluster.placement.placement_plan import copies_wanted
from littlehorse._server.cluster.placement.server_loads import Move, Placement, ServerCapacity, ServerState, ShardLoad

SILENT_STATES = (ServerState.SILENT, ServerState.LOST)


@dataclass(frozen=True, slots=True)
class PlannedRound:
    """The input of a round of planning, with its moves."""

    servers: Mapping[int, ServerCapacity]
    shards: Mapping[int, ShardLoad]
    copies: int
    moving: Mapping[int, Move]
    """Moves under way, with those that this round has planned."""
    seconds_left: Mapping[int, float]
    """For a silent server, the time until its replicas are replaced; for a returned server, until it gets replicas."""

    def delays(self) -> PlacementDelays:
        """Returns what moves wait for."""
        silent = [server for server, capacity in self.servers.items() if capacity.state in SILENT_STATES]
        returned = [server for server in self.servers if server not in silent and self.seconds_left.get(server)]
        return PlacementDelays(
            silent=[self._delay(server) for server in sorted(silent)],
            returned=[self._delay(server) for server in sorted(returned)],
            without_space=map(shard_name, self._shards_without_space()),
        )

    def _delay(self, server: int) -> PlacementDelays.Server:
        return PlacementDelays.Server(server=server, seconds=self.seconds_left.get(server, 0.0))

    def _shards_without_space(self) -> list[int]:
        """Returns the shards that lack a copy on a server that stays, and no other server has space for it."""
        placement = Placement(self.servers, self.shards, self.moving)
        usage = placement.usage
        wanted = copies_wanted(self.copies, sum(one.state is not ServerState.REMOVED for one in usage.values()))
        return [
            shard
            for shard, replicas in placement.replicas.items()
            if shard not in self.moving
            and sum(usage[server].state.is_staying for server in replicas) < wanted
            and not any(
                server not in replicas and placement.has_space(server, shard) for server in placement.open_servers
            )
        ]
