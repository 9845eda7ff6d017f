"""Readers of a tenant's change feed can switch between servers, also after one has failed."""

from __future__ import annotations

import secrets
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse.model import OutputTopicConfig, PutTenantRequest, RunWfRequest
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.utils import to_variable_value
from tests.faults.data_dirs import files_with
from tests.faults.soak import specs
from tests.server.cluster.live.servers import ALONE, JOIN_SECONDS, Cluster, cluster
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

RUNS = 20


def start(server: ServerProcess, name: str) -> set[str]:
    """Starts some runs that complete at once, and waits until each is acknowledged; returns their ids."""
    runs = {f"{name}-{number}" for number in range(RUNS)}
    with grpc.insecure_channel(server.address, options=ALONE) as channel:
        stub = LittleHorseStub(channel)
        for run in sorted(runs):

            def start_run(run: str = run) -> bool:
                try:
                    stub.RunWf(RunWfRequest(wf_spec_name="nothing", id=run), timeout=DEADLINE_SECONDS)
                except grpc.RpcError as error:
                    return error.code() is grpc.StatusCode.ALREADY_EXISTS
                return True

            eventually(start_run, f"{run} is started")
    return runs


def read(servers: Cluster, server: ServerProcess, position: str) -> tuple[list[dict[str, Any]], str]:
    """Reads all changes after a position that this server has, in small pages."""
    changes: list[dict[str, Any]] = []
    while True:
        page = servers.call_admin(server, "ReadChanges", position=position, limit=7)
        changes += page["changes"]
        position = page["position"]
        if not page["has_more"]:
            return changes, position


def completed_runs(changes: list[dict[str, Any]]) -> set[str]:
    """Returns the runs whose completion is among the changes."""
    records = [change["execution"].get("wfRun", {}) for change in changes if "execution" in change]
    return {record["id"]["id"] for record in records if record.get("status") == "COMPLETED"}


@pytest.mark.timeout(240)
def test_a_reader_continues_at_another_server(tmp_path: Path) -> None:
    """07/T-6, T-7: all servers give a change the same position, and no acknowledged change is missing."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.leader()
        first, second, third = (servers.servers[(leader + at) % 3] for at in range(3))
        with grpc.insecure_channel(first.address, options=ALONE) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
            stub.PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
        before = start(first, "before")
        eventually(
            lambda: completed_runs(read(servers, first, "oldest")[0]) == before, "the leader tells the first runs"
        )
        changes, position = read(servers, first, "oldest")
        first.kill()
        after = start(second, "after")
        eventually(
            lambda: completed_runs(read(servers, third, position)[0]) == after, "the others follow at another server"
        )
        all_changes = changes + read(servers, third, position)[0]
        eventually(lambda: read(servers, second, "oldest")[0] == all_changes, "both tell the same")


@pytest.mark.timeout(240)
@pytest.mark.slow
def test_any_server_erases_a_run(tmp_path: Path) -> None:
    """07/T-10: the run and its changes disappear from all servers, and each has the notice for readers."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        follower = servers.servers[(servers.leader() + 1) % 3]
        with grpc.insecure_channel(follower.address, options=ALONE) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
            stub.PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
            stub.PutWfSpec(specs.wf_spec("greet", lambda thread: thread.declare_str("customer") and None))
            erased, customer = "erased", secrets.token_hex(16)
            stub.RunWf(
                RunWfRequest(wf_spec_name="greet", id=erased, variables={"customer": to_variable_value(customer)})
            )
        others = start(follower, "person")
        runs = {erased, *others}
        eventually(lambda: completed_runs(read(servers, follower, "oldest")[0]) == runs, "all changes are recorded")
        assert files_with(customer.encode(), tmp_path)
        servers.call_admin(follower, "EraseWfRuns", wf_runs=[{"id": erased}])
        for server in servers.servers:

            def is_erased(server: ServerProcess = server) -> bool:
                changes = read(servers, server, "oldest")[0]
                notices = [change["erased"]["id"] for change in changes if "erased" in change]
                return (completed_runs(changes), notices) == (others, [erased])

            eventually(is_erased, "the server has only the notice")
        eventually(lambda: not files_with(customer.encode(), tmp_path), "the value has left all files", JOIN_SECONDS)
