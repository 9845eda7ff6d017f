"""Deployments in a cluster whose shards receive them late or never."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import cast

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse.model import (
    DeleteTaskDefRequest,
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
)
from littlehorse.server import definitions
from littlehorse.server.cluster.local_member import Membership
from littlehorse.server.cluster.membership.member_registry import MemberRegistry, ServerDescription
from littlehorse.server.cluster.placement.placement_registry import PlacementRegistry
from littlehorse.server.definitions import Kind
from littlehorse.server.errors import Code, RpcError
from littlehorse.server.internal.cluster_pb2 import SERVER_DRAINING
from littlehorse.server.internal.record_pb2 import AppliedRecord
from littlehorse.server.rpc.identity import store_first_objects
from littlehorse.server.rpc.principal import all_rights
from littlehorse.server.storage.stored_state import KEY
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import TENANT, FakeServer, FakeStore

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
        services = replace(
            server.services,
            cluster=cast(Membership, SimpleNamespace(has_peers=True)),
            metadata_store=self._metadata,
            stopped_shards=lambda **_: self.stopped,
        )
        server.rpcs.serve(services)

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

    def put(self) -> TaskDef:
        return self.server.call("PutTaskDef", PutTaskDefRequest(name="charge"), TaskDef)

    def delete(self) -> Empty:
        return self.server.call("DeleteTaskDef", DeleteTaskDefRequest(id=TaskDefId(name="charge")), Empty)

    @property
    def is_stored(self) -> bool:
        return self.server.services.definitions.get(Kind.TASK_DEF, TENANT, "charge") is not None


@pytest.fixture
def scene(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> Scene:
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


@pytest.mark.parametrize(
    ("rpc", "request_", "response"),
    [
        ("PutTenant", PutTenantRequest(id="shop"), Tenant),
        ("PutPrincipal", PutPrincipalRequest(id="clerk", global_acls=all_rights()), Principal),
        ("PutQuota", PutQuotaRequest(tenant=TenantId(id=TENANT), write_requests_per_second=5), Quota),
    ],
)
def test_tenants_and_their_rights_wait_for_the_working_shards_only(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, rpc: str, request_: Message, response: type[Message]
) -> None:
    with monkeypatch.context() as before:
        before.setattr(scene.server.engine, "meta_write", scene.write_at_once)
        store_first_objects(scene.server.services)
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
