"""Tests which server should lead each shard, if servers store only some shards."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from littlehorse._server.cluster.placement.leader_plan import plan_leaders


@pytest.mark.parametrize(
    ("candidates", "leaders", "transfers"),
    [
        ({0: {1, 2}, 1: {1, 2}}, {0: 1, 1: 1}, {0: 2}),
        ({0: {1, 2}, 1: {1, 2}, 2: {1, 2}}, {0: 1, 1: 1, 2: 2}, {}),
        # Server 2 passes shard 2 on to server 3, and takes over a shard of server 1.
        ({0: {1, 2}, 1: {1, 2}, 2: {2, 3}}, {0: 1, 1: 1, 2: 2}, {0: 2, 2: 3}),
        # Server 1 leads, but is no candidate: it drains, or its disk is full.
        ({0: {2, 3}, 1: {2, 3}}, {0: 1, 1: 2}, {0: 3}),
        ({0: set(), 1: {2}}, {0: 1, 1: 0}, {}),
    ],
)
def test_transfers(candidates: dict[int, set[int]], leaders: dict[int, int], transfers: dict[int, int]) -> None:
    """Checks which shards get another leader."""
    assert plan_leaders(candidates, leaders, {}) == transfers


def test_zones_lead_equally_many_shards() -> None:
    """Servers 1 and 2 lead a shard each, in the same zone, although server 3 could lead one."""
    candidates, leaders = {0: {1, 3}, 1: {2, 3}}, {0: 1, 1: 2}
    assert plan_leaders(candidates, leaders, {1: "a", 2: "a", 3: "b"}) == {0: 3}
    assert plan_leaders(candidates, leaders, {1: "a", 2: "b", 3: "b"}) == {}


@pytest.mark.parametrize("seed", range(5))
def test_a_large_cluster_is_even_after_one_plan(seed: int) -> None:
    """200 servers in 10 zones lead 10 of 2,000 shards each. After a restart, only a few shards change their leader."""
    chance = random.Random(seed)
    candidates = {shard: set(chance.sample(range(1, 201), 3)) for shard in range(2_000)}
    zones = {server: f"zone {server % 10}" for server in range(1, 201)}
    leaders = {shard: min(servers) for shard, servers in candidates.items()}
    leaders |= plan_leaders(candidates, leaders, zones)
    assert set(Counter(leaders.values()).values()) == {10}
    assert all(leader in candidates[shard] for shard, leader in leaders.items())
    assert plan_leaders(candidates, leaders, zones) == {}
    leaders |= plan_leaders({shard: servers - {7} for shard, servers in candidates.items()}, leaders, zones)
    assert 7 not in leaders.values()
    transfers = plan_leaders(candidates, leaders, zones)
    assert len(transfers) <= 30, "at least ten, as server 7 led ten"
    assert set(Counter((leaders | transfers).values()).values()) == {10}


@pytest.mark.parametrize("seed", range(5))
def test_hot_shards_get_different_leaders(seed: int) -> None:
    """Each of twelve servers leads five shards, but two of them lead all hot ones. One plan is enough."""
    chance = random.Random(seed)
    leaders = {shard: shard // 5 + 1 for shard in range(60)}
    candidates = {shard: {leader, *chance.sample(range(1, 13), 4)} for shard, leader in leaders.items()}
    hot = range(7)
    assert plan_leaders(candidates, leaders, {}) == {}
    leaders |= plan_leaders(candidates, leaders, {}, hot)
    assert len({leaders[shard] for shard in hot}) == len(hot)
    assert set(Counter(leaders.values()).values()) == {5}
    assert plan_leaders(candidates, leaders, {}, hot) == {}
