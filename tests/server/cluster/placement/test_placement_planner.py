"""Tests the planner with groups that carry out its plans at once; placement_plan.py has tests of its own."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

import pytest

from littlehorse._connection.admin.admin_pb2 import PlacementDelays
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.placement.placement_planner import (
    INTERVAL_SECONDS,
    ROUNDS_BEFORE_BALANCING,
    PlacementPlanner,
)
from littlehorse._server.internal.cluster_pb2 import SERVER_DRAINING, SERVER_LEAVING, SERVER_MEMBER, ServerEntry
from littlehorse._server.internal.server_calls_pb2 import LedGroup, ServerReport

SHARDS = 6
LOST_SECONDS = 600.0
FREE_BYTES = 100 << 30
LOST_ROUNDS = int(LOST_SECONDS / INTERVAL_SECONDS) + 50


class StoredCopies:
    """The number of copies in metadata."""

    number: int | None = None

    def current(self) -> int | None:
        """Returns it."""
        return self.number

    def store(self, copies: int, *, replaces: bool) -> int:
        """Changes it."""
        self.number = copies if replaces else self.number or copies
        return self.number


class SimulatedCluster:
    """Groups whose members are always as planned."""

    def __init__(self, servers: int, copies: int, lost_seconds: float = LOST_SECONDS) -> None:
        self.entries = {number: ServerEntry(number=number, state=SERVER_MEMBER) for number in range(1, servers + 1)}
        self.silent: set[int] = set()
        self.full: set[int] = set()
        self.unheard: dict[int, set[int]] = {}
        self.write_seconds: dict[int, float] = {}
        self.plan: dict[int, PlannedReplicas] = {}
        self.leaders = dict.fromkeys(range(SHARDS), 1)
        self.first_voters: dict[int, frozenset[int]] = {}
        self.loads: dict[int, float] = {}
        self.now = 0.0
        self.free_bytes = FREE_BYTES
        self.flags: dict[int, int | None] = dict.fromkeys(self.entries, copies)
        """`--copies` by server: 0 = unset, None = an older release."""
        self.stored = StoredCopies()
        self.planner = PlacementPlanner(
            self,
            self.stored,
            lost_seconds,
            lambda: self.entries,
            self.reports,
            self.transfer,
            lambda: self.now,  # type: ignore[arg-type]
            lambda: self.full,
        )

    def current(self) -> dict[int, PlannedReplicas]:
        """The part of a registry that reads the plan."""
        return self.plan

    def store_voters(self, voters: Mapping[int, frozenset[int]]) -> None:
        """The part that changes it."""
        self.plan |= {shard: PlannedReplicas(servers) for shard, servers in voters.items()}

    def store_learner(self, server: int, *, is_learner: bool) -> None:
        """The part that gives a server all shards for a backup."""
        for shard, it in self.plan.items():
            self.plan[shard] = replace(it, learners=it.learners | {server} if is_learner else it.learners - {server})

    def transfer(self, leader: int, shard: int, server: int) -> None:
        """Changes the leader of a shard."""
        assert self.leaders[shard] == leader
        self.leaders[shard] = server

    def voters(self, shard: int) -> frozenset[int]:
        """Returns the servers that store a shard."""
        return self.plan[shard].voters if shard in self.plan else self.first_voters.get(shard, frozenset(self.entries))

    def reports(self) -> dict[int, ServerReport]:
        """Returns what the servers report."""
        reports = {
            number: ServerReport(free_bytes=self.free_bytes, copies_flag=self.flags[number])
            for number in self.entries.keys() - self.silent
        }
        for number, report in reports.items():
            report.silent_servers.extend(self.silent | self.unheard.get(number, set()))
            report.log_write_seconds = self.write_seconds.get(number, 0.0)
        for shard in self.leaders:
            voters = self.voters(shard)
            if self.leaders[shard] not in voters - self.silent:
                self.leaders[shard] = min(voters - self.silent)
            for server in voters & reports.keys():
                reports[server].store_bytes[shard] = 1 << 30
            peers = [
                LedGroup.Peer(server=server, is_active=server not in self.silent)
                for server in voters - {self.leaders[shard]}
            ]
            reports[self.leaders[shard]].loads[shard] = self.loads.get(shard, 0.0)
            reports[self.leaders[shard]].groups.add(shard=shard, voters=sorted(voters), peers=peers)
        return reports

    def run(self, rounds: int = 50) -> None:
        """Plans until nothing changes."""
        for _ in range(rounds):
            self.now += INTERVAL_SECONDS
            self.planner.step()

    def copies(self) -> Counter[int]:
        """Returns how many shards each server stores."""
        return Counter(server for shard in self.leaders for server in self.voters(shard))


@pytest.mark.parametrize(("servers", "copies"), [(3, 3), (3, 0), (6, 0)])
def test_servers_that_store_everything_share_the_leaders(servers: int, copies: int) -> None:
    """No plan is stored for them. No leader moves in the first minute, in which servers may still apply their logs."""
    cluster = SimulatedCluster(servers, copies)
    cluster.run(ROUNDS_BEFORE_BALANCING - 1)
    assert set(cluster.leaders.values()) == {1}
    cluster.run(1)
    assert Counter(cluster.leaders.values()) == dict.fromkeys(cluster.entries, SHARDS // servers)
    assert cluster.plan == {}


def test_a_server_that_drains_or_has_a_full_disk_gets_no_leader() -> None:
    """It would give it up again at once."""
    cluster = SimulatedCluster(4, 0)
    cluster.entries[2].state, cluster.full = SERVER_DRAINING, {3}
    cluster.run()
    assert Counter(cluster.leaders.values()) == {1: 3, 4: 3}


def test_the_ends_of_a_broken_link_and_a_slow_disk_get_no_leader() -> None:
    """03/E-1336: a dead server breaks no link, and a disk is slow only in comparison with the others."""
    cluster = SimulatedCluster(6, 0)
    cluster.silent, cluster.unheard, cluster.write_seconds = {6}, {2: {3}}, {4: 2.0}
    cluster.run()
    assert Counter(cluster.leaders.values()) == {1: 3, 5: 3}
    cluster.unheard, cluster.write_seconds = {}, dict.fromkeys(cluster.entries, 2.0)
    cluster.run()
    assert set(cluster.leaders.values()) == {1, 2, 3, 4, 5}


def test_a_further_server_needs_no_copy_of_everything() -> None:
    """The plan is stored as soon as it is a member, and it gets only its share."""
    cluster = SimulatedCluster(4, 3)
    cluster.first_voters = dict.fromkeys(range(SHARDS), frozenset({1, 2, 3}))
    for _ in range(20):
        cluster.run(1)
        assert cluster.plan.keys() == cluster.leaders.keys()
        assert cluster.copies()[4] < SHARDS
    assert sorted(cluster.copies().values()) == [4, 4, 5, 5]


def test_servers_share_the_shards_and_the_leaders() -> None:
    """Six servers with three copies each have half of the data."""
    cluster = SimulatedCluster(6, 3)
    cluster.run(ROUNDS_BEFORE_BALANCING + 30)
    assert cluster.copies() == dict.fromkeys(range(1, 7), SHARDS // 2)
    assert sorted(cluster.leaders.values()) == [1, 2, 3, 4, 5, 6]


def test_more_copies_are_planned_in_pairs() -> None:
    """From three to five: a fourth copy waits for the fifth, because four voters tolerate no more than three do."""
    cluster = SimulatedCluster(7, 3)
    cluster.run()
    cluster.stored.number = 5
    cluster.run()
    assert {len(cluster.voters(shard)) for shard in range(SHARDS)} == {5}


def test_flags_do_not_change_the_stored_number() -> None:
    """Not even if all servers have another one."""
    cluster = SimulatedCluster(7, 5)
    cluster.run()
    cluster.flags = dict.fromkeys(cluster.entries, 3)
    cluster.run()
    assert {len(cluster.voters(shard)) for shard in range(SHARDS)} == {5}


@pytest.mark.parametrize(("copies", "kept"), [(0, 7), (3, 3), (5, 5)])
@pytest.mark.parametrize("first_flag", [None, 0, 3])
def test_an_upgrade_keeps_the_number(copies: int, kept: int, first_flag: int | None) -> None:
    """Also if the first server that is upgraded has a wrong flag. The number is stored only if all servers agree."""
    cluster = SimulatedCluster(7, copies)
    cluster.run()
    flags = cluster.flags | ({} if first_flag is None else {1: first_flag})
    cluster.stored.number, cluster.flags = None, dict.fromkeys(cluster.entries)
    for server, flag in flags.items():
        assert cluster.stored.number is None
        cluster.flags[server] = flag
        cluster.run(10)
        assert {len(cluster.voters(shard)) for shard in range(SHARDS)} == {kept}
    assert cluster.stored.number == (copies if copies and first_flag in (None, copies) else None)


def test_only_a_long_silence_moves_replicas() -> None:
    """A restart moves nothing. A server that returns after it was replaced gets no replicas at first."""
    cluster = SimulatedCluster(5, 3)
    cluster.run()
    before = dict(cluster.plan)
    cluster.silent = {2}
    cluster.run()
    assert cluster.plan == before
    cluster.run(LOST_ROUNDS)
    assert cluster.copies()[2] == 0
    cluster.silent = set()
    cluster.run()
    assert cluster.copies()[2] == 0
    cluster.run(LOST_ROUNDS)
    assert cluster.copies()[2] > 0


def test_a_removed_server_gives_up_everything() -> None:
    """Also if it does not respond any more."""
    cluster = SimulatedCluster(5, 3)
    cluster.run()
    cluster.entries[2].state = SERVER_LEAVING
    cluster.entries[3].state = SERVER_LEAVING
    cluster.silent = {3}
    cluster.run()
    assert set(cluster.copies()) == {1, 4, 5}


def test_delays_are_reported() -> None:
    """A silent server is replaced after a while, and gets replicas again some time after its return."""
    cluster = SimulatedCluster(5, 3)
    cluster.run()

    def delays() -> PlacementDelays:
        assert cluster.planner.latest is not None
        return cluster.planner.latest.delays()

    assert delays() == PlacementDelays()
    cluster.silent = {2}
    cluster.run(100)
    [silent] = delays().silent
    assert (silent.server, silent.seconds) == (2, LOST_SECONDS - 100 * INTERVAL_SECONDS)
    cluster.run(LOST_ROUNDS)
    assert delays() == PlacementDelays(silent=[PlacementDelays.Server(server=2)])
    cluster.silent = set()
    cluster.run(1)
    [returned] = delays().returned
    assert (returned.server, returned.seconds) == (2, LOST_SECONDS)
    cluster.run(LOST_ROUNDS)
    assert delays() == PlacementDelays()


def test_shards_that_no_server_has_space_for_are_reported() -> None:
    """Their copies on a lost server cannot be replaced."""
    cluster = SimulatedCluster(4, 3)
    cluster.run()
    lacking = [str(shard) for shard in range(SHARDS) if 2 in cluster.voters(shard)]
    cluster.free_bytes = 100 << 20
    cluster.silent = {2}
    cluster.run(LOST_ROUNDS)
    assert cluster.planner.latest is not None
    assert list(cluster.planner.latest.delays().without_space) == lacking


def test_a_new_shard_becomes_part_of_the_plan() -> None:
    """Also one that began on all servers gets three copies."""
    cluster = SimulatedCluster(6, 3)
    cluster.run()
    cluster.leaders |= {SHARDS: 1, SHARDS + 1: 1}
    cluster.first_voters[SHARDS] = frozenset({1, 2, 3})
    cluster.run()
    assert cluster.plan.keys() == cluster.leaders.keys()
    assert cluster.copies() == dict.fromkeys(range(1, 7), 4)


def test_hot_shards_leave_each_other_and_stay_there() -> None:
    """Data are even, but three servers have both hot shards. Small loads, and changes of a tenth, move nothing."""
    cluster, chance = SimulatedCluster(6, 3), random.Random(1)
    cluster.store_voters({shard: frozenset({1, 2, 3} if shard < 3 else {4, 5, 6}) for shard in range(SHARDS)})
    before = dict(cluster.plan)
    cluster.loads = {0: 0.09, 1: 0.09}
    cluster.run()
    assert cluster.plan == before
    cluster.loads = {0: 0.8, 1: 0.8}
    cluster.run()
    assert not cluster.voters(0) & cluster.voters(1)
    assert cluster.copies() == dict.fromkeys(range(1, 7), SHARDS // 2)
    settled = dict(cluster.plan), dict(cluster.leaders)
    for _ in range(200):
        cluster.loads = {
            shard: chance.uniform(0.7, 0.9) if shard < 2 else chance.uniform(0, 0.1) for shard in cluster.plan
        }
        cluster.run(1)
        assert (cluster.plan, cluster.leaders) == settled


def test_a_leaving_server_gives_up_the_shards_that_it_leads() -> None:
    """The planner requests that, because the server may have no metadata any more."""
    cluster = SimulatedCluster(5, 3)
    cluster.store_voters(dict.fromkeys(range(SHARDS), frozenset({1, 2, 3})))
    cluster.entries[1].state = SERVER_LEAVING
    cluster.run(1)
    assert set(cluster.leaders.values()) == {2}


@pytest.mark.parametrize(("servers", "shards", "seed"), [(20, 64, 0), (20, 64, 1), (40, 128, 2)])
def test_many_servers_come_to_rest_after_failures(servers: int, shards: int, seed: int) -> None:
    """Servers of ten zones fail, return and leave, those of one zone at a time. Then the plan stops changing."""
    cluster, chance = SimulatedCluster(servers, 3, lost_seconds=3 * INTERVAL_SECONDS), random.Random(seed)
    zones = [[server for server in cluster.entries if server % 10 == zone] for zone in range(10)]
    for server, entry in cluster.entries.items():
        entry.zone = str(server % 10)
    cluster.store_voters({shard: frozenset(map(chance.choice, chance.sample(zones, 3))) for shard in range(shards)})
    cluster.leaders = {shard: min(cluster.voters(shard)) for shard in range(shards)}
    for zone in chance.sample(zones, 4):
        cluster.silent = set(chance.sample(zone, chance.randint(1, len(zone))))
        cluster.entries[chance.choice(zone)].state = SERVER_LEAVING
        cluster.run(chance.randint(1, 8))
    for _ in range(30):
        before = dict(cluster.plan), dict(cluster.leaders)
        cluster.run(ROUNDS_BEFORE_BALANCING + 1)
        if (cluster.plan, cluster.leaders) == before:
            break
    else:
        pytest.fail("replicas or leaders keep moving")
    staying = {server for server, entry in cluster.entries.items() if entry.state == SERVER_MEMBER} - cluster.silent
    copies = cluster.copies()
    assert copies.keys() == staying
    assert max(copies.values()) <= 1.3 * min(copies.values())
    for shard in range(shards):
        assert len(cluster.voters(shard)) == len({server % 10 for server in cluster.voters(shard)}) == 3


def test_a_server_that_has_died_in_a_backup_can_be_removed() -> None:
    """03/E-1960: it would give up the replicas of the backup itself, but it never returns."""
    cluster = SimulatedCluster(5, 3)
    cluster.run()
    cluster.store_learner(5, is_learner=True)
    cluster.silent.add(5)
    cluster.run(1)
    assert {it.learners for it in cluster.plan.values()} == {frozenset({5})}
    cluster.entries[5].state = SERVER_LEAVING
    cluster.run(1)
    assert not any(it.learners for it in cluster.plan.values())
