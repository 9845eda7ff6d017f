"""Tests how the group of a shard reaches its planned servers: it always keeps a majority and its number of voters."""

from __future__ import annotations

import random

import pytest

from littlehorse._server.cluster.membership.group_plan import (
    CAUGHT_UP_ENTRIES,
    GroupStep,
    MemberState,
    PlannedReplicas,
    next_step,
)
from littlehorse._server.cluster.membership.groups import GroupStatus, PeerProgress

LAST = 10 * CAUGHT_UP_ENTRIES
UP_TO_DATE = PeerProgress(LAST)
BEHIND = PeerProgress(0)
SILENT = PeerProgress(LAST, is_active=False)


def group(leader: int, voters: set[int], learners: set[int] = frozenset(), **others: PeerProgress) -> GroupStatus:  # type: ignore[assignment]
    """Returns a group in which all replicas are up to date except `others`, named `s` and their number."""
    progress = {server: others.get(f"s{server}", UP_TO_DATE) for server in (voters | learners) - {leader}}
    return GroupStatus(0, leader, 1, frozenset(voters), frozenset(learners), False, LAST, LAST, progress)


@pytest.mark.parametrize(
    ("now", "planned", "step"),
    [
        (group(1, {1, 2, 3}), {1, 2, 3}, None),
        (group(2, {1, 2, 3}), {1, 2, 4}, None),
        # A move: first a copy, then both changes at the same moment.
        (group(1, {1, 2, 3}), {1, 2, 4}, GroupStep((("replica", 4),))),
        (group(1, {1, 2, 3}, {4}, s4=BEHIND), {1, 2, 4}, None),
        (group(1, {1, 2, 3}, {4}), {1, 2, 4}, GroupStep((("removed", 3), ("voter", 4)))),
        (group(1, {1, 2, 3}, {4}, s3=SILENT), {1, 2, 4}, GroupStep((("removed", 3), ("voter", 4)))),
        # The leader itself moves.
        (group(1, {1, 2, 3}, {4}), {2, 3, 4}, GroupStep(transfer_to=2)),
        # Fewer copies than before.
        (group(1, {1, 2, 3, 4, 5}), {1, 2, 3}, GroupStep((("removed", 4), ("removed", 5)))),
        (group(1, {1, 2, 3, 4, 5}, s2=SILENT, s3=SILENT), {1, 2, 3}, None),
        # A learner that is no longer planned leaves at once.
        (group(1, {1, 2, 3}, {4, 5}, s5=BEHIND), {1, 2, 5}, GroupStep((("removed", 4),))),
        # From one copy to three: two voters would tolerate no failure.
        (group(1, {1}, {2, 3}, s3=BEHIND), {1, 2, 3}, None),
        (group(1, {1}, {2, 3}), {1, 2, 3}, GroupStep((("voter", 2), ("voter", 3)))),
    ],
)
def test_next_step(now: GroupStatus, planned: set[int], step: GroupStep | None) -> None:
    """Checks the next step of server 1."""
    assert (
        next_step(now, 1, dict.fromkeys(range(1, 6), MemberState.MEMBER), PlannedReplicas(frozenset(planned))) == step
    )


@pytest.mark.parametrize("removed", [2, 4])
def test_a_move_ends_although_a_planned_server_is_being_removed(removed: int) -> None:
    """The planner begins no other move of the shard before, so both would wait for each other."""
    servers = dict.fromkeys({1, 2, 3, 4} - {removed}, MemberState.MEMBER)
    step = next_step(group(1, {1, 2, 3}, {4}), 1, servers, PlannedReplicas(frozenset({1, 2, 4})))
    assert step == GroupStep((("removed", 3), ("voter", 4)))


def test_lost_voters_leave_before_their_replacement_votes() -> None:
    """Three voters of five that respond tolerate no failure, three of three do. Three voters always stay."""
    servers = dict.fromkeys((1, 2, 3, 6), MemberState.MEMBER)
    now = group(1, {1, 2, 3, 4, 5}, {6}, s4=SILENT, s5=SILENT, s6=BEHIND)
    step = next_step(now, 1, servers, PlannedReplicas(frozenset(servers)))
    assert step == GroupStep((("removed", 4), ("removed", 5)))
    now = group(1, {1, 2, 4}, {6}, s4=SILENT, s6=BEHIND)
    assert next_step(now, 1, servers, PlannedReplicas(frozenset({1, 2, 6}))) is None


@pytest.mark.parametrize("seed", range(50))
def test_every_plan_is_reached(seed: int) -> None:
    """Whatever the plan and the present members are, the group ends with the planned voters, and never has fewer than
    three on the way."""
    random_numbers = random.Random(seed)
    servers = dict.fromkeys(range(1, 8), MemberState.MEMBER)
    now = group(1, {1, 2, 3})
    for _ in range(4):
        planned = set(random_numbers.sample(sorted(servers), random_numbers.choice([3, 5])))
        for _ in range(20):
            step = next_step(now, now.leader, servers, PlannedReplicas(frozenset(planned)))
            if step is None:
                break
            voters, learners, leader = set(now.voters), set(now.learners), step.transfer_to or now.leader
            for role, server in step.changes:
                voters.discard(server)
                learners.discard(server)
                if role != "removed":
                    (voters if role == "voter" else learners).add(server)
            now = group(leader, voters, learners)
            assert len(now.voters) >= 3
        assert (now.voters, now.learners) == (planned, set())
