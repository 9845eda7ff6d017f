"""Deployments in a cluster whose shards receive them late or never."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import cast

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._server import definitions
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.member_registry import MemberRegistry, ServerDescription
from littlehorse._server.cluster.placement.placement_registry import PlacementRegistry
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_DRAINING, ServerEntry
from littlehorse._server.internal.record_pb2 import AppliedRecord
from littlehorse._server.jobs import bulk_jobs
from littlehorse._server.jobs.bulk_jobs import BulkJobRunner
from littlehorse._server.jobs.limit_counter import CountState, LimitCount
from littlehorse._server.jobs.repairs import RepairRunner
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.rpc.principal import all_rights
from littlehorse._server.storage.stored_state import KEY
from littlehorse.model import (
    BULK_JOB_COMPLETED,
    COMPLETED,
    EXCEPTION,
    BulkDeleteWfRun,
    BulkJob,
    BulkJobId,
    CreateBulkJobRequest,
    DeleteTaskDefRequest,
    GetBulkJobRequest,
    OutputTopicConfig,
    Principal,
    PutPrincipalRequest,
    PutQuotaRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    Quota,
    TaskDef,
    TaskDefId,
    Tenant,
    TenantId,
    WfRunId,
)
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import NOW_MS, TENANT, FakeServer, FakeStore

Writes = list[tuple[bytes, bytes | None]]


class Scene:
    """Three shards, of which shard 1 has stopped. Every write times out; each later wait executes one of `steps`."""

    def __init__(self, server: FakeServer) -> None:
        self.server = server
        self.stopped = [1]
        self.sequence = 0
        self.steps: Iterator[Callable[[], None]] = iter([])
        self._metadata = FakeStore()
        self.write_at_once = server.engine.meta_write
        self.services = replace(
            server.services,
            cluster=cast(Membership, SimpleNamespace(has_peers=True, members=SimpleNamespace(all=dict))),
            metadata_store=self._metadata,
            stopped_shards=lambda **_: self.stopped,
        )
        server.rpcs.serve(self.services)

    def meta_write(self, expects: list[tuple[bytes, int]], writes: Writes, timeout_ms: int) -> bool:
        if not self.write_at_once(expects, writes, timeout_ms):
            return False
        self.sequence += 1
        self._metadata.entries[KEY] = FORMAT + AppliedRecord(outbox_sequence=self.sequence).SerializeToString()
        raise RpcError(Code.DEADLINE_EXCEEDED, "too late")

    def await_meta_delivery(self, _timeout_ms: int) -> None:
        next(self.steps, lambda: pytest.fail("the deployment still waits"))()
        raise RpcError(Code.DEADLINE_EXCEEDED, "too late")

    def deliver(self, shard: int) -> Callable[[], None]:
        """Returns the step in which a shard applies all changes."""

        def step() -> None:
            applied = AppliedRecord(definitions_sequence=self.sequence)
            self.server.stores[shard].entries[KEY] = FORMAT + applied.SerializeToString()

        return step

    def call(self, rpc: str, request: Message) -> bytes:
        return self.server.rpcs(rpc, request.SerializeToString(), TENANT, "anonymous")

    def put(self) -> TaskDef:
        return self.server.call("PutTaskDef", PutTaskDefRequest(name="charge"), TaskDef)

    def delete(self) -> Empty:
        return self.server.call("DeleteTaskDef", DeleteTaskDefRequest(id=TaskDefId(name="charge")), Empty)

    @property
    def is_stored(self) -> bool:
        return self.server.services.definitions.get(Kind.TASK_DEF, TENANT, "charge") is not None


@pytest.fixture
def scene(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> Scene:
    store_first_objects(server.services)
    server.call("PutTenant", PutTenantRequest(id=TENANT, output_topic_config=OutputTopicConfig()), Tenant)
    scene = Scene(server)
    monkeypatch.setattr(server.engine, "meta_write", scene.meta_write)
    monkeypatch.setattr(server.engine, "await_meta_delivery", scene.await_meta_delivery)
    return scene


def test_a_deployment_waits_for_the_working_shards_only(scene: Scene) -> None:
    """02/G-4: also when it changes nothing, and when it deletes."""
    scene.steps = iter([scene.deliver(0), scene.deliver(2)])
    stored = scene.put()
    assert (list(scene.steps), scene.is_stored) == ([], True)
    assert (scene.put(), scene.sequence) == (stored, 1)
    scene.steps = iter([scene.deliver(2), scene.deliver(0)])
    scene.delete()
    assert (list(scene.steps), scene.is_stored) == ([], False)


def test_a_stored_change_is_not_refused(scene: Scene) -> None:
    """03/E-1903: the client would repeat the call."""

    def lose_leader() -> None:
        raise RpcError(Code.RESOURCE_EXHAUSTED, "the shard has no leader at the moment; nothing was done")

    scene.steps = iter([lose_leader])
    with pytest.raises(RpcError, match=r"UNAVAILABLE: .* may still take effect"):
        scene.put()
    assert scene.is_stored


@pytest.mark.parametrize(
    ("rpc", "request_", "response"),
    [
        ("PutTenant", PutTenantRequest(id="shop"), Tenant),
        ("PutPrincipal", PutPrincipalRequest(id="clerk", global_acls=all_rights()), Principal),
        ("PutQuota", PutQuotaRequest(tenant=TenantId(id=TENANT), write_requests_per_second=5), Quota),
    ],
)
def test_tenants_and_their_rights_wait_for_the_working_shards_only(
    scene: Scene, rpc: str, request_: Message, response: type[Message]
) -> None:
    scene.steps = iter([scene.deliver(0), scene.deliver(2)])
    scene.server.call(rpc, request_, response)
    assert (list(scene.steps), scene.sequence) == ([], 1)


def test_members_and_plans_wait_for_no_shard(scene: Scene) -> None:
    """A server that restarts registers, also without a change, before it manages the groups that it leads."""
    stored = scene.server.services.definitions
    members, plan = MemberRegistry(stored, b"", lambda: 0), PlacementRegistry(scene.server.engine, stored)
    for _ in range(2):
        members.register(ServerDescription(1, b""))
    assert members.set_state(1, SERVER_DRAINING)
    plan.store_voters({0: frozenset({1})})
    assert (members.all()[1].state, plan.current()[0].voters, scene.sequence) == (SERVER_DRAINING, {1}, 3)


def _bulk_job(id: str = "old") -> CreateBulkJobRequest:
    runs = BulkDeleteWfRun(wf_spec_name="pay", wf_run_status=COMPLETED)
    runs.earliest_start.FromMilliseconds(0)
    runs.latest_start.FromMilliseconds(NOW_MS)
    return CreateBulkJobRequest(id=id, bulk_delete_wf_run=runs)


@pytest.mark.parametrize(
    ("rpc", "request_"),
    [
        ("CreateBulkJob", _bulk_job()),
        ("PutWebhook", admin.PutWebhookRequest(name="shop", url="https://shop.example/", position="oldest")),
        ("PutNotificationChannel", admin.PutNotificationChannelRequest(name="team", target="https://chat.example/")),
        ("PutSavedView", admin.PutSavedViewRequest(name="failed", page="#/runs")),
        ("AcknowledgeCause", admin.AcknowledgeCauseRequest(wf_spec="pay", status=EXCEPTION, cause="declined")),
    ],
)
def test_records_that_no_shard_reads_wait_for_none(scene: Scene, rpc: str, request_: Message) -> None:
    """Also when the call changes nothing."""
    for _ in range(2):
        scene.call(rpc, request_)
    assert scene.sequence > 0


def test_a_new_server_gets_its_number_while_a_shard_is_stopped(scene: Scene) -> None:
    members = MemberRegistry(scene.server.services.definitions, b"", lambda: 0)
    assert [members.add(ServerEntry(), has_stopped_shards=True) for _ in range(2)] == [2, 3]


@pytest.mark.parametrize(
    ("rpc", "request_"),
    [
        ("CreateRepair", admin.CreateRepairRequest(wf_spec="pay")),
        ("Backup", admin.BackupRequest(directory="/backups/today")),
        ("SplitShard", admin.SplitShardRequest(shard="0")),
        ("EraseWfRuns", admin.EraseWfRunsRequest(wf_runs=[WfRunId(id="a")])),
    ],
)
def test_what_needs_every_shard_is_refused_at_once(scene: Scene, rpc: str, request_: Message) -> None:
    with pytest.raises(RpcError, match="shard 1 has no majority") as error:
        scene.call(rpc, request_)
    assert (error.value.code, scene.sequence) == (Code.UNAVAILABLE, 0)


def test_a_repair_waits_for_a_stopped_shard_and_can_be_ended(scene: Scene) -> None:
    scene.stopped = []
    id = admin.Repair.FromString(scene.call("CreateRepair", admin.CreateRepairRequest(wf_spec="pay"))).id
    scene.stopped = [1]
    with pytest.raises(RpcError, match="Repairs wait, because shard 1"):
        RepairRunner(scene.services).step()
    scene.call("ChangeRepair", admin.ChangeRepairRequest(id=id, state="done"))
    assert (RepairRunner(scene.services).step(), scene.server.engine.flushed) == (None, [])


def test_a_bulk_job_continues_in_the_working_shards(scene: Scene) -> None:
    """07/B-9: the job says which part is missing, and ends when that shard is back."""

    def step() -> list[bool]:
        BulkJobRunner(scene.services).step()
        job = scene.server.call("GetBulkJob", GetBulkJobRequest(id=BulkJobId(id="old")), BulkJob)
        return [it.status == BULK_JOB_COMPLETED for it in (*job.subprocesses, job)]

    scene.call("CreateBulkJob", _bulk_job())
    assert (step(), scene.server.engine.flushed) == ([True, False, True, False], [0, 2])
    scene.stopped = []
    assert step() == [True] * 4


def test_bulk_jobs_run_one_after_the_other(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """The oldest one comes first. The pause is long only if no job can continue."""
    now = time.monotonic()
    monkeypatch.setattr(bulk_jobs, "time", SimpleNamespace(monotonic=lambda: now))
    runner, ids = BulkJobRunner(scene.services), ("older", "newer")
    for later_ms, id in enumerate(ids):
        scene.server.rpcs.serve(replace(scene.services, clock_ms=lambda ms=later_ms: NOW_MS + ms))
        scene.call("CreateBulkJob", _bulk_job(id))

    def step() -> tuple[float | None, list[str]]:
        pause = runner.step()
        jobs = {id: scene.server.call("GetBulkJob", GetBulkJobRequest(id=BulkJobId(id=id)), BulkJob) for id in ids}
        return pause, [id for id, job in jobs.items() if job.subprocesses[0].status == BULK_JOB_COMPLETED]

    assert step() == (bulk_jobs.PAUSE_SECONDS_MIN, ["older"])
    assert step() == (bulk_jobs.PAUSE_SECONDS_MIN, ["older", "newer"])
    assert runner.step() == bulk_jobs.PAUSE_SECONDS_AFTER_FAILURE
    scene.stopped = []
    assert [runner.step() for _ in range(3)] == [bulk_jobs.PAUSE_SECONDS_MIN] * 2 + [None]


def test_the_count_of_a_limit_does_not_wait_for_a_stopped_shard(scene: Scene) -> None:
    key = scene.services.definitions.key(Kind.LIMIT, TENANT, "bank")
    count = LimitCount(scene.services, key, 1, admin.Limit(name="bank", task="charge", running=1).SerializeToString())
    assert count.step() is CountState.BLOCKED


def test_a_shard_may_stop_during_a_deployment(scene: Scene) -> None:
    scene.stopped = []
    scene.steps = iter([scene.deliver(0), scene.deliver(2), lambda: scene.stopped.append(1)])
    scene.put()
    assert list(scene.steps) == []


def test_a_deployment_outlasts_an_election(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """A working shard that cannot be read is not taken to have the definition."""
    leaderless = {2}

    def flush(shard: int) -> None:
        if shard in leaderless:
            raise RpcError(Code.UNAVAILABLE, "no leader")

    monkeypatch.setattr(scene.server.engine, "flush", flush)
    scene.steps = iter([scene.deliver(0), scene.deliver(2), leaderless.clear])
    scene.put()
    assert list(scene.steps) == []


@pytest.mark.parametrize("stopped", [[], [1]])
def test_a_slow_shard_ends_the_wait_with_an_error(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, stopped: list[int]
) -> None:
    """02/G-6: shard 2 has its majority, but does not apply the change in time."""
    monkeypatch.setattr(definitions, "WRITE_TIMEOUT_MS", 0)
    scene.stopped = stopped
    scene.steps = iter([scene.deliver(0)])
    with pytest.raises(RpcError) as error:
        scene.put()
    assert error.value.code == Code.DEADLINE_EXCEEDED
