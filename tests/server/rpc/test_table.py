"""Tests the table of cold RPCs and the call interface for the engine."""

from __future__ import annotations

import threading
from dataclasses import replace
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse
from littlehorse._server.errors import Code, RpcError, StartError, invalid, not_found
from littlehorse._server.rpc.table import ADMIN_TABLE, TABLE, ColdRpcs, RpcEntry
from littlehorse.model import service_pb2
from tests.server.fakes import TENANT, FakeServer

METHODS = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"].methods_by_name


@pytest.mark.parametrize("rpc", sorted(TABLE))
def test_request_types_are_those_of_the_contract(rpc: str) -> None:
    """Each entry parses the request type of the contract."""
    assert TABLE[rpc].request.DESCRIPTOR.full_name == METHODS[rpc].input_type.full_name


def test_every_cold_rpc_has_a_handler(server: FakeServer) -> None:
    """A cold RPC of the route table without a handler is detected at the start."""
    server.engine.cold.add("AwaitWorkflowEvent")
    with pytest.raises(LookupError, match="AwaitWorkflowEvent"):
        ColdRpcs().serve(server.services)


def test_malformed_requests_are_rejected(server: FakeServer) -> None:
    """08/E-4: malformed requests are INVALID_ARGUMENT, not INTERNAL."""
    with pytest.raises(RpcError) as error:
        server.rpcs("PutTaskDef", b"\xff\xff\xff", TENANT, "anonymous")
    assert error.value.code == Code.INVALID_ARGUMENT


def test_calls_during_the_start_can_be_retried() -> None:
    """08/P-3: UNAVAILABLE, Server Initializing."""
    with pytest.raises(RpcError) as error:
        ColdRpcs()("GetTaskDef", b"", TENANT, "anonymous")
    assert error.value.code == Code.UNAVAILABLE
    assert "Initializing" in error.value.message


def test_the_status_of_the_cluster_waits_for_the_end_of_the_start(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The engine accepts calls a moment before the server has its membership."""
    cluster: Any = object()
    entry = RpcEntry(
        ClusterStatusRequest, lambda services, *_: ClusterStatusResponse(server=int(bool(services.cluster)))
    )
    monkeypatch.setitem(ADMIN_TABLE, "ClusterStatus", entry)
    monkeypatch.setattr("littlehorse._server.rpc.table.CLUSTER_START_SECONDS", 60)
    threading.Timer(0.05, server.rpcs.serve, [replace(server.services, cluster=cluster)]).start()
    assert ClusterStatusResponse.FromString(server.rpcs("ClusterStatus", b"", TENANT, "anonymous")).server == 1


def test_a_slow_write_ends_with_deadline_exceeded(server: FakeServer) -> None:
    """02/G-6."""

    def interfere() -> None:
        raise TimeoutError

    server.engine.interfere = interfere
    with pytest.raises(RpcError) as error:
        server.rpcs("PutTaskDef", TABLE["PutTaskDef"].request(name="a").SerializeToString(), TENANT, "anonymous")  # type: ignore[call-arg]
    assert error.value.code == Code.DEADLINE_EXCEEDED


def test_bugs_are_not_converted(server: FakeServer) -> None:
    """Any exception but RpcError reaches the frontend unchanged, which logs it and returns INTERNAL (08 section 13)."""
    server.engine.meta[server.services.definitions.key(1, TENANT, "a")] = (1, b"\xff")  # type: ignore[arg-type]
    with pytest.raises(Exception) as failed:
        server.rpcs("GetTaskDef", TABLE["GetTaskDef"].request(name="a").SerializeToString(), TENANT, "anonymous")  # type: ignore[call-arg]
    assert not isinstance(failed.value, RpcError)


def test_errors_carry_code_and_message() -> None:
    """The frontend reads both attributes; the constructor takes plain numbers, as the extension passes them."""
    assert (invalid("no").code, invalid("no").message) == (3, "no")
    assert not_found("gone").code == 5
    error = RpcError(8, "full")
    assert (error.code, error.message, str(error)) == (8, "full", "RESOURCE_EXHAUSTED: full")
    assert not issubclass(StartError, RpcError)
