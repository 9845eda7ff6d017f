"""Tests when servers get more shards by themselves."""

import random
from collections import Counter

import pytest

from littlehorse._server.cluster.placement.slot_plan import SLOTS, after_move, next_move, owners_of, switched
from littlehorse._server.cluster.resharding.shard_needs import (
    BUSY_LOAD,
    BUSY_SECONDS,
    BUSY_SERVER_LOAD,
    EMPTY_SERVER_SECONDS,
    STABLE_SECONDS,
    STORE_BYTES_MAX,
    ClusterSize,
    GrowthPolicy,
    ReplicaLoad,
    shards_for_all,
)
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.settings.setting import SHARDS_MAX

TWO = SlotTable(shards=2)
LARGE = {0: STORE_BYTES_MAX + 1, 1: STORE_BYTES_MAX + 2}


@pytest.mark.parametrize(
    ("size", "wanted", "split"),
    [
        pytest.param(ClusterSize(6, {}), 6, None, id="three servers with two threads each"),
        pytest.param(ClusterSize(2000, {}), SHARDS_MAX, None, id="more threads than shards can have"),
        pytest.param(ClusterSize(2, LARGE), 3, 1, id="the largest store"),
        pytest.param(ClusterSize(0, LARGE), 3, 1, id="a number that the operator has chosen"),
    ],
)
def test_servers_get_what_they_have_needed_for_long(size: ClusterSize, wanted: int, split: int | None) -> None:
    """A server that is only away for an upgrade changes nothing."""
    policy = GrowthPolicy()
    assert policy.wanted(TWO, size, 0.0) is None
    assert policy.wanted(TWO, size, STABLE_SECONDS - 1) is None
    assert policy.wanted(TWO, ClusterSize(2, {}), STABLE_SECONDS - 1) is None
    assert policy.wanted(TWO, size, STABLE_SECONDS) is None
    table = policy.wanted(TWO, size, 2 * STABLE_SECONDS)
    assert table is not None
    assert (table.shards, table.wanted_shards) == (2, wanted)
    assert (table.split_shard if table.HasField("split_shard") else None) == split


@pytest.mark.parametrize(
    "size",
    [
        pytest.param(ClusterSize(2, {0: STORE_BYTES_MAX}), id="enough"),
        pytest.param(ClusterSize(0, {}), id="unknown"),
    ],
)
def test_enough_shards_stay(size: ClusterSize) -> None:
    """Nothing changes, however long it takes."""
    policy = GrowthPolicy()
    assert [policy.wanted(TWO, size, at * STABLE_SECONDS) for at in range(5)] == [None] * 5


def test_a_shard_with_one_slot_is_not_split() -> None:
    """The runs of a slot stay together."""
    table = SlotTable(shards=2, owners=[0] + [1] * 1023)
    policy = GrowthPolicy()
    assert [policy.wanted(table, ClusterSize(0, {0: STORE_BYTES_MAX + 1}), at * STABLE_SECONDS) for at in (0, 2)] == [
        None,
        None,
    ]


def busy(threads: int, *loads: float) -> ClusterSize:
    """Returns a server whose shards have these loads."""
    return ClusterSize(0, {}, {shard: ReplicaLoad(load, threads) for shard, load in enumerate(loads)}, threads)


def test_a_shard_splits_when_it_has_been_busy_for_long() -> None:
    """A pause begins the time again. The new shard gets one of the two slots with most load."""
    policy = GrowthPolicy(lambda shard: {shard: 100, shard + 2: 90})
    hot, calm = busy(4, 0.1, 0.9), busy(4, 0.1, 0.5)
    for now, size in [(0, hot), (BUSY_SECONDS - 2, hot), (BUSY_SECONDS - 1, calm), (BUSY_SECONDS, hot)]:
        assert policy.wanted(TWO, size, now) is None
    table = policy.wanted(TWO, hot, 2 * BUSY_SECONDS)
    assert table is not None
    assert (table.wanted_shards, table.split_shard, len(table.split_slots)) == (3, 1, SLOTS // 4)
    assert {1, 3} & set(table.split_slots) == {3}
    policy.reset()
    assert policy.wanted(TWO, hot, 3 * BUSY_SECONDS) is None


@pytest.mark.parametrize(
    ("size", "slot_load", "wanted"),
    [
        pytest.param(busy(1, 0.9, 0.0), {}, None, id="there is one thread"),
        pytest.param(busy(2, 0.9, 0.9), {}, None, id="all threads are busy"),
        pytest.param(busy(4, 0.9, 0.0), {0: 1000, 2: 10}, None, id="one run has nearly all of the load"),
        pytest.param(busy(4, 0.9, 0.0), {}, 3, id="the load of the slots is unknown"),
        pytest.param(busy(2, 0.9, 0.0), {}, 4, id="the next shard would be on the same thread"),
    ],
)
def test_a_busy_shard_splits_only_if_that_helps(
    size: ClusterSize, slot_load: dict[int, int], wanted: int | None
) -> None:
    """A shard is never removed again."""
    policy = GrowthPolicy(lambda _shard: slot_load)
    policy.wanted(TWO, size, 0.0)
    table = policy.wanted(TWO, size, BUSY_SECONDS)
    assert (table.wanted_shards if table else None) == wanted


@pytest.mark.parametrize("seed", range(10))
def test_splits_by_load_come_to_an_end(seed: int) -> None:
    """A load of three threads, uneven over the slots, begins on one shard of a server with sixteen threads."""
    chance = random.Random(seed)
    weights = {slot: int(100 * min(chance.paretovariate(1.2), 100)) for slot in range(SLOTS)}
    table, policy, splits = SlotTable(shards=1), GrowthPolicy(lambda _shard: weights), []
    for minute in range(180):
        loads = Counter[int]()
        for slot, owner in enumerate(owners_of(table)):
            loads[owner] += weights[slot]
        shares = [3 * loads[shard] / loads.total() for shard in range(table.shards)]
        size = busy(16, *(min(1.0, share * chance.uniform(0.9, 1.1)) for share in shares))
        if wanted := policy.wanted(table, size, 60.0 * minute):
            splits.append(minute)
            wanted.owners[:], wanted.shards = owners_of(table), wanted.wanted_shards
            table = wanted
            while (move := next_move(table, 1)) is not None:
                table = after_move(switched(SlotTable(shards=table.shards, owners=table.owners, move=move)))
            policy.reset()
    assert max(shares) < BUSY_LOAD
    assert table.shards == 8
    assert splits[-1] < 60


def test_a_server_without_a_replica_causes_a_split_within_minutes() -> None:
    """Also if the operator has chosen the number of shards."""
    policy, size = GrowthPolicy(), ClusterSize(0, {}, shards_min=3)
    assert policy.wanted(TWO, size, 0.0) is None
    assert policy.wanted(TWO, size, EMPTY_SERVER_SECONDS - 1) is None
    table = policy.wanted(TWO, size, EMPTY_SERVER_SECONDS)
    assert table is not None
    assert (table.wanted_shards, table.HasField("split_shard")) == (3, False)


@pytest.mark.parametrize(("threads", "wanted"), [(8, 8), (0, 4)], ids=["default", "chosen shards"])
def test_a_busy_cluster_gets_shards_for_a_new_server_within_minutes(threads: int, wanted: int) -> None:
    """No single shard is busy enough to split, and there are enough replicas for four servers."""
    for load, expected in ((BUSY_SERVER_LOAD, wanted), (BUSY_SERVER_LOAD / 2, None)):
        policy, size = GrowthPolicy(), ClusterSize(threads, {}, shards_min=2, server_load=load, leaders_wanted=4)
        assert policy.wanted(TWO, size, 0.0) is None
        table = policy.wanted(TWO, size, EMPTY_SERVER_SECONDS)
        assert (table.wanted_shards if table else None) == expected


@pytest.mark.parametrize(
    ("zones", "copies", "shards"),
    [("", 3, 1), ("...", 3, 1), ("....", 3, 2), ("aaaab", 5, 1), ("aaabc", 3, 3), ("aaabcccddd", 5, 3)],
)
def test_zones_may_need_more_shards(zones: str, copies: int, shards: int) -> None:
    """In the last case both of two shards would use the only server of zone b, and leave one of the others empty."""
    assert shards_for_all({server: zone.strip(".") for server, zone in enumerate(zones)}, copies) == shards
