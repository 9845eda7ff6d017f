"""Tests which shards count as stopped, with a clock that only pauses advance."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import cast

import pytest

from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse, ShardStatus
from littlehorse._server.cluster import stopped_shards
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.stopped_shards import (
    FORGET_SECONDS,
    GRACE_SECONDS,
    POLL_SECONDS,
    STATUS_SECONDS,
    StoppedShards,
)
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry

# Shard 3 is being added.
VOTERS = {"0": [1, 2, 3], "1": [2, 3, 4], "2": [1, 4, 5], "3": [], "metadata": [1, 2, 3, 4, 5]}


class Scene:
    """Five servers and a removed one, as server 1 sees them."""

    def __init__(self) -> None:
        self.now = 0.0
        self.silent: set[int] = set()
        self.status_calls = 0
        self.on_pause: Callable[[], None] = lambda: None
        entries = {number: ServerEntry(number=number) for number in range(1, 6)}
        member = SimpleNamespace(
            has_peers=True,
            this=SimpleNamespace(number=1),
            known_servers=lambda: entries | {6: ServerEntry(number=6, state=SERVER_REMOVED)},
            responding_servers=lambda: {2, 3, 4, 5} - self.silent,
        )
        self.find = StoppedShards(cast(Membership, member), lambda: self.now, self._pause)

    def _pause(self, seconds: float) -> None:
        self.now += seconds
        self.on_pause()

    def status(self, _cluster: Membership, *, with_others: bool) -> ClusterStatusResponse:
        """Each server knows the voters of the shards that it stores."""

        def of(server: int) -> ClusterStatusResponse:
            shards = [ShardStatus(shard=shard, voters=it if server in it else []) for shard, it in VOTERS.items()]
            return ClusterStatusResponse(server=server, shards=shards)

        assert with_others
        self.status_calls += 1
        status = of(1)
        status.others.extend(map(of, {2, 3, 4, 5} - self.silent))
        return status


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Scene:
    scene = Scene()
    monkeypatch.setattr(stopped_shards, "cluster_status", scene.status)
    return scene


@pytest.mark.parametrize(
    ("silent", "stopped", "remote"),
    [({2, 3}, [0, 1], [1]), ({4, 5}, [2], []), ({3, 4}, [1], [1]), ({2, 5}, [], []), ({2, 3, 4}, [], [])],
)
def test_a_shard_stops_with_most_of_its_voters(
    scene: Scene, silent: set[int], stopped: list[int], remote: list[int]
) -> None:
    """In the last case the metadata group has stopped, too."""
    scene.silent = silent
    assert (scene.find(), scene.find(only_remote=True)) == (stopped, remote)
    assert scene.now == (GRACE_SECONDS if stopped else 0), "only the first caller waits"
    assert scene.status_calls == 1


@pytest.mark.parametrize("silent", [set(), {2}])
def test_no_server_is_asked_while_one_is_silent_at_most(scene: Scene, silent: set[int]) -> None:
    scene.silent = silent
    assert (scene.find(), scene.now, scene.status_calls) == ([], 0, 0)


def test_a_short_silence_stops_nothing(scene: Scene) -> None:
    scene.silent = {2, 3}
    scene.on_pause = scene.silent.clear
    assert (scene.find(), scene.now) == ([], POLL_SECONDS)


def test_a_shard_works_as_soon_as_a_server_is_back(scene: Scene) -> None:
    """Its next failure gets a new grace period."""
    for _ in range(2):
        scene.now += POLL_SECONDS
        began, scene.silent = scene.now, {2, 3}
        assert (scene.find(), scene.now - began) == ([0, 1], GRACE_SECONDS)
        scene.silent = {2}
        assert scene.find() == []


@pytest.mark.parametrize(("pause", "wait"), [(STATUS_SECONDS, 0), (FORGET_SECONDS, GRACE_SECONDS)])
def test_old_findings_are_checked_again(scene: Scene, pause: float, wait: float) -> None:
    scene.silent = {2, 3}
    scene.find()
    scene.now = began = scene.now + pause
    assert (scene.find(), scene.now - began, scene.status_calls) == ([0, 1], wait, 2)
