"""Tests that a cluster gets more than 64 shards only when all its servers can run them."""

from __future__ import annotations

import random

import pytest

from littlehorse._connection.admin.admin_pb2 import JoinRequest
from littlehorse._server.cluster.compat.shard_limit import EARLIER_SHARDS_MAX
from littlehorse._server.cluster.resharding.shard_requests import split_shard
from littlehorse._server.cluster.resharding.slot_mover import SHARDS_AT_ONCE
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import RpcError
from littlehorse._server.internal.cluster_pb2 import ServerEntry
from tests.server.cluster.simulation.large import LargeCluster

OLDER = 7
WANTED = EARLIER_SHARDS_MAX + 3 * SHARDS_AT_ONCE


def set_protocol_version(cluster: LargeCluster, version: int) -> None:
    """Upgrades or downgrades one server."""
    entry = ServerEntry()
    entry.CopyFrom(cluster.members.all()[OLDER])
    entry.protocol_version = version
    cluster.metadata.put(cluster.definitions.key(Kind.SERVER, CLUSTER_SCOPE, str(OLDER)), entry.SerializeToString())


def test_more_shards_wait_for_the_upgrade_of_all_servers() -> None:
    """Whether they are requested by --shards, by a split or by the cluster itself."""
    cluster = LargeCluster(random.Random(0), 20, EARLIER_SHARDS_MAX, WANTED)
    leader = cluster.server(1)
    set_protocol_version(cluster, 1)
    cluster.run(30)
    assert cluster.run_shards == leader.shards.size().shards_max == EARLIER_SHARDS_MAX
    assert leader.mover.problems == [f"the cluster gets {WANTED} shards when server {OLDER} has a newer release"]
    with pytest.raises(RpcError, match=f"Server {OLDER} has a release that runs at most 64 shards"):
        split_shard(leader.mover._services, "0", leader.member.servers_below)
    set_protocol_version(cluster, 2)
    cluster.run(30)
    assert (cluster.table().shards, leader.mover.problems) == (WANTED, [])


def test_many_new_shards_begin_on_different_servers() -> None:
    """Otherwise three servers would need space for all of them."""
    cluster = LargeCluster(random.Random(0), 20, EARLIER_SHARDS_MAX, WANTED)
    first_voters = set[tuple[int, ...]]()
    while cluster.run_shards < WANTED and cluster.now < 300:
        cluster.run(3)
        first_voters |= {tuple(cluster.table().first_voters)} - {()}
    assert len(first_voters) == 3


def test_an_older_release_cannot_join_a_cluster_with_more_shards() -> None:
    """Its request has no version."""
    cluster = LargeCluster(random.Random(0), 10, WANTED, WANTED)
    with pytest.raises(RpcError, match="more than the 64 shards that the release of the new server can run"):
        cluster.server(1).member.admit(JoinRequest())
