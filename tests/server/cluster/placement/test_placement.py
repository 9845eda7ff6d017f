"""Tests how the plan of replicas is stored."""

from __future__ import annotations

import threading
from types import SimpleNamespace
from typing import Any

from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.placement.placement_registry import PlacementRegistry, is_spare
from littlehorse._server.cluster.placement.replica_service import ReplicaService
from tests.server.fakes import FakeServer

VOTERS = frozenset({2, 3, 4})


def registry_of(server: FakeServer, cluster: bytes) -> PlacementRegistry:
    """Returns the plan as a server of this cluster sees it."""
    registry = PlacementRegistry(server.engine, server.services.definitions)
    registry.cluster = cluster
    return registry


def test_a_restored_server_has_no_plan(server: FakeServer) -> None:
    """The backup has that of the original cluster, whose servers never come."""
    registry_of(server, b"original").store_voters({0: VOTERS})
    restored = registry_of(server, b"restored")
    assert restored.current() == {}
    restored.store_voters({0: frozenset({1, 2, 3})})
    assert restored.current()[0].voters == {1, 2, 3}


def test_a_backup_has_all_shards_only_while_it_lasts(server: FakeServer) -> None:
    """It gets a shard that is added meanwhile. If its server is killed, the next start gives them up."""
    registry = registry_of(server, b"cluster")
    registry.store_voters({0: VOTERS})
    registry.store_learner(1, is_learner=True)
    registry.store_voters({1: VOTERS})
    assert [planned.learners for planned in registry.current().values()] == [{1}, {1}]
    lock = threading.Lock()
    service: Any = SimpleNamespace(
        plan=registry.current, _registry=registry, _source=SimpleNamespace(this=1), _backup_lock=lock
    )
    with lock:
        ReplicaService._release_backup_replicas(service)
    assert registry.current()[0].learners == {1}
    ReplicaService._release_backup_replicas(service)
    assert [planned.servers for planned in registry.current().values()] == [VOTERS, VOTERS]


def test_only_a_replica_without_a_present_or_planned_vote_is_spare() -> None:
    """A replica for a backup is, also after the backup. One that arrives or leaves is not, and none without a plan."""
    group = GroupStatus(0, 2, 1, frozenset({1, 2, 3}), frozenset({4, 5, 6}), False, 9, 9)
    plan = {0: PlannedReplicas(VOTERS, learners=frozenset({5}))}
    assert [server for server in range(1, 7) if is_spare(server, group, plan)] == [5, 6]
    assert not is_spare(5, group, {})
