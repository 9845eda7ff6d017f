"""Decides which changes the group of a shard needs until the planned servers store it: a pure function.

* A new server gets the log as a learner first. It votes from the moment at which the replaced one leaves, so that the
  number of voters never falls below that of the planned servers.
* A move ends as planned even if one of its servers is being removed meanwhile: only the next move replaces that one.
* No change may leave less than a majority of voters that respond and can receive the log.
"""

from __future__ import annotations

from collections.abc import Mapping

from littlehorse.server.cluster.membership.group_plan import (
    GroupStep,
    MemberState,
    best_successor,
    has_majority,
    is_eligible,
)
from littlehorse.server.cluster.membership.groups import GroupStatus
from littlehorse.server.cluster.placement.placement_registry import PlannedReplicas


def next_placed_step(
    group: GroupStatus, this: int, servers: Mapping[int, MemberState], planned: PlannedReplicas
) -> GroupStep | None:
    """Returns what the group needs next, if server `this` leads it; None = nothing, or not now.

    `servers` excludes removed ones; `planned` are those that shall store the shard.
    """
    if group.leader != this or group.is_changing:
        return None
    staying = {server: state for server, state in servers.items() if server in planned.voters}
    learners = planned.learners - planned.voters & servers.keys()
    if staying.get(this) is not MemberState.MEMBER and (successor := best_successor(group, staying)):
        return GroupStep(transfer_to=successor)
    if missing := (staying.keys() | learners) - group.members:
        return GroupStep(tuple(("replica", server) for server in sorted(missing)))
    states = dict.fromkeys(planned.voters, MemberState.DRAINING) | staying
    ready = {server for server in group.learners & planned.voters if is_eligible(group, server, states)}
    voters = (group.voters & planned.voters) | ready
    # As long as a planned server cannot vote, the others keep their votes.
    leaving = group.members - planned.voters - learners - {this} if voters == planned.voters else frozenset[int]()
    if not (ready or leaving) or not has_majority(group, this, voters | (group.voters - leaving)):
        return None
    if ready and not leaving and len(voters | group.voters) % 2 == 0:
        # An even number of voters tolerates no more failures than one less.
        return None
    changes = [("removed", server) for server in sorted(leaving)] + [("voter", server) for server in sorted(ready)]
    return GroupStep(tuple(changes))
