"""Tests how the group controller changes the groups that its server leads, and which problems it reports."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping

import pytest

from littlehorse._server.cluster.membership.group_plan import MemberState, PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus, PeerProgress
from littlehorse._server.cluster.placement.group_controller import (
    PROBLEM_AFTER_SECONDS,
    GroupController,
)
from littlehorse._server.cluster.placement.placement_registry import plan_for_all
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.monitoring.metric_samples import Sample
from tests.support.driver import DEADLINE_SECONDS
from tests.support.patches import patch_in_this_thread


class FakeEngine:
    """Returns the given groups and records the requested changes."""

    def __init__(self, *rows: GroupStatus) -> None:
        self.rows = list(rows)
        self.requests: list[tuple[object, ...]] = []

    def group_statuses(self, /) -> list[GroupStatus]:
        return self.rows

    def change_members(self, shard: int, changes: list[tuple[str, int]], /) -> None:
        self.requests.append((shard, *changes))

    def transfer_leadership(self, shard: int, server: int, /) -> None:
        """Makes the other server the leader at once, so that a repeated request fails."""
        self.requests.append((shard, server))
        self.rows = [row._replace(leader=server) if row.shard == shard else row for row in self.rows]
        raise RpcError(Code.UNAVAILABLE, "this server does not lead the shard")

    def known_metadata(self, prefix: bytes, /) -> list[bytes]:
        return []

    def member_metrics(self, /) -> list[Sample]:
        return []

    def listen_for_peers(self, address: str, advertised: str | None = None, /) -> str:
        return address


SERVERS = {1: MemberState.MEMBER, 2: MemberState.MEMBER, 3: MemberState.MEMBER}


def row(shard: int, leader: int, *, lacks: bool = False) -> GroupStatus:
    """Returns the group of a shard on three servers, as server 1 sees it."""
    progress = {2: PeerProgress(9), 3: PeerProgress(9, needs_data_copy=lacks)} if leader == 1 else {}
    return GroupStatus(shard, leader, 1, frozenset(SERVERS), frozenset(), False, 9, 9, progress, leader != 1 and lacks)


def controller(engine: FakeEngine, servers: Mapping[int, MemberState] = SERVERS) -> GroupController:
    """Returns the controller of server 1."""
    return GroupController(engine, lambda: servers, lambda: None, 1, plan=lambda: plan_for_all(range(3), servers))


def test_only_led_groups_are_changed() -> None:
    """It leaves the groups of other leaders alone."""
    engine = FakeEngine(row(0, 1), row(1, 2))
    controller(engine, SERVERS | {4: MemberState.JOINING}).reconcile()
    assert engine.requests == [(0, ("learner", 4))]


def test_only_a_step_that_seems_due_costs_a_read_of_the_metadata() -> None:
    """The result of that read decides: the drain that this server knows has ended."""
    engine, known, reads = FakeEngine(row(0, 1)), dict(SERVERS), list[bool]()

    def read() -> Mapping[int, MemberState]:
        reads.append(True)
        return SERVERS

    plan = plan_for_all([0], SERVERS)
    group_controller = GroupController(engine, read, lambda: None, 1, plan=lambda: plan, known_servers=lambda: known)
    group_controller.reconcile()
    assert not reads
    known[1] = MemberState.DRAINING
    group_controller.reconcile()
    assert (reads, engine.requests) == ([True], [])


def test_a_stopping_server_transfers_its_shards() -> None:
    """A shard may have its new leader before the transfer is requested again."""
    engine = FakeEngine(row(0, 1), row(1, 1), row(2, 3))
    group_controller = controller(engine)
    group_controller.reconcile()
    group_controller.transfer_leadership()
    assert engine.requests == [(0, 2), (1, 2)]


def test_lasting_problems_are_reported() -> None:
    """An election is no problem, but a lasting lack of a leader is, and so is a server that cannot catch up."""
    group_controller = controller(FakeEngine())
    groups = [row(0, 0), row(1, 1, lacks=True)]
    group_controller._update_problems(groups, 100.0)
    assert group_controller.problems == []
    group_controller._update_problems(groups, 100.0 + PROBLEM_AFTER_SECONDS)
    assert [problem.partition(":")[0] for problem in group_controller.problems] == [
        "this server knows no leader of shard 0",
        "server 3 lacks entries of shard 1 that the others no longer keep",
    ]
    group_controller._update_problems([row(0, 2), row(1, 1)], 200.0)
    assert group_controller.problems == []


def test_a_server_that_lacks_entries_requests_a_resync(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only if the lack of entries lasts, because it can be reported wrongly for a moment. A run shard needs none."""
    engine, now, resyncs = FakeEngine(row(METADATA_SHARD, 2, lacks=True)), [100.0], []
    patch_in_this_thread(monkeypatch, time, "monotonic", lambda: now[0])
    group_controller = GroupController(engine, lambda: SERVERS, lambda: None, 1, resyncs.append)
    for moment in (0.0, 1.0, PROBLEM_AFTER_SECONDS):
        now[0] = 100.0 + moment
        group_controller.monitor()
    engine.rows = [row(0, 2, lacks=True), row(METADATA_SHARD, 2)]
    for _ in range(2):
        now[0] += PROBLEM_AFTER_SECONDS
        group_controller.monitor()
    assert resyncs == [False, False, True, False, False]


def test_a_resync_does_not_wait_for_metadata() -> None:
    """A read of the metadata blocks as long as this server lacks its entries."""
    has_metadata, is_blocked, is_monitored = threading.Event(), threading.Event(), threading.Event()

    def register() -> None:
        is_blocked.set()
        has_metadata.wait()

    group_controller = GroupController(
        FakeEngine(row(METADATA_SHARD, 2, lacks=True)), lambda: SERVERS, register, 1, lambda _: is_monitored.set()
    )
    group_controller.start()
    try:
        assert is_blocked.wait(DEADLINE_SECONDS)
        is_monitored.clear()
        assert is_monitored.wait(DEADLINE_SECONDS)
    finally:
        has_metadata.set()
        group_controller.stop()


def test_a_new_shard_waits_for_the_plan() -> None:
    """Otherwise all servers would store it. A leaving server keeps the metadata as long as it has replicas."""
    engine, plan = FakeEngine(row(1, 1), row(METADATA_SHARD, 1)), {0: PlannedReplicas(frozenset({1, 2, 3}))}
    servers = dict.fromkeys((1, 2, 4), MemberState.MEMBER)
    GroupController(engine, lambda: servers, lambda: None, 1, plan=lambda: plan, needed=lambda: {3}).reconcile()
    assert engine.requests == [(METADATA_SHARD, ("learner", 4))]
