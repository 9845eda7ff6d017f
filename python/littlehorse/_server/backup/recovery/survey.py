"""Decides from the answers of all running servers which shards are lost, and which servers store them afterwards."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from littlehorse._server.cluster.placement.slot_plan import owners_of
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.record_pb2 import AppliedRecord, SlotTable


class Survey:
    """The state of a cluster in which some servers are silent."""

    def __init__(
        self,
        answers: Mapping[int, Mapping[str, Any]],
        plan: Mapping[int, list[int]],
        members: set[int],
        table: SlotTable,
    ) -> None:
        """`answers` are those of `Participant.survey`, and `plan` has the stored servers of each run shard. Raises
        CopyError if it is not clear what is lost."""
        self.servers = set(answers)
        self.table = table
        self.leaders: dict[int, int] = {}
        self._answers = answers
        self._plan = plan
        if reached := {server for answer in answers.values() for server in answer["reaches"]} & members - self.servers:
            raise CopyError(f"Server {min(reached)} still answers some of the servers: repair the network, or stop it.")
        may_elect, former = set(), {shard: set(plan.get(shard, ())) for shard in range(table.shards)}
        for server, answer in answers.items():
            for shard, leader, voters, group in answer["groups"]:
                present = [voter for voter in voters if voter in answers and shard in self.replicas(voter)]
                if 2 * len(present) > len(voters):
                    may_elect.add(shard)
                if leader == server:
                    self.leaders[shard] = server
                former.get(shard, set()).update(group)
        self.lost = sorted(former.keys() - may_elect)
        """The run shards that have no majority."""
        self.removed = sorted({server for shard in self.lost for server in former[shard]} & members - self.servers)
        """The silent servers of these shards."""
        if unplanned := [shard for shard in self.lost if shard not in plan]:
            raise CopyError(
                f"Shard {unplanned[0]} has stopped, but the cluster has not planned its servers: start the silent "
                "servers, or see `lh cluster recover --help`."
            )

    def replicas(self, server: int) -> list[int]:
        """Returns the shards that a running server stores."""
        return [shard for shard, *_ in self._answers[server]["groups"]]

    def new_servers(self, hosts: Mapping[int, int]) -> dict[int, list[int]]:
        """Returns the servers of each lost shard: the server that starts it, and the servers with the most space."""
        added: Counter[int] = Counter()
        planned = {}
        for shard, host in hosts.items():
            others = sorted(self.servers - {host}, key=lambda it: -self._answers[it]["free"] / (1 + added[it]))
            # An even number of voters tolerates no more failures than one voter less, so the total is made odd.
            count = min(max(map(len, self._plan.values())), len(self.servers))
            chosen = others[: count - 1 if count % 2 else count - 2]
            added.update(chosen)
            planned[shard] = sorted([host, *chosen])
        return planned


def require_same_slots(shard: int, applied: AppliedRecord, run_shards: int, table: SlotTable) -> None:
    """Raises CopyError if runs have moved to or from a shard since the state of a candidate, or are moving."""
    earlier = applied.slot_table if applied.HasField("slot_table") else SlotTable(shards=run_shards)
    if any(it.HasField("move") and shard in (it.move.source, it.move.target) for it in (earlier, table)) or (
        [owner == shard for owner in owners_of(earlier)] != [owner == shard for owner in owners_of(table)]
    ):
        raise CopyError(
            f"Runs have moved between shard {shard} and another one since its latest copy, so they would be missing "
            "or exist twice. Name a later backup or the archive with --from, or restore the whole cluster."
        )
