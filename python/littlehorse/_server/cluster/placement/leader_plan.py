"""Decides which server should lead each run shard: a pure function."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping


def plan_leaders(
    candidates: Mapping[int, Collection[int]],
    leaders: Mapping[int, int],
    zones: Mapping[int, str],
    hot: Collection[int] = (),
) -> dict[int, int]:
    """Returns the shards whose leadership should be transferred, each with its new leader.

    `candidates` has the servers that could lead each shard, including the present leader: they vote, respond, are up to
    date and neither drain nor have a full disk. `leaders` has the present leaders; a shard without one is ignored.
    `zones` has the zone of each server that is in a zone.

    Afterwards no server leads two shards more than a server that could relieve it, directly or through a chain of
    transfers: if A leads 3 shards, B 2 and C 1, then A may pass a shard to B while B passes another to C. Zones become
    even as far as servers stay even. The `hot` (busy) shards are distributed first, and the other shards fill the gaps.
    """
    of_hot = _LeaderAssignment({shard: candidates[shard] for shard in hot}, leaders)
    of_hot.balance_servers()
    fixed = {shard: [leader] for shard, leader in of_hot.leaders.items()}
    assignment = _LeaderAssignment({**candidates, **fixed}, leaders)
    assignment.balance_servers()
    while assignment.balance_zones(zones):
        assignment.balance_servers()
    return {shard: leader for shard, leader in assignment.leaders.items() if leader != leaders[shard]}


class _LeaderAssignment:
    """The planned leader of each shard."""

    def __init__(self, candidates: Mapping[int, Collection[int]], leaders: Mapping[int, int]) -> None:
        self.candidates = {shard: sorted(candidates[shard]) for shard in sorted(candidates) if leaders.get(shard)}
        self.leaders = {shard: leaders[shard] for shard in self.candidates}
        self.leads = Counter(self.leaders.values())
        self.shards = defaultdict[int, set[int]](set)
        for shard, leader in self.leaders.items():
            self.shards[leader].add(shard)
        for shard, servers in self.candidates.items():
            if servers and self.leaders[shard] not in servers:
                self._transfer(shard, min(servers, key=lambda server: (self.leads[server], server)))

    def balance_servers(self) -> None:
        """Transfers shards until no sequence of transfers makes servers more even."""
        # No sequence of transfers leads from these servers to any other one. Hence later transfers do not affect them.
        exhausted = set[int]()
        while remaining := self.leads.keys() - exhausted:
            busiest = max(remaining, key=lambda server: (self.leads[server], -server))
            for shard, server in self._find_transfers(busiest, exhausted):
                self._transfer(shard, server)

    def balance_zones(self, zones: Mapping[int, str]) -> bool:
        """Transfers shards to servers that lead one less, if their zone leads at least two less; returns whether there
        were any."""
        in_zone = Counter[str]()
        for server, count in self.leads.items():
            in_zone[zones.get(server, "")] += count
        has_changed = False
        for shard, servers in self.candidates.items():
            leader = self.leaders[shard]
            zone = zones.get(leader, "")
            for server in servers:
                other = zones.get(server, "")
                if self.leads[leader] - self.leads[server] == 1 and in_zone[zone] - in_zone[other] >= 2:
                    self._transfer(shard, server)
                    in_zone[zone] -= 1
                    in_zone[other] += 1
                    has_changed = True
                    break
        return has_changed

    def _find_transfers(self, start: int, exhausted: set[int]) -> list[tuple[int, int]]:
        """Returns the fewest transfers after which `start` leads one shard less, and a server that led at least two
        less than `start` leads one more.

        Without such a server, adds all servers that it has searched to `exhausted`.
        """
        origins: dict[int, tuple[int, int]] = {}
        queue = [start]
        for server in queue:
            for shard in sorted(self.shards[server]):
                for other in self.candidates[shard]:
                    if other == start or other in origins or other in exhausted:
                        continue
                    origins[other] = (shard, server)
                    queue.append(other)
                    if self.leads[other] <= self.leads[start] - 2:
                        return self._path(origins, start, other)
        exhausted.update(queue)
        return []

    @staticmethod
    def _path(origins: Mapping[int, tuple[int, int]], start: int, end: int) -> list[tuple[int, int]]:
        """Returns each shard on the way from `start` to `end` with its new leader."""
        path = []
        while end != start:
            shard, previous = origins[end]
            path.append((shard, end))
            end = previous
        return path

    def _transfer(self, shard: int, server: int) -> None:
        leader = self.leaders[shard]
        self.shards[leader].remove(shard)
        self.shards[server].add(shard)
        self.leads[leader] -= 1
        self.leads[server] += 1
        self.leaders[shard] = server
