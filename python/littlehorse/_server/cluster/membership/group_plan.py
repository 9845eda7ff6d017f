"""Decides which changes the group of a shard needs until the planned servers store it: pure functions.

As in Raft, a voter is a member that counts for elections and commits, and a learner only receives the log. The rules:

* A new server first gets the log as a learner. It votes from the moment at which the server that it replaces leaves.
* There are one or at least three voters, never two unless they were three: with two, the failure of either would stop
  all work. As soon as three servers can vote, they become voters at the same moment.
* A leader that must leave, drains, or has a full disk first transfers the leadership.
* A move ends as planned even if one of its servers is being removed meanwhile: the next move replaces that server.
* No change may leave less than a majority of voters that respond and can receive the log.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from littlehorse._server.cluster.membership.groups import GroupStatus

VOTERS_MIN = 3
"""The smallest number of voters that tolerates the failure of one."""
METADATA_VOTERS = 5
"""With more voters, each deployment would wait for more servers."""
CAUGHT_UP_ENTRIES = 1_000
"""A replica that lacks no more entries counts as up to date: this is some hundred milliseconds of full load."""


class MemberState(Enum):
    """State of a server in metadata, as far as it matters to a group."""

    JOINING = auto()
    MEMBER = auto()
    DRAINING = auto()


@dataclass(frozen=True, slots=True)
class PlannedReplicas:
    """The servers that should store a shard."""

    voters: frozenset[int]
    learners: frozenset[int] = frozenset()
    """Servers that store it in addition, without a vote."""
    planned_ms: int = 0
    """When `voters` was planned, in ms since the epoch; 0 = unknown."""
    has_all_members: bool = False
    """Whether every member of the cluster stores it, so that the shard never returns to a server."""

    @property
    def servers(self) -> frozenset[int]:
        """All servers that should store the shard."""
        return self.voters | self.learners if self.learners else self.voters


@dataclass(frozen=True, slots=True)
class GroupStep:
    """The leader's next step: changes of members, all at the same moment, or a new leader."""

    changes: tuple[tuple[str, int], ...] = ()
    """New role of a server and its number: "voter", "learner", "removed", or "replica", which is a learner with a new
    peer id (decision 032)."""
    transfer_to: int | None = None


def next_step(
    group: GroupStatus, this: int, servers: Mapping[int, MemberState], planned: PlannedReplicas
) -> GroupStep | None:
    """Returns what the group needs next, if server `this` leads it; None = nothing, or not now.

    `servers` excludes the servers that are leaving the cluster.
    """
    if group.leader != this or group.is_changing:
        return None
    staying = {server: servers[server] for server in planned.voters if server in servers}
    if staying.get(this) is not MemberState.MEMBER and (successor := best_successor(group, staying)):
        return GroupStep(transfer_to=successor)
    if missing := [server for server in planned.servers - group.members if server in servers]:
        role = "learner" if planned.has_all_members else "replica"
        return GroupStep(tuple((role, server) for server in sorted(missing)))
    states = dict.fromkeys(planned.voters, MemberState.DRAINING) | staying
    ready = {server for server in group.learners & planned.voters if is_eligible(group, server, states)}
    voters = (group.voters & planned.voters) | ready
    going = group.voters - planned.voters - {this}
    if voters != planned.voters:
        # As long as a planned server cannot vote, the departing voters keep their votes. The exception is a voter that
        # is leaving the cluster and does not respond, because it only raises the majority that is needed.
        lost = frozenset(server for server in going if server not in servers and not group.progress[server].is_active)
        going = lost if len(voters | (group.voters - lost)) >= VOTERS_MIN else frozenset()
    # A leader that must leave but has no successor needs another voter in any case.
    promoted = ready if len(voters) >= VOTERS_MIN or this not in planned.voters else set()
    if not has_majority(group, this, (group.voters | promoted) - going):
        going = frozenset()
    changes = [("removed", server) for server in sorted((going | group.learners) - planned.servers)]
    changes += [("learner", server) for server in sorted(going & planned.learners)]
    changes += [("voter", server) for server in sorted(promoted)]
    return GroupStep(tuple(changes)) if changes else None


def plan_metadata(
    group: GroupStatus,
    servers: Mapping[int, MemberState],
    zones: Mapping[int, str],
    leaving: Collection[int] = (),
    copies: int = 0,
) -> PlannedReplicas:
    """Returns the plan of the metadata group, as its leader sees it: every server stores it.

    `METADATA_VOTERS` of them vote, or as many as a run shard has `copies`, in as many zones as possible. The others are
    learners, and one of them replaces a voter that does not respond. The `leaving` servers still have run shards, and
    need the metadata for as long; they keep a vote while they respond.
    """
    candidates = {server for server in servers if server in group.voters or is_eligible(group, server, servers)}
    chosen: set[int] = set()
    in_zone = Counter[str]()

    def rank(server: int) -> tuple[int, ...]:
        is_fit = is_eligible(group, server, servers)
        is_member = servers[server] is MemberState.MEMBER
        neighbours = in_zone[zones.get(server, "")]
        return server != group.leader, not is_fit, not is_member, neighbours, server not in group.voters, server

    while len(chosen) < min(max(METADATA_VOTERS, copies), len(candidates)):
        best = min((server for server in candidates if server not in chosen), key=rank)
        chosen.add(best)
        in_zone[zones.get(best, "")] += 1
    chosen |= {server for server, it in group.progress.items() if server in leaving and it.is_active} & group.voters
    return PlannedReplicas(frozenset(chosen), frozenset({*servers, *leaving} - chosen), has_all_members=True)


def draining_full_servers(servers: Mapping[int, MemberState], full: Collection[int]) -> dict[int, MemberState]:
    """Returns `servers` with the `full` servers marked as draining: they would reject work that others can accept.

    If all disks are full, nothing changes.
    """
    has_space = any(state is MemberState.MEMBER and server not in full for server, state in servers.items())
    draining = [server for server in full if has_space and servers.get(server) is MemberState.MEMBER]
    return {**servers, **dict.fromkeys(draining, MemberState.DRAINING)}


def is_eligible(group: GroupStatus, server: int, servers: Mapping[int, MemberState]) -> bool:
    """Returns whether a server could vote or lead: it works, responds, and has nearly all of the log."""
    progress = group.progress.get(server)
    is_up_to_date = (
        progress is not None and progress.is_active and group.last_index - progress.matched <= CAUGHT_UP_ENTRIES
    )
    return is_up_to_date and servers.get(server) in (MemberState.MEMBER, MemberState.DRAINING)


def has_majority(group: GroupStatus, this: int, voters: Iterable[int]) -> bool:
    """Returns whether a majority of these voters responds and can receive the log."""
    responsive = {
        server: progress.is_active and not progress.needs_data_copy for server, progress in group.progress.items()
    }
    votes = [server == this or responsive.get(server, False) for server in voters]
    return 2 * sum(votes) > len(votes)


def best_successor(group: GroupStatus, servers: Mapping[int, MemberState]) -> int | None:
    """Returns the member with most of the log that could replace the leader; None if there is none."""
    successors = [
        server
        for server in group.voters
        if is_eligible(group, server, servers) and servers[server] is MemberState.MEMBER
    ]
    return max(successors, key=lambda server: (group.progress[server].matched, -server), default=None)
