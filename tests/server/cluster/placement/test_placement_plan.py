"""Tests which servers store which shard: moves keep all data available, copy little, and come to an end."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping

import pytest

from littlehorse._server.cluster.placement.placement_plan import copies_wanted, first_servers, plan_moves
from littlehorse._server.cluster.placement.server_loads import Move, Placement, ServerCapacity, ServerState, ShardLoad
from tests.server.cluster.placement.placement_simulation import GIB, LOST_AFTER, SimulatedCluster, SimulatedServer

OPEN, CORDONED, SILENT, LOST, REMOVED = ServerState


def servers(count: int, *zones: str, full: tuple[int, ...] = (), **states: ServerState) -> dict[int, ServerCapacity]:
    """Returns servers from 1 on, in these zones by turns. `states` has those that are not open, named `s` and their
    number."""
    return {
        number: ServerCapacity(
            zones[(number - 1) % len(zones)] if zones else "",
            states.get(f"s{number}", OPEN),
            GIB // 4 if number in full else 500 * GIB,
        )
        for number in range(1, count + 1)
    }


def shard(*stored_on: int, size: int = 10 * GIB, load: float = 0.1) -> ShardLoad:
    """Returns a shard on these servers."""
    return ShardLoad(frozenset(stored_on), size, load)


@pytest.mark.parametrize(
    ("members", "stored_on", "copies", "moves"),
    [
        (servers(3), {1, 2, 3}, 3, []),
        (servers(1), {1}, 3, []),
        # Two servers both have the data; four tolerate no more failures than three.
        (servers(2), {1}, 3, [Move(0, 2, None)]),
        (servers(3), {1, 2}, 3, [Move(0, 3, None)]),
        (servers(4), {1, 2, 3}, 5, []),
        (servers(4), {1, 2, 3, 4}, 5, [Move(0, None, 4)]),
        (servers(5), {1, 2, 3}, 5, [Move(0, 4, None)]),
        (servers(5), {1, 2, 3, 4, 5}, 3, [Move(0, None, 5)]),
        (servers(5, s2=SILENT), {1, 2, 3, 4, 5}, 3, [Move(0, None, 2)]),
        # A fourth copy is worth nothing before there is space for a fifth, but waits for it.
        (servers(5, full=(5,)), {1, 2, 3}, 5, []),
        (servers(5, full=(5,)), {1, 2, 3, 4}, 5, [Move(0, None, 4)]),
        (servers(5, s5=SILENT), {1, 2, 3, 4}, 5, []),
        # Short silence changes nothing. Long silence does if there is another server.
        (servers(4, s1=SILENT), {1, 2, 3}, 3, []),
        (servers(4, s1=LOST), {1, 2, 3}, 3, [Move(0, 4, 1)]),
        (servers(3, s1=LOST), {1, 2, 3}, 3, []),
        (servers(4, s1=LOST), {1, 2, 3, 4}, 3, [Move(0, None, 1)]),
        (servers(4, s1=LOST, s4=CORDONED), {1, 2, 3}, 3, []),
        (servers(4, s1=LOST, full=(4,)), {1, 2, 3}, 3, []),
        # A removed server is emptied in any case, unless a majority of the others is missing.
        (servers(4, s1=REMOVED), {1, 2, 3}, 3, [Move(0, 4, 1)]),
        (servers(3, s1=REMOVED), {1, 2, 3}, 3, [Move(0, None, 1)]),
        (servers(3, s1=REMOVED, s2=SILENT), {1, 2, 3}, 3, []),
        (servers(4), {1, 2, 9}, 3, [Move(0, 3, 9)]),
        # A group without a majority cannot change its members.
        (servers(4, s1=LOST, s2=LOST), {1, 2, 3}, 3, []),
        # Copies are in different zones if these have space, also if some servers have no zone.
        (servers(4, "a", "a", "b", "c"), {1, 2, 3}, 3, [Move(0, 4, 2)]),
        (servers(4, "a", "a", "b", "c", full=(4,)), {1, 2, 3}, 3, []),
        (servers(4, "a", "a", "b", ""), {1, 2, 3}, 3, [Move(0, 4, 2)]),
        (servers(4, "a", "b"), {1, 2, 3}, 3, []),
        (servers(6, "a", "a", "a", "b", "b", "c"), {1, 2, 3, 4, 6}, 5, [Move(0, 5, 3)]),
        (servers(4, "a", "a", "b", "c", s3=SILENT), {1, 2, 3}, 3, []),
        # A replica leaves a full disk even if another zone then has two.
        (servers(4, "a", "b", "c", "a", full=(3,)), {1, 2, 3}, 3, [Move(0, 4, 3)]),
    ],
)
def test_one_shard(members: Mapping[int, ServerCapacity], stored_on: set[int], copies: int, moves: list[Move]) -> None:
    """Checks the next move of shard 0."""
    assert plan_moves(members, {0: shard(*stored_on)}, copies, {}) == moves


def test_a_move_to_a_server_that_fails_is_planned_again() -> None:
    """The replica that should leave stays if it can; otherwise another server gets the new one."""
    shards, moving = {0: shard(2, 3, 4)}, {0: Move(0, 4, 1)}
    assert plan_moves(servers(5), shards, 3, moving) == []
    assert plan_moves(servers(5, s4=SILENT), shards, 3, moving) == []
    assert plan_moves(servers(5, s4=SILENT, full=(4,)), shards, 3, moving) == [], "its free space is unknown"
    assert plan_moves(servers(5, s4=LOST), shards, 3, moving) == [Move(0, 1, 4)]
    assert plan_moves(servers(5, s4=LOST, s1=CORDONED), shards, 3, moving) == [Move(0, 1, 4)]
    assert plan_moves(servers(5, full=(4,)), shards, 3, moving) == [Move(0, 1, 4)]
    assert plan_moves(servers(5, s4=LOST, s1=REMOVED), shards, 3, moving) == [Move(0, 5, 4)]
    assert plan_moves(servers(5, s4=LOST), shards, 3, {0: Move(0, 4, 9)}) == [Move(0, 1, 4)], "9 is no member"


def test_servers_that_receive_or_send_a_replica_are_busy() -> None:
    """Shard 1 must wait, since server 4 receives shard 0 from server 1."""
    members = servers(4, s1=REMOVED)
    first = plan_moves(members, {0: shard(1, 2, 3), 1: shard(1, 2, 3)}, 3, {})
    assert first == [Move(0, 4, 1)]
    assert plan_moves(members, {0: shard(4, 2, 3), 1: shard(1, 2, 3)}, 3, {0: first[0]}) == []
    assert plan_moves(members, {0: shard(4, 2, 3), 1: shard(1, 2, 3)}, 3, {}) == [Move(1, 4, 1)]


def test_a_new_server_only_gets_shards_that_fit() -> None:
    """Server 4 has no data yet, but space for small shards only."""
    members = servers(3) | {4: ServerCapacity("", OPEN, 8 * GIB)}
    large = {number: shard(1, 2, 3) for number in range(10)}
    assert plan_moves(members, large, 3, {}) == []
    assert plan_moves(members, large | {10: shard(1, 2, 3, size=GIB)}, 3, {}) == [Move(10, 4, 1)]


def test_a_silent_server_keeps_its_share() -> None:
    """Otherwise a short silence would change what the others should store. Its free space is unknown."""
    shards = {number: shard(1, 2, 3) for number in range(10)}
    usual = Placement(servers(4), shards, {}).usage
    with_silent = Placement(servers(4, s4=SILENT, full=(4,)), shards, {}).usage
    assert [usage.data_share for usage in with_silent.values()] == [usage.data_share for usage in usual.values()]


def test_the_plan_does_not_depend_on_the_order_of_its_arguments() -> None:
    """Each server that makes the plan must come to the same result."""
    chance = random.Random(1)
    members = servers(20, "a", "b", "c", "d", s7=REMOVED, s8=LOST)
    shards = {
        number: shard(*chance.sample(range(1, 21), 3), size=chance.randrange(20 * GIB), load=chance.random())
        for number in range(100)
    }
    moves = plan_moves(members, shards, 3, {})
    assert len(moves) > 10
    for _ in range(5):
        shuffled = {number: shards[number] for number in chance.sample(sorted(shards), len(shards))}
        assert plan_moves(dict(reversed(members.items())), shuffled, 3, {}) == moves


def assert_well_placed(cluster: SimulatedCluster) -> None:
    """Checks each shard of a cluster at rest: the number of copies, removed servers, and zones that have space."""
    used = cluster.used_bytes()
    zones = {number: server.zone or str(number) for number, server in cluster.servers.items()}
    staying = {number for number, server in cluster.servers.items() if not server.is_removed}
    for stored in cluster.shards.values():
        assert stored.stored <= staying
        possible = [
            number
            for number in staying - stored.stored
            if used[number] + stored.bytes <= 0.9 * cluster.servers[number].disk
        ]
        assert len(stored.stored) == copies_wanted(cluster.copies, len(stored.stored) + len(possible))
        in_zone = Counter(zones[number] for number in stored.stored)
        assert all(in_zone[zones[number]] >= max(in_zone.values()) - 1 for number in possible)


def assert_even(cluster: SimulatedCluster, tolerance: float) -> None:
    """Checks that no server has much more or less data than the mean."""
    used = cluster.used_bytes()
    stored = [used[number] for number, server in cluster.servers.items() if not server.is_removed and not server.silent]
    mean = sum(stored) / len(stored)
    assert max(stored) <= (1 + tolerance) * mean
    assert min(stored) >= (1 - tolerance) * mean


def bytes_to_copy(cluster: SimulatedCluster) -> float:
    """Returns the least data that must be copied to servers until each one that stays has its even share."""
    used = cluster.used_bytes()
    staying = [number for number, server in cluster.servers.items() if not server.is_removed and not server.silent]
    share = sum(used.values()) / len(staying)
    return sum(max(0.0, share - used[number]) for number in staying)


def test_a_large_cluster_copies_little() -> None:
    """200 servers in 10 zones with 2,000 shards: some are removed or lost, new ones join, and others come and go."""
    cluster = SimulatedCluster(random.Random(1))
    for number in range(200):
        cluster.servers[number + 1] = SimulatedServer(f"zone {number % 10}")
    for number in range(2_000):
        # Each ten servers store a shard of each size, hence all have the same data.
        first = 3 * number
        cluster.add_shard(
            [(first + copy) % 200 + 1 for copy in range(3)], (1 + number // 200) * 2 * GIB, 0.1 + number // 200 / 50
        )
    assert cluster.plan() == [], "an even cluster is at rest"
    for number in (5, 55, 105):
        cluster.servers[number].is_removed = True
        cluster.servers[number + 1].silent = LOST_AFTER
    for number in range(200, 205):
        cluster.servers[number + 1] = SimulatedServer(f"zone {number % 10}")
    least = bytes_to_copy(cluster)
    for round_number in range(30):
        for number in (20, 21, 22, 150):
            cluster.servers[number].silent = int(round_number % 6 > 2)
        cluster.run_round()
    for number in (20, 21, 22, 150):
        cluster.servers[number].silent = 0
    cluster.run_until_rest(30)
    assert cluster.copied_bytes <= 1.15 * least
    assert_well_placed(cluster)
    assert_even(cluster, 0.1)


def small_cluster(chance: random.Random, shards: int, size_max: int = 20 * GIB) -> SimulatedCluster:
    """Returns twelve servers in three zones, with shards on random ones."""
    cluster = SimulatedCluster(chance)
    for number in range(1, 13):
        cluster.servers[number] = SimulatedServer("abc"[number % 3])
    for _ in range(shards):
        cluster.add_shard(chance.sample(range(1, 13), 3), chance.randrange(size_max))
    return cluster


def test_new_servers_get_their_share() -> None:
    """A cluster grows from one server to nine."""
    cluster = SimulatedCluster(random.Random(1))
    cluster.servers[1] = SimulatedServer("b")
    for size in range(60):
        cluster.add_shard([1], size * GIB // 4)
    for number in range(2, 10):
        cluster.servers[number] = SimulatedServer("abc"[number % 3])
        cluster.run_round()
    cluster.run_until_rest(100)
    assert_well_placed(cluster)
    assert_even(cluster, 0.15)
    stored = cluster.used_bytes().total()
    assert cluster.copied_bytes <= 1.1 * (stored - stored / 9), "all except the share of the first server"


def test_small_disks_get_less() -> None:
    """Servers with small disks join: they fill four fifths of them, and the others share the remaining data evenly."""
    cluster = small_cluster(random.Random(1), 100)
    cluster.run_until_rest(100)
    for number in range(13, 16):
        cluster.servers[number] = SimulatedServer("abc"[number % 3], 100 * GIB)
    cluster.run_until_rest(100)
    assert_well_placed(cluster)
    used = cluster.used_bytes()
    assert all(70 * GIB <= used[number] <= 86 * GIB for number in range(13, 16))
    for number in range(13, 16):
        del cluster.servers[number]
    assert_even(cluster, 0.15)


def test_hot_shards_are_distributed() -> None:
    """Data are even, but three servers have all the load."""
    cluster = SimulatedCluster(random.Random(1))
    for number in range(1, 13):
        cluster.servers[number] = SimulatedServer()
    for number in range(40):
        first = number % 4 * 3 + 1
        cluster.add_shard([first, first + 1, first + 2], 5 * GIB, 0.6 if first == 1 else 0.0)
    cluster.run_until_rest(100)
    load = Counter[int]()
    for stored in cluster.shards.values():
        load.update({server: round(10 * stored.load) for server in stored.stored})
    assert max(load.values()) <= 1.4 * load.total() / 12
    assert_even(cluster, 0.2)


def test_replicas_are_counted_if_data_are_small() -> None:
    """Relative differences of a few kilobytes do not matter."""
    cluster = small_cluster(random.Random(1), 100, 1 << 20)
    cluster.run_until_rest(100)
    replicas = Counter(server for stored in cluster.shards.values() for server in stored.stored)
    assert max(replicas.values()) - min(replicas.values()) <= 4


def test_servers_that_come_and_go_cause_no_moves() -> None:
    """Their replicas stay as long as each silence is short."""
    cluster = small_cluster(random.Random(1), 100)
    cluster.run_until_rest(100)
    cluster.load_variation = 0.0
    for round_number in range(60):
        for number in (1, 2, 3, 7):
            cluster.servers[number].silent = int(round_number % (2 * number) >= number)
        assert not cluster.run_round()


def test_a_server_that_is_lost_again_and_again_is_emptied_once() -> None:
    """It gets no replicas before it has responded for some time, so data are not copied back and forth."""
    cluster = small_cluster(random.Random(1), 100)
    cluster.run_until_rest(100)
    stored, cluster.copied_bytes = cluster.used_bytes()[1], 0
    for round_number in range(150):
        if round_number % 25 in (0, 20):
            cluster.servers[1].silent = int(round_number % 25 == 0)
        cluster.run_round()
    assert cluster.used_bytes()[1] == 0
    assert cluster.copied_bytes <= 1.1 * stored


def change_at_random(cluster: SimulatedCluster, chance: random.Random) -> None:
    """Adds, removes, silences, drains or recovers a server. A majority of each shard always responds."""
    number = chance.choice(sorted(cluster.servers))
    server = cluster.servers[number]
    match chance.randrange(12):
        case 0:
            disk = chance.choice([500, 1_000, 2_000]) * GIB
            cluster.servers[max(cluster.servers) + 1] = SimulatedServer(chance.choice(["", "a", "b", "c"]), disk)
        case 1 if sum(not other.is_removed for other in cluster.servers.values()) > 4:
            server.is_removed = True
        case 2 | 3 | 4 if not server.silent:
            server.silent = 1
            groups = [group for shard in cluster.shards.values() for group in (shard.stored, shard.planned)]
            server.silent = int(all(cluster.has_majority(group) for group in groups))
        case 5 | 6 | 7 | 8:
            server.silent = 0
        case 9:
            server.is_draining = not server.is_draining


@pytest.mark.parametrize("seed", range(12))
def test_no_shard_loses_its_majority(seed: int) -> None:
    """Servers join, leave, drain and fail at any moment. Once they have recovered, all shards are well placed."""
    chance = random.Random(seed)
    cluster = SimulatedCluster(chance, copies=5 if seed % 3 == 0 else 3)
    for number in range(1, chance.randrange(4, 12)):
        cluster.servers[number] = SimulatedServer(chance.choice(["", "a", "b", "c"]), 1_000 * GIB)
    for _ in range(30):
        cluster.add_shard(chance.sample(sorted(cluster.servers), 3), chance.randrange(40 * GIB))
    for _ in range(100):
        change_at_random(cluster, chance)
        cluster.run_round()
    for server in cluster.servers.values():
        server.silent, server.is_draining = 0, False
    cluster.run_until_rest(200)
    assert_well_placed(cluster)


def test_a_new_shard_begins_where_there_is_most_room() -> None:
    """One server of each zone; not one that has data already, or does not respond."""
    stored = {0: ShardLoad(frozenset({1, 2, 6}), 10 * GIB, 0.0)}
    assert first_servers(servers(6, "a", "b", "c"), stored, 3) == [3, 4, 5]
    assert first_servers(servers(6, "a", "b", "c", s4=SILENT), stored, 3) == [1, 3, 5]
    assert first_servers(servers(4, s3=SILENT, s4=SILENT), {}, 3) == []
