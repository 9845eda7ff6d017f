"""A cluster with a member from before the previous release accepts no definitions and no operations."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry
from littlehorse._server.rpc.definitions.store_definition import MACHINE_VERSION_MIN
from littlehorse._server.rpc.table import GATED_RPCS
from littlehorse.model import PutTaskDefRequest, SearchTaskDefRequest, TaskDef, TaskDefIdList
from tests.server.fakes import TENANT, FakeServer

TOO_OLD = MACHINE_VERSION_MIN - 1


def add_members(server: FakeServer, entries: dict[int, ServerEntry]) -> None:
    cluster: Any = SimpleNamespace(members=SimpleNamespace(all=lambda: entries))
    server.rpcs.serve(replace(server.services, cluster=cluster))


def test_writes_wait_for_an_old_member_and_reads_do_not(server: FakeServer) -> None:
    """10/E-7160"""
    add_members(server, {3: ServerEntry(machine_version=TOO_OLD)})
    assert {"PutWfSpec", "PutWfSpecWithCode", "CreateRepair", "SplitShard"} < GATED_RPCS
    for rpc in GATED_RPCS:
        with pytest.raises(RpcError, match="server 3 runs an earlier release") as refused:
            server.rpcs(rpc, b"", TENANT, "anonymous")
        assert refused.value.code == Code.FAILED_PRECONDITION
    assert not server.call("SearchTaskDef", SearchTaskDefRequest(), TaskDefIdList).results


def test_the_previous_release_and_removed_members_prevent_nothing(server: FakeServer) -> None:
    """10/E-7160"""
    removed = ServerEntry(machine_version=TOO_OLD, state=SERVER_REMOVED)
    add_members(server, {1: ServerEntry(machine_version=MACHINE_VERSION_MIN), 2: removed})
    assert server.call("PutTaskDef", PutTaskDefRequest(name="charge"), TaskDef).id.name == "charge"
