"""Decides which changes the group of a shard needs: pure functions, which the controller of the group's leader calls.

* A new server first gets the log as a learner, without a vote.
* There are one or at least three voters, never two unless they were three: with two, the failure of either would stop
  all work. As soon as three servers can vote, they become voters at the same moment.
* If servers store only some shards, five of them vote for the metadata, in as many zones as possible. The others are
  learners, and one of them replaces a voter that does not respond.
* A server with a full disk leads no shard, if another one has space.
* A removed server leaves the group. If it leads, it first transfers the leadership. As long as it leads any shard, it
  stays in all groups: others may need a copy of all its data, which only it may have.
* No change may leave less than a majority of voters that respond and can receive the log.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from littlehorse.server.cluster.membership.groups import GroupStatus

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
class GroupStep:
    """The leader's next step: changes of members, all at the same moment, or a new leader."""

    changes: tuple[tuple[str, int], ...] = ()
    """New role of a server ("voter", "learner" or "removed") and its number."""
    transfer_to: int | None = None


def next_step(
    group: GroupStatus,
    this: int,
    servers: Mapping[int, MemberState],
    leaders: Collection[int] = (),
    zones: Mapping[int, str] | None = None,
) -> GroupStep | None:
    """Returns what the group needs next, if server `this` leads it; None = nothing, or not now.

    `servers` excludes removed ones; `leaders` are those that lead any shard. With the `zones` of the servers, only
    `METADATA_VOTERS` of them vote, and a removed server in `leaders` loses its vote if it does not respond.
    """
    if group.leader != this or group.is_changing:
        return None
    if servers.get(this) in (None, MemberState.DRAINING) and (successor := best_successor(group, servers)):
        return GroupStep(transfer_to=successor)
    leaving = group.members - servers.keys() - {this, *leaders}
    promotable = {server for server in group.learners & servers.keys() if is_eligible(group, server, servers)}
    staying = group.voters & servers.keys()
    # A leader that must leave but has no successor needs another voter in any case.
    promoted = promotable if len(staying | promotable) >= VOTERS_MIN or this not in servers else set()
    voters = staying | promoted
    if zones is not None:
        voters = _best_voters(group, this, voters, servers, zones)
    demoted = staying - voters
    if zones is not None:
        kept = group.voters - staying - leaving - {this}
        demoted |= {server for server in kept if server in group.progress and not group.progress[server].is_active}
    if not has_majority(group, this, voters | {this}):
        leaving, demoted = leaving - group.voters, frozenset()
    changes = [("removed", server) for server in sorted(leaving)]
    changes += [("learner", server) for server in sorted((servers.keys() - group.members) | demoted)]
    changes += [("voter", server) for server in sorted(promoted & voters)]
    return GroupStep(tuple(changes)) if changes else None


def _best_voters(
    group: GroupStatus,
    this: int,
    candidates: Collection[int],
    servers: Mapping[int, MemberState],
    zones: Mapping[int, str],
) -> frozenset[int]:
    """Returns up to `METADATA_VOTERS` of the candidates, the leader first. Among equally good ones, voters stay."""
    chosen: set[int] = set()
    in_zone = Counter[str]()

    def rank(server: int) -> tuple[int, ...]:
        is_fit = is_eligible(group, server, servers)
        is_member = servers[server] is MemberState.MEMBER
        neighbours = in_zone[zones.get(server, "")]
        return server != this, not is_fit, not is_member, neighbours, server not in group.voters, server

    while len(chosen) < min(METADATA_VOTERS, len(candidates)):
        best = min((server for server in candidates if server not in chosen), key=rank)
        chosen.add(best)
        in_zone[zones.get(best, "")] += 1
    return frozenset(chosen)


def draining_full_servers(servers: Mapping[int, MemberState], full: Container[int]) -> dict[int, MemberState]:
    """Returns the same servers, with those in `full` as draining, because they would reject work that others can
    accept.

    If all disks are full, nothing changes.
    """
    has_space = any(state is MemberState.MEMBER and server not in full for server, state in servers.items())
    return {
        server: MemberState.DRAINING if has_space and state is MemberState.MEMBER and server in full else state
        for server, state in servers.items()
    }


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


def leadership_to_move(
    groups: Sequence[GroupStatus], this: int, servers: Mapping[int, MemberState], zones: Mapping[int, str]
) -> tuple[GroupStatus, int] | None:
    """Returns a shard whose leadership `this` should transfer, and the new leader: a server that leads at least two
    shards less, or one less if its zone leads at least two less. `zones` has those of servers that have one.

    Only the server that leads most shards transfers any, hence no two servers choose the same target at once.
    """
    leads = Counter(group.leader for group in groups)
    in_zone = Counter(zones.get(group.leader, "") for group in groups)

    def load(server: int) -> tuple[int, int]:
        return leads[server], in_zone[zones.get(server, "")]

    if max(leads, key=lambda server: (*load(server), -server), default=0) != this:
        return None
    for group in groups:
        candidates = [
            server
            for server in group.voters - {this}
            if group.leader == this
            and servers.get(server) is MemberState.MEMBER
            and is_eligible(group, server, servers)
        ]
        candidate = min(candidates, key=lambda server: (*load(server), server), default=None)
        if candidate is None or group.is_changing:
            continue
        difference, zone_difference = (own - other for own, other in zip(load(this), load(candidate), strict=True))
        if difference >= 2 or (difference == 1 and zone_difference >= 2):
            return group, candidate
    return None
