"""Clients that send more write requests than their quota allows (07 section 10, 08/Q-8)."""

import re
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse.config import LHConfig
from littlehorse.model import (
    DeleteQuotaRequest,
    LHStatus,
    ListQuotaUsageMetricsRequest,
    MetricWindow,
    PrincipalId,
    PutQuotaRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    QuotaId,
    QuotaUsageMetrics,
    ReportTaskRun,
    RunWfRequest,
    TaskStatus,
    TenantId,
)
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess, eventually
from tests.wire.queries.test_metrics import MINUTE_MS, code_of

BURST = 4


def test_a_burst_finishes_by_waiting(fresh_server: ServerProcess) -> None:
    """07/Q-4, Q-7; 08/Q-7, Q-8; 04/TW-62: rejections name a delay, after which clients retry by themselves."""
    host, _, port = fresh_server.start().rpartition(":")
    address = {"LHC_API_HOST": host, "LHC_API_PORT": port}
    patient, impatient, owner = LHConfig(), LHConfig(), LHConfig()
    owner.load(address)
    patient.load({**address, "LHC_TENANT_ID": "acme"})
    impatient.load({**address, "LHC_TENANT_ID": "acme", "LHC_GRPC_RESOURCE_EXHAUSTED_RETRY": "false"})
    acme = TenantId(id="acme")
    owner.stub().PutTenant(PutTenantRequest(id="acme"))
    quota = owner.stub().PutQuota(PutQuotaRequest(tenant=acme, write_requests_per_second=1))

    def burst(config: LHConfig) -> "list[grpc.RpcError]":
        """Returns the errors of calls that are made at the same time."""
        stub = config.stub()

        def call(number: int) -> "grpc.RpcError | None":
            try:
                stub.PutTaskDef(PutTaskDefRequest(name=f"task-{number}"))
            except grpc.RpcError as error:
                return error
            return None

        with ThreadPoolExecutor(max_workers=BURST) as pool:
            return list(filter(None, pool.map(call, range(BURST))))

    # On an overloaded machine the calls may arrive one by one, which the quota allows.
    refused = eventually(lambda: burst(impatient), "some are refused")[0]
    assert refused.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert refused.details().startswith("Quota exceeded")
    assert "The tenant acme may make 1 change per second." in refused.details()
    (details,) = [value for key, value in refused.trailing_metadata() if key == "grpc-status-details-bin"]
    retry = RetryInfo()
    assert Status.FromString(details).details[0].Unpack(retry)
    assert retry.retry_delay.ToMilliseconds() > 0

    impatient.stub().Whoami(Empty())
    assert burst(patient) == []
    owner.stub().DeleteQuota(DeleteQuotaRequest(id=quota.id))
    assert burst(impatient) == []


class Acme:
    """A tenant with a small quota for the whole tenant and a large one for its principal `anonymous`."""

    def __init__(self, server: ServerProcess) -> None:
        host, _, port = server.address.rpartition(":")
        self.owner, config = LHConfig(), LHConfig()
        self.owner.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_TENANT_ID": "acme"})
        self.stub = config.stub()
        acme, anonymous = TenantId(id="acme"), PrincipalId(id="anonymous")
        self.of_all, self.of_one = QuotaId(tenant=acme), QuotaId(tenant=acme, principal=anonymous)
        owner = self.owner.stub()
        owner.PutTenant(PutTenantRequest(id="acme"))
        owner.PutQuota(PutQuotaRequest(tenant=acme, write_requests_per_second=1))
        owner.PutQuota(PutQuotaRequest(tenant=acme, principal=anonymous, write_requests_per_second=1_000_000))

    def windows(self, quota: QuotaId) -> "list[MetricWindow]":
        """Calls ListQuotaUsageMetrics."""
        return list(self.stub.ListQuotaUsageMetrics(ListQuotaUsageMetricsRequest(quota_id=quota)).windows)

    def used(self, quota: QuotaId) -> QuotaUsageMetrics:
        """Returns the sum of all windows."""
        parts = [window.quota_usage for window in self.windows(quota)]
        return QuotaUsageMetrics(
            requests_observed=sum(part.requests_observed for part in parts),
            requests_throttled=sum(part.requests_throttled for part in parts),
            total_throttle_time_ms=sum(part.total_throttle_time_ms for part in parts),
        )


def delays(address: str, calls: int) -> "list[int]":
    """Returns the delay that the server requests for each of `calls` calls, by a client that does not retry."""
    delays_ms = []
    with grpc.insecure_channel(address) as channel:
        put = channel.unary_unary(
            "/littlehorse.LittleHorse/PutTaskDef", request_serializer=PutTaskDefRequest.SerializeToString
        )
        for _ in range(calls):
            # The quota is checked before the request, so an invalid request counts as well.
            with pytest.raises(grpc.RpcError) as refused:
                put(PutTaskDefRequest(name=""), metadata=[("tenantid", "acme")])
            is_quota = refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            delays_ms.append(int(re.findall(r"(\d+)ms", refused.value.details())[0]) if is_quota else 0)
    return delays_ms


@pytest.mark.once
def test_quota_usage_is_stored_by_minute(fresh_server: ServerProcess) -> None:
    """07/M-15, Q-5, Q-11; 08/Q-5, Q-9, T-10: requests and rejections by quota and minute, also after a crash."""
    fresh_server.start()
    acme = Acme(fresh_server)
    requested = delays(fresh_server.address, 20)
    expected = QuotaUsageMetrics(
        requests_observed=20,
        requests_throttled=sum(delay > 0 for delay in requested),
        total_throttle_time_ms=sum(requested),
    )
    eventually(lambda: acme.used(acme.of_all) == expected, f"all calls are told: {expected}")
    assert acme.used(acme.of_one) == QuotaUsageMetrics(requests_observed=20)
    fresh_server.kill()
    fresh_server.start()
    acme.stub.Whoami(Empty(), timeout=DEADLINE_SECONDS, wait_for_ready=True)
    assert acme.used(acme.of_all) == expected
    windows = acme.windows(acme.of_all)
    for window in windows:
        assert (window.id.quota_id, window.id.window_start.ToMilliseconds() % MINUTE_MS) == (acme.of_all, 0)
        assert acme.stub.GetMetricWindow(window.id) == window
    assert acme.windows(QuotaId(tenant=TenantId(id="acme"), principal=PrincipalId(id="nobody"))) == []
    default_tenant = acme.owner.stub()
    for request in (ListQuotaUsageMetricsRequest(), ListQuotaUsageMetricsRequest(quota_id=acme.of_all)):
        assert code_of(default_tenant.ListQuotaUsageMetrics, request) is grpc.StatusCode.INVALID_ARGUMENT
    assert code_of(default_tenant.GetMetricWindow, windows[0].id) is grpc.StatusCode.INVALID_ARGUMENT


@pytest.mark.once
def test_finished_work_is_reported_above_the_quota(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """08/Q-4: a refused report would let the task time out and run again. New work waits instead."""
    fresh_server.start()
    acme = Acme(fresh_server)
    acme.owner.stub().DeleteQuota(DeleteQuotaRequest(id=acme.of_all))
    settings = {"LHC_TENANT_ID": "acme", "LHC_GRPC_RESOURCE_EXHAUSTED_RETRY": "false"}
    with Client(fresh_server.address, loop_thread, "reports", settings) as client:

        async def pack() -> None:
            """Is never called: the test reports by hand."""

        task_def = client.register("pack", pack)
        wf_spec = client.deploy("order", lambda thread: thread.execute(task_def) and None)
        runs = [client.start(wf_spec) for _ in range(2 * BURST)]
        tasks = [client.take(task_def) for _ in runs]
        acme.owner.stub().PutQuota(PutQuotaRequest(tenant=TenantId(id="acme"), write_requests_per_second=1))
        for task in tasks:
            report = ReportTaskRun(
                task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=TaskStatus.TASK_SUCCESS
            )
            client.stub.ReportTask(report)
        for run in runs:
            assert client.wait(run).status == LHStatus.COMPLETED
        assert code_of(client.stub.RunWf, RunWfRequest(wf_spec_name=wf_spec)) is grpc.StatusCode.RESOURCE_EXHAUSTED
        eventually(lambda: acme.used(acme.of_all).requests_observed > len(tasks), "reports count")
