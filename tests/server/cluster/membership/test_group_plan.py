"""Tests changes of a shard's group: it always keeps a majority, and reaches the state that metadata describes."""

from __future__ import annotations

import random
from typing import Any

import pytest

from littlehorse._server.cluster.membership.group_plan import (
    CAUGHT_UP_ENTRIES,
    METADATA_VOTERS,
    VOTERS_MIN,
    GroupStep,
    MemberState,
    draining_full_servers,
    next_step,
    plan_metadata,
)
from littlehorse._server.cluster.membership.groups import GroupStatus, PeerProgress
from littlehorse._server.cluster.placement.placement_registry import plan_for_all
from tests.support.variants import variants

MEMBER, JOINING, DRAINING = MemberState.MEMBER, MemberState.JOINING, MemberState.DRAINING
LAST = 10 * CAUGHT_UP_ENTRIES
UP_TO_DATE = PeerProgress(LAST)


def group(leader: int, voters: set[int], learners: set[int] = frozenset(), **others: PeerProgress) -> GroupStatus:  # type: ignore[assignment]
    """Returns a group in which all replicas are up to date except `others`, named `s` and their number."""
    progress = {server: others.get(f"s{server}", UP_TO_DATE) for server in (voters | learners) - {leader}}
    return GroupStatus(0, leader, 1, frozenset(voters), frozenset(learners), False, LAST, LAST, progress)


def members(*numbers: int) -> dict[int, MemberState]:
    """Returns servers that are members."""
    return dict.fromkeys(numbers, MEMBER)


def step_for_all(now: GroupStatus, this: int, servers: dict[int, MemberState]) -> GroupStep | None:
    """Returns the next step of a run shard that every server stores."""
    return next_step(now, this, servers, plan_for_all([0], servers)[0])


def step_of_metadata(now: GroupStatus, servers: dict[int, MemberState], *arguments: Any) -> GroupStep | None:
    """Returns the next step of the metadata group, with the further arguments of `plan_metadata`."""
    return next_step(now, now.leader, servers, plan_metadata(now, servers, *arguments))


@pytest.mark.parametrize(
    ("now", "servers", "step"),
    [
        (group(1, {1}), members(1), None),
        (group(1, {1}), members(1) | {2: JOINING}, GroupStep((("learner", 2),))),
        (group(1, {1}, {2}), members(1, 2), None),
        (group(1, {1}, {2, 3}), members(1, 2, 3), GroupStep((("voter", 2), ("voter", 3)))),
        (group(1, {1}, {2, 3}), members(1, 2) | {3: JOINING}, None),
        (group(1, {1}, {2, 3}, s3=PeerProgress(LAST - 2 * CAUGHT_UP_ENTRIES)), members(1, 2, 3), None),
        (group(1, {1}, {2, 3}, s3=PeerProgress(LAST, is_active=False)), members(1, 2, 3), None),
        (group(1, {1, 2, 3}), members(1, 2), GroupStep((("removed", 3),))),
        (group(1, {1, 2}, {4}), members(1, 2, 4), GroupStep((("voter", 4),))),
        (group(1, {1, 2, 3}), members(2, 3), GroupStep(transfer_to=2)),
        (group(1, {1, 2, 3}), members(2, 3) | {1: DRAINING}, GroupStep(transfer_to=2)),
        (group(1, {1, 2, 3}), members(3) | {1: DRAINING, 2: DRAINING}, GroupStep(transfer_to=3)),
        (group(1, {1}, {2}), members(2), GroupStep((("voter", 2),))),
        # Without server 3 there would be no majority, as 4 and 5 do not respond.
        (
            group(1, {1, 2, 3, 4, 5}, s4=PeerProgress(0, is_active=False), s5=PeerProgress(0, is_active=False)),
            members(1, 2, 4, 5),
            None,
        ),
        # Server 2 cannot acknowledge entries before it has a new copy of the data.
        (group(1, {1, 2, 3}, s2=PeerProgress(0, needs_data_copy=True)), members(1, 2), None),
        (group(2, {1, 2, 3}), members(1, 2), None),
    ],
)
def test_next_step(now: GroupStatus, servers: dict[int, MemberState], step: GroupStep | None) -> None:
    """Checks the next step of server 1. With up to five servers, it is the same for a run shard and the metadata."""
    assert step_for_all(now, 1, servers) == step
    assert next_step(now, 1, servers, plan_metadata(now, servers, {})) == step


FIVE = {1, 2, 3, 4, 5}
SILENT = PeerProgress(LAST, is_active=False)
SWAP = GroupStep((("learner", 5), ("voter", 6)))


@pytest.mark.parametrize(
    ("now", "zones", "step"),
    [
        (group(1, FIVE, {6}), {}, None),
        (group(1, {1, 2, 3, 4}, {5, 6}), {}, GroupStep((("voter", 5),))),
        (group(1, FIVE | {6}), {}, GroupStep((("learner", 6),))),
        (group(6, FIVE | {6}), {}, GroupStep((("learner", 5),))),
        (group(1, FIVE, {6}, s5=SILENT), {}, SWAP),
        (group(1, FIVE, {6}, s5=SILENT, s6=SILENT), {}, None),
        (group(1, FIVE, {6}), dict(enumerate("aabbbc", 1)), SWAP),
        (group(1, FIVE, {6}), dict(enumerate("aabbcc", 1)), None),
    ],
)
def test_five_of_six_servers_vote(now: GroupStatus, zones: dict[int, str], step: GroupStep | None) -> None:
    """A learner replaces a silent voter, and one whose zone has too many votes."""
    assert step_of_metadata(now, members(*FIVE, 6), zones) == step


def test_the_metadata_tolerate_as_many_failures_as_the_run_shards() -> None:
    """Seven servers that store everything continue without three."""
    step = step_of_metadata(group(1, FIVE, {6, 7}), members(*FIVE, 6, 7), {}, (), 7)
    assert step == GroupStep((("voter", 6), ("voter", 7)))


def test_a_leaving_server_with_replicas_keeps_the_metadata() -> None:
    """Also while it restarts: it could not delete its replicas afterwards. It only loses its vote then."""
    servers, needed = members(1, 2, 3), {4}
    assert step_of_metadata(group(1, {1, 2, 3, 4}), servers, {}, needed) is None
    assert step_of_metadata(group(1, {1, 2, 3, 4}, s4=SILENT), servers, {}, needed) == GroupStep((("learner", 4),))
    assert step_of_metadata(group(1, {1, 2, 3}, {4}, s4=SILENT), servers, {}, needed) is None
    assert step_of_metadata(group(1, {1, 2, 3, 4}), servers, {}) == GroupStep((("removed", 4),))


def test_a_server_with_a_full_disk_leads_nothing() -> None:
    """The exception is a cluster in which all disks are full."""
    three = group(1, {1, 2, 3})
    assert step_for_all(three, 1, draining_full_servers(members(1, 2, 3), {1, 2})) == GroupStep(transfer_to=3)
    assert step_for_all(three, 1, draining_full_servers(members(1, 2, 3), {2, 3})) is None
    assert step_for_all(three, 1, draining_full_servers(members(1, 2, 3), {1, 2, 3})) is None
    two = group(1, {1, 2}, {3})
    assert step_for_all(two, 1, draining_full_servers(members(1, 2) | {3: JOINING}, {1, 2})) is None


class Cluster:
    """Simulates a group and servers that join, leave, lag and stop responding at random."""

    def __init__(self, chance: random.Random, zones: dict[int, str] | None) -> None:
        self.chance = chance
        self.zones = zones
        self.voters, self.learners, self.leader = {1}, set[int](), 1
        self.servers = members(1)
        self.silent, self.lagging = set[int](), set[int]()
        self.next = 2

    def change_at_random(self) -> None:
        """Changes the state of a server at random; a majority of voters always responds."""
        server = self.chance.choice([*self.servers])
        match self.chance.randrange(6):
            case 0:
                self.servers[self.next] = JOINING
                self.lagging.add(self.next)
                self.next += 1
            case 1 if server in self.learners and self.servers[server] is JOINING:
                self.servers[server] = MEMBER
            case 2 if len(self.servers) > 1:
                del self.servers[server]
            case 3 if server != self.leader and self.decides(self.silent | {server}):
                self.silent.add(server)
            case 4 if self.servers[server] is MEMBER:
                self.servers[server] = DRAINING
            case _:
                self.recover(server)

    def recover(self, server: int) -> None:
        """Makes a server respond and have the whole log."""
        self.silent.discard(server)
        self.lagging.discard(server)
        if self.servers.get(server) is DRAINING or (server in self.learners and server in self.servers):
            self.servers[server] = MEMBER

    def decides(self, silent: set[int]) -> bool:
        """Returns whether a majority of voters responds."""
        return 2 * len(self.voters - silent) > len(self.voters)

    def status(self) -> GroupStatus:
        """Returns the state of the group as its leader sees it."""
        progress = {
            server: PeerProgress(0 if server in self.lagging else LAST, server not in self.silent)
            for server in (self.voters | self.learners) - {self.leader}
        }
        voters, learners = frozenset(self.voters), frozenset(self.learners)
        return GroupStatus(0, self.leader, 1, voters, learners, False, LAST, LAST, progress)

    def step(self) -> bool:
        """Applies the next step of the plan; returns False if there is none."""
        if self.zones is None:
            step = step_for_all(self.status(), self.leader, self.servers)
        else:
            step = step_of_metadata(self.status(), self.servers, self.zones)
        if step is None:
            return False
        if step.transfer_to:
            assert step.transfer_to in self.voters - self.silent - self.lagging
            self.leader = step.transfer_to
            return True
        for becomes, server in step.changes:
            assert server != self.leader, "a leader never changes itself"
            self.voters.discard(server)
            self.learners.discard(server)
            if becomes == "voter":
                assert server not in self.silent | self.lagging, "a server without the log does not vote"
                self.voters.add(server)
            elif becomes == "learner":
                self.learners.add(server)
        return True


@pytest.mark.parametrize("has_zones", [False, True])
@pytest.mark.parametrize("seed", variants(range(200), quick=range(50)))
def test_a_group_keeps_its_majority_and_matches_metadata(seed: int, has_zones: bool) -> None:
    """Servers join, leave, lag and stop responding at any moment. Once they have recovered, all members have the
    shard."""
    cluster = Cluster(random.Random(seed), {server: str(server % 3) for server in range(200)} if has_zones else None)
    for _ in range(100):
        cluster.change_at_random()
        if cluster.chance.random() < 0.7:
            cluster.step()
        assert cluster.decides(cluster.silent), (seed, cluster.voters, cluster.silent)
    for server in [*cluster.servers, *cluster.voters]:
        cluster.recover(server)
        if server in cluster.servers:
            cluster.servers[server] = MEMBER
    steps = 0
    while cluster.step():
        steps += 1
        # New servers have caught up by the next round.
        cluster.lagging.clear()
        assert steps < 10, "it comes to rest"
    assert cluster.voters | cluster.learners == set(cluster.servers)
    voters = min(len(cluster.servers), METADATA_VOTERS) if has_zones else len(cluster.servers)
    assert len(cluster.voters) == voters or len(cluster.servers) < VOTERS_MIN
