"""Merges the status that each server of a cluster reports about itself, for `lh cluster status` and the dashboard."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property

from littlehorse._connection.admin.admin_pb2 import (
    SERVER_JOINING,
    SERVER_REMOVED,
    ClusterServer,
    ClusterStatusResponse,
    MemberProgress,
    ShardStatus,
)

# A server that has more entries to apply is not up to date. Some 100 ms of full load produce this number.
LAG_ENTRIES = 1_000
# Number of hash slots, over which runs are spread evenly.
SLOTS = 1024
# From this value of the metric `lh_disk_space` on, a server rejects new runs.
FULL_DISK = 2


@dataclass(frozen=True, slots=True)
class ReplicaMove:
    """A change of the servers that store a shard, which is not complete."""

    shard: str
    coming: list[int]
    """Servers that get a replica."""
    going: list[int]
    """Servers that give up theirs."""
    planned_ms: int
    """When it was planned, in ms since the epoch; 0 = unknown."""
    progress: float | None
    """Part of the data that has been copied, 0 to 1; None = no copy is in progress."""
    state: str
    """What happens now, or what the move waits for."""


class ClusterView:
    """The merged status of all servers. `first` is that of a server that knows the others."""

    def __init__(self, first: ClusterStatusResponse, others: Iterable[ClusterStatusResponse] = ()) -> None:
        self.reports = {report.server: report for report in (*others, first)}
        """Status of each server that responds."""
        self.servers: dict[int, ClusterServer] = {
            entry.number: entry for entry in first.servers if entry.state != SERVER_REMOVED
        }
        """Entries of the members by number; empty if the server runs alone."""
        self.shards = [shard.shard for shard in first.shards]
        """The names of all shards."""
        self._known = {shard.shard: shard for shard in first.shards}
        self._reported: dict[str, dict[int, ShardStatus]] = {shard: {} for shard in self.shards}
        """By shard and server: the state of each replica."""
        for server, report in self.reports.items():
            for shard in report.shards:
                # A server that does not store a shard knows no voters.
                if shard.voters and shard.shard in self._reported:
                    self._reported[shard.shard][server] = shard

    @property
    def servers_without_details(self) -> list[int]:
        """The members that do not respond, or only to other servers: they are busy."""
        return [number for number in self.servers if number not in self.reports or not self.reports[number].shards]

    @cached_property
    def leaders(self) -> dict[str, int]:
        """The leader of each shard, as the report with the latest term names it; 0 = none."""
        # A server without a replica remembers the last leader, also when all servers of the shard have failed.
        last = {shard: known.leader if known.leader in self.reports else 0 for shard, known in self._known.items()}
        return {
            shard: max(((it.term, it.leader) for it in reports.values()), default=(0, last[shard]))[1]
            for shard, reports in self._reported.items()
        }

    @cached_property
    def groups(self) -> dict[str, ShardStatus]:
        """For each shard, the leader's report, or else the report of the replica with the longest log."""
        return {
            shard: reports.get(self.leaders[shard])
            or max(reports.values(), key=lambda it: it.last, default=self._known[shard])
            for shard, reports in self._reported.items()
        }

    @cached_property
    def voters(self) -> dict[str, frozenset[int]]:
        """The servers that vote in each shard, or those planned if no server reports its group."""
        return {shard: frozenset(group.voters or group.planned) for shard, group in self.groups.items()}

    @cached_property
    def all_voters(self) -> frozenset[int]:
        """The servers that vote in any shard."""
        return frozenset().union(*self.voters.values())

    @cached_property
    def _progress(self) -> dict[str, dict[int, MemberProgress]]:
        """By shard: the other members as its leader sees them."""
        return {shard: {peer.server: peer for peer in group.others} for shard, group in self.groups.items()}

    @cached_property
    def _stored(self) -> dict[int, list[str]]:
        stored: dict[int, list[str]] = {}
        for shard in self.shards:
            for server in self.voters[shard].union(self.groups[shard].learners):
                stored.setdefault(server, []).append(shard)
        return stored

    @property
    def copies(self) -> int:
        """The number of replicas that each shard should have; 0 if every server stores every shard."""
        # Servers that lag behind may have an earlier number.
        latest = self.reports.get(self.leaders.get("metadata") or 0) or next(iter(self.reports.values()), None)
        return latest.copies if latest else 0

    def stored(self, server: int) -> list[str]:
        """Returns the shards that a server stores."""
        return self._stored.get(server, [])

    def led(self, server: int) -> list[str]:
        """Returns the shards that a server leads."""
        return [shard for shard in self.shards if self.leaders[shard] == server]

    @property
    def leaderless_shards(self) -> list[str]:
        """The shards that have no leader, so that no work is done there."""
        return [shard for shard in self.shards if self.leaders[shard] == 0]

    @cached_property
    def stopped_shards(self) -> list[str]:
        """The shards that have no leader, and cannot elect one until a silent voter returns."""
        return [shard for shard in self.leaderless_shards if not self.has_majority(shard)]

    def silent_voters(self, shards: Iterable[str]) -> list[int]:
        """Returns the voters of these shards that do not respond."""
        return sorted({server for shard in shards for server in self.voters[shard]} - self.reports.keys())

    def has_majority(self, shard: str) -> bool:
        """Returns whether most voters of a shard respond, so that they can elect a leader."""
        return 2 * sum(server in self.reports for server in self.voters[shard]) > len(self.voters[shard])

    def lag(self, server: int) -> int:
        """Returns how many log entries a server has yet to apply in the shard where it lags behind most."""
        reports = self._reported
        return max(
            (
                max(0, self.groups[shard].last - reports[shard][server].applied)
                for shard in self.stored(server)
                if server in reports[shard]
            ),
            default=0,
        )

    def load(self, server: int) -> float | None:
        """Returns the share of its threads that a server has used lately, 0 to 1; None if it has not reported that."""
        report = self.reports.get(server)
        return report.load if report is not None and report.HasField("load") else None

    def is_silent(self, server: int) -> bool:
        """Returns whether neither the caller nor another server gets an answer from a server."""
        if server in self.reports or server in self._reached:
            return False
        # A leader still counts a server as heard for a while after it has stopped. So that is used only for leaders
        # that do not report which servers they reach.
        shards = (shard for shard in self.stored(server) if self.leaders[shard] not in self._with_health)
        return not any(self._progress[shard].get(server, MemberProgress()).is_heard for shard in shards)

    @cached_property
    def _with_health(self) -> set[int]:
        return {server for server, report in self.reports.items() if report.HasField("health")}

    @cached_property
    def _reached(self) -> set[int]:
        return {server for report in self.reports.values() for server in report.health.reached}

    @cached_property
    def broken_links(self) -> dict[int, list[int]]:
        """By running member: the other running ones to which it has no connection, in one direction or both."""
        running = {server for server, entry in self.servers.items() if entry.state != SERVER_JOINING}
        running -= set(self.silent_servers)
        links: dict[int, set[int]] = {server: set() for server in sorted(running)}
        for server in running & self.reports.keys():
            if self.reports[server].HasField("health"):
                for other in running - {server, *self.reports[server].health.reached}:
                    links[server].add(other)
                    links[other].add(server)
        return {server: sorted(others) for server, others in links.items() if others}

    def problems(self, server: int) -> list[str]:
        """Returns what a server reports about itself, or else another one about its disk, without full stops."""
        report = self.reports.get(server, ClusterStatusResponse())
        if not report.HasField("health"):
            reported = (it.health.disk_problems.get(server) for it in self.reports.values())
            if problem := next(filter(None, reported), None):
                return [problem]
        obstacle = [f"it is not ready, because {report.health.obstacle}"] if report.health.obstacle else []
        return list(dict.fromkeys([*obstacle, *report.health.problems, *report.replica_problems]))

    @cached_property
    def servers_without_health(self) -> list[int]:
        """The servers whose problems and links are unknown, so that this view is partial."""
        return sorted((self.servers.keys() or self.reports.keys()) - self._with_health)

    @cached_property
    def doubtful_servers(self) -> set[int]:
        """The members on which a restart of another one must not rely: they are not ready, have a broken link, or have
        not reported."""
        unready = {server for server, report in self.reports.items() if report.health.obstacle}
        return unready.union(self.broken_links, self.servers_without_details)

    @cached_property
    def silent_servers(self) -> list[int]:
        """The members that do not respond. A server that is joining responds only when it has the data."""
        return [server for server in sorted(self.servers) if self.is_silent(server)]

    def is_up_to_date(self, shard: str, server: int) -> bool:
        """Returns whether a voter could continue a shard at once if another one failed."""
        peer, report = self._progress[shard].get(server), self._reported[shard].get(server)
        last = self.groups[shard].last
        if self.is_silent(server) or (peer is not None and (not peer.is_heard or peer.lacks_entries)):
            return False
        if report is not None:
            return last - report.applied <= LAG_ENTRIES
        if peer is not None:
            return last - peer.matched <= LAG_ENTRIES
        return server == self.leaders[shard]

    @cached_property
    def spare_servers(self) -> dict[str, int]:
        """By shard: how many servers may fail, whichever they are, before work stops there."""
        return {
            shard: (len(voters) - 1) // 2 - sum(not self.is_up_to_date(shard, server) for server in voters)
            for shard, voters in self.voters.items()
        }

    def shard_needing_data_copy(self, server: int) -> str | None:
        """Returns the first shard of which this server lacks entries that no other server retains."""
        for shard in self.stored(server):
            peer = self._progress[shard].get(server)
            if peer is not None and peer.is_heard and peer.lacks_entries:
                return shard
        return None

    def has_full_disk(self, server: int) -> bool:
        """Returns whether a server rejects new runs for lack of disk space."""
        return server in self.reports and self.reports[server].disk_space >= FULL_DISK

    @cached_property
    def moves(self) -> list[ReplicaMove]:
        """The shards whose replicas are not on the planned servers, or not up to date there."""
        return [self._move(shard) for shard in self.shards if self._is_moving(shard)]

    def _is_moving(self, shard: str) -> bool:
        group = self.groups[shard]
        if len(group.planned) == 2 and {*group.planned} == {*group.voters, *group.learners}:
            # The second of two copies never gets a vote.
            return not all(server in self._reported[shard] or self.is_silent(server) for server in group.planned)
        return bool(group.planned and group.voters) and set(group.planned) != set(group.voters)

    def _move(self, shard: str) -> ReplicaMove:
        group = self.groups[shard]
        coming, going = (
            sorted(set(some) - set(others))
            for some, others in ((group.planned, group.voters), (group.voters, group.planned))
        )
        progress, state = None, "nearly complete"
        if not self.leaders[shard]:
            state = "waits until the shard has a leader"
        elif coming:
            states = [self._copy_state(shard, server) for server in coming]
            progress, state = next((it for it in states if it[0] is not None), states[0])
        return ReplicaMove(shard, coming, going, group.planned_ms, progress, state)

    def _copy_state(self, shard: str, server: int) -> tuple[float | None, str]:
        """Returns how much of a new replica has been copied, and what happens to it."""
        report, group = self.reports.get(server), self.groups[shard]
        if self.is_silent(server):
            return None, f"waits for server {server}, which does not answer"
        if report is not None and server not in self._reported[shard]:
            copy = report.copy
            if copy.shard == shard:
                progress = copy.copied_bytes / copy.total_bytes if copy.total_bytes else 0.0
                return progress, f"server {copy.source} sends the data"
            if copy.shard:
                return None, f"waits until server {server} has shard {copy.shard}"
            return None, f"waits for server {server} to begin"
        if not self.is_up_to_date(shard, server):
            return None, f"server {server} receives the latest changes"
        if len(group.planned) % 2 == 0:
            return None, f"server {server} has the data, and will vote once there is one more replica"
        return None, "nearly complete"
