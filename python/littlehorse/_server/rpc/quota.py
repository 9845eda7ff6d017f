"""Implements PutQuota, GetQuota, SearchQuota, DeleteQuota (07 section 10). The frontend enforces the quotas."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import invalid, not_found
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.principal import expect_grant
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteQuotaRequest,
    PrincipalId,
    PutQuotaRequest,
    Quota,
    QuotaId,
    QuotaIdList,
    SearchQuotaRequest,
    TenantId,
)


def put(services: Services, call: Call, request: PutQuotaRequest) -> Quota:
    """Stores a quota, or changes the rate of an existing one (Q-2)."""
    tenant, principal = request.tenant.id, request.principal.id if request.HasField("principal") else None
    if request.write_requests_per_second <= 0:
        raise invalid("The rate of a Quota must be greater than zero.")

    def evaluate() -> MetadataChange[Quota]:
        quota = Quota(
            id=QuotaId(tenant=request.tenant, principal=None if principal is None else request.principal),
            write_requests_per_second=request.write_requests_per_second,
        )
        change = MetadataChange(quota)
        expect_grant(services, call, "PutQuota", request, change)
        for kind, name in ((Kind.TENANT, tenant), (Kind.PRINCIPAL, principal)):
            if name is not None and services.definitions.get(kind, CLUSTER_SCOPE, name) is None:
                raise invalid(f"There is no {kind.name.title()} '{name}'.")
        before = services.definitions.get(Kind.QUOTA, CLUSTER_SCOPE, _name(quota.id))
        if before is None:
            quota.created_at.FromMilliseconds(services.clock_ms())
        else:
            quota.created_at.CopyFrom(Quota.FromString(before.value).created_at)
        key = services.definitions.key(Kind.QUOTA, CLUSTER_SCOPE, _name(quota.id))
        change.put(key, quota.SerializeToString(deterministic=True), before)
        return change

    return deploy(services, evaluate)


def get(services: Services, _call: Call, request: QuotaId) -> Quota:
    """Returns the quota, or NOT_FOUND (Q-3)."""
    return Quota.FromString(_existing(services, request).value)


def delete(services: Services, call: Call, request: DeleteQuotaRequest) -> Empty:
    """Deletes a quota (Q-3)."""
    if not request.id.tenant.id:
        raise invalid("The id of a Quota must name a Tenant.")

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        expect_grant(services, call, "DeleteQuota", request, change)
        change.delete(_existing(services, request.id))
        return change

    return deploy(services, evaluate)


def search(services: Services, _call: Call, request: SearchQuotaRequest) -> QuotaIdList:
    """Returns complete ids, by tenant and then by principal (Q-9)."""
    tenant, principal = request.tenant_id, request.principal.id if request.HasField("principal") else None
    if principal is not None and not tenant:
        raise invalid("To search quotas of a Principal, name its Tenant, too.")

    def matches(id: QuotaId) -> bool:
        return tenant in ("", id.tenant.id) and principal in (None, id.principal.id)

    page, bookmark = by_name(
        request, services, Kind.QUOTA, CLUSTER_SCOPE, accept=lambda stored: matches(_id(stored.name))
    )
    return QuotaIdList(results=[_id(found.name) for found in page], bookmark=bookmark)


def _name(id: QuotaId) -> str:
    """Returns the name under which a quota is stored. Names of tenants have no blank, which sorts before all else."""
    return f"{id.tenant.id} {id.principal.id}" if id.HasField("principal") else id.tenant.id


def _id(name: str) -> QuotaId:
    tenant, blank, principal = name.partition(" ")
    return QuotaId(tenant=TenantId(id=tenant), principal=PrincipalId(id=principal) if blank else None)


def _existing(services: Services, id: QuotaId) -> StoredDefinition:
    stored = services.definitions.get(Kind.QUOTA, CLUSTER_SCOPE, _name(id))
    return required(stored, not_found(f"Couldn't find specified Quota '{_name(id)}'."))
