"""A quota applies to the whole cluster: servers share it, each according to the demand of its callers."""

from __future__ import annotations

import threading
import time
from functools import partial
from pathlib import Path

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse.model import DeleteWfRunRequest, PutQuotaRequest, PutTenantRequest, TenantId, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.server.cluster.live.servers import ALONE, Cluster, cluster
from tests.support.driver import DEADLINE_SECONDS, eventually

RATE = 20
# Interval between calls, whatever retry delay the server returns: shorter than the whole quota would permit.
CALL_INTERVAL_SECONDS = 0.015
# The limit holds on average; for some seconds the rate may exceed it by this factor.
SLACK = 1.3


class Caller:
    """Sends changes to one server continuously, and records when each was admitted."""

    def __init__(self, address: str) -> None:
        self.admitted: list[float] = []
        self._address = address
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Caller:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Returns when no more calls are sent."""
        self._ended.set()
        self._thread.join()

    def _run(self) -> None:
        with grpc.insecure_channel(self._address, options=ALONE) as channel:
            stub = LittleHorseStub(channel)
            while not self._ended.wait(CALL_INTERVAL_SECONDS):
                try:
                    # The run does not exist, so there is nothing to delete, but the call counts as a change.
                    request = DeleteWfRunRequest(id=WfRunId(id="nothing"))
                    stub.DeleteWfRun(request, metadata=[("tenantid", "acme")], timeout=DEADLINE_SECONDS)
                except grpc.RpcError as error:
                    if error.code() is not grpc.StatusCode.RESOURCE_EXHAUSTED:
                        raise
                else:
                    self.admitted.append(time.monotonic())


def limit(servers: Cluster) -> None:
    """Sets the quota of a tenant; returns when all servers know the tenant."""
    with grpc.insecure_channel(servers.servers[0].address, options=ALONE) as channel:
        stub = LittleHorseStub(channel)
        stub.PutTenant(PutTenantRequest(id="acme"))
        stub.PutQuota(PutQuotaRequest(tenant=TenantId(id="acme"), write_requests_per_second=RATE))
    for server in servers.servers:
        eventually(partial(knows_tenant, server.address), f"{server.address} knows the tenant")


def knows_tenant(address: str) -> bool:
    """Returns whether a server accepts callers of the tenant."""
    with grpc.insecure_channel(address, options=ALONE) as channel:
        try:
            LittleHorseStub(channel).Whoami(Empty(), metadata=[("tenantid", "acme")], timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
                raise
            return False
    return True


@pytest.mark.timeout(180)
def test_servers_share_a_quota(tmp_path: Path) -> None:
    """07/Q-8, Q-10; 08/Q-10: two servers admit as much as one would. Without demand at one, the other gets most."""
    with cluster(tmp_path, size=2) as servers:
        servers.start_first()
        servers.join(servers.servers[1])
        limit(servers)
        with Caller(servers.servers[0].address) as one, Caller(servers.servers[1].address) as other:

            def admitted() -> list[float]:
                return sorted(one.admitted + other.admitted)

            eventually(lambda: len(admitted()) > 8 * RATE, "both let callers through")
            # The beginning does not count: the servers do not know the demand of their callers yet.
            begin, end = admitted()[2 * RATE], admitted()[8 * RATE]
            assert end - begin > 6 / SLACK, f"{len(one.admitted)} and {len(other.admitted)} admitted"
            assert min(len(one.admitted), len(other.admitted)) > RATE
            other.stop()

            def has_nearly_all() -> bool:
                """Returns whether more than three quarters of the quota were used within the last two seconds."""
                return sum(moment > time.monotonic() - 2 for moment in list(one.admitted)) > 2 * 0.75 * RATE

            eventually(has_nearly_all, "one server gives away nearly the whole quota")
