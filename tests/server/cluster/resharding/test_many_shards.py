"""Tests how a cluster gets more than 64 shards."""

from __future__ import annotations

import random

from littlehorse._server.cluster.resharding.cluster_shards import FIRST_SHARDS_AT_ONCE
from littlehorse._server.cluster.resharding.slot_mover import SHARDS_AT_ONCE
from tests.server.cluster.simulation.large import LargeCluster

WANTED = FIRST_SHARDS_AT_ONCE + 3 * SHARDS_AT_ONCE


def test_many_new_shards_begin_on_different_servers() -> None:
    """Otherwise three servers would need space for all of them."""
    cluster = LargeCluster(random.Random(0), 20, FIRST_SHARDS_AT_ONCE, WANTED)
    first_voters = set[tuple[int, ...]]()
    while cluster.run_shards < WANTED and cluster.now < 300:
        cluster.run(3)
        first_voters |= {tuple(cluster.table().first_voters)} - {()}
    assert len(first_voters) == 3
