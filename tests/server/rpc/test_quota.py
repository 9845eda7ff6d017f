"""Tests storing, finding and deleting quotas (07 section 10)."""

from __future__ import annotations

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse.model import (
    DeleteQuotaRequest,
    PrincipalId,
    PutPrincipalRequest,
    PutQuotaRequest,
    PutTenantRequest,
    Quota,
    QuotaId,
    QuotaIdList,
    SearchQuotaRequest,
    TenantId,
)
from tests.server.fakes import FakeServer

ANN = PrincipalId(id="ann")


@pytest.fixture
def started(server: FakeServer) -> FakeServer:
    """A server with two tenants and a principal."""
    store_first_objects(server.services)
    for rpc, request in [
        ("PutTenant", PutTenantRequest(id="acme")),
        ("PutTenant", PutTenantRequest(id="acme-2")),
        ("PutPrincipal", PutPrincipalRequest(id="ann")),
    ]:
        server.rpcs(rpc, request.SerializeToString(), "default", "anonymous")
    return server


def quota(tenant: str, rate: int = 5, principal: PrincipalId | None = None) -> PutQuotaRequest:
    """Returns a request for a quota."""
    return PutQuotaRequest(tenant=TenantId(id=tenant), principal=principal, write_requests_per_second=rate)


def error_of(server: FakeServer, rpc: str, request: Message) -> Code:
    """Returns the status code of a failing call."""
    with pytest.raises(RpcError) as error:
        server.rpcs(rpc, request.SerializeToString(), "default", "anonymous")
    return Code(error.value.code)


def test_put_get_and_delete(started: FakeServer) -> None:
    """07/Q-2, Q-3: another rate keeps `created_at`; a missing quota is NOT_FOUND."""
    first = started.call("PutQuota", quota("acme", principal=ANN), Quota)
    started.now_ms += 5
    second = started.call("PutQuota", quota("acme", 7, ANN), Quota)
    assert (second.created_at, second.write_requests_per_second) == (first.created_at, 7)
    assert started.call("GetQuota", second.id, Quota) == second
    assert error_of(started, "GetQuota", QuotaId(tenant=TenantId(id="acme"))) == Code.NOT_FOUND
    started.call("DeleteQuota", DeleteQuotaRequest(id=second.id), Empty)
    assert error_of(started, "DeleteQuota", DeleteQuotaRequest(id=second.id)) == Code.NOT_FOUND


def test_invalid_quotas(started: FakeServer) -> None:
    """07/Q-2, Q-3."""
    unknown = PrincipalId(id="bob")
    for request in (quota("acme", 0), quota("nowhere"), quota("acme", principal=unknown), PutQuotaRequest()):
        assert error_of(started, "PutQuota", request) == Code.INVALID_ARGUMENT
    assert error_of(started, "DeleteQuota", DeleteQuotaRequest()) == Code.INVALID_ARGUMENT


def test_searching(started: FakeServer) -> None:
    """07/Q-9: by tenant, then by principal, with complete ids."""
    for tenant, principal in [("acme-2", None), ("acme", ANN), ("acme", None)]:
        started.call("PutQuota", quota(tenant, principal=principal), Quota)

    def found(request: SearchQuotaRequest) -> list[tuple[str, str]]:
        listed = started.call("SearchQuota", request, QuotaIdList).results
        return [(id.tenant.id, id.principal.id) for id in listed]

    assert found(SearchQuotaRequest()) == [("acme", ""), ("acme", "ann"), ("acme-2", "")]
    assert found(SearchQuotaRequest(tenant_id="acme")) == [("acme", ""), ("acme", "ann")]
    assert found(SearchQuotaRequest(tenant_id="acme", principal=ANN)) == [("acme", "ann")]
    assert error_of(started, "SearchQuota", SearchQuotaRequest(principal=ANN)) == Code.INVALID_ARGUMENT
