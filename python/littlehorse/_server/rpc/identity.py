"""Implements PutTenant, GetTenant, SearchTenant (08 section 2), and stores the first objects of a cluster."""

from __future__ import annotations

import re

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.errors import invalid
from littlehorse._server.permissions import ANONYMOUS
from littlehorse._server.rpc import cluster_objects
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.principal import all_rights, expect_grant
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    Principal,
    PrincipalId,
    PutTenantRequest,
    SearchTenantRequest,
    Tenant,
    TenantId,
    TenantIdList,
)

DEFAULT_TENANT = "default"
TENANT_NAME = re.compile(r"[A-Za-z](?:[-A-Za-z0-9]*[A-Za-z0-9])?", re.ASCII)


def store_first_objects(services: Services) -> None:
    """Stores the tenant `default` and the principal `anonymous`, an admin, unless they exist (08/T-4, P-2)."""
    created_at = Timestamp()
    created_at.FromMilliseconds(services.clock_ms())
    tenant = Tenant(id=TenantId(id=DEFAULT_TENANT), created_at=created_at)
    principal = Principal(id=PrincipalId(id=ANONYMOUS), created_at=created_at, global_acls=all_rights())
    first_objects = [
        (services.definitions.key(Kind.TENANT, CLUSTER_SCOPE, DEFAULT_TENANT), tenant.SerializeToString()),
        (services.definitions.key(Kind.PRINCIPAL, CLUSTER_SCOPE, ANONYMOUS), principal.SerializeToString()),
    ]

    def evaluate() -> MetadataChange[None]:
        change = MetadataChange(None)
        for key, value in first_objects:
            if services.engine.meta_get(key) is None:
                change.put(key, value, seen=None)
        return change

    services.definitions.change(evaluate)


def put_tenant(services: Services, call: Call, request: PutTenantRequest) -> Tenant:
    """Stores a tenant, or replaces the settings of an existing one (T-5)."""

    def evaluate() -> MetadataChange[Tenant]:
        before = services.definitions.get(Kind.TENANT, CLUSTER_SCOPE, request.id)
        if before is None and not TENANT_NAME.fullmatch(request.id):
            raise invalid(
                f"{request.id!r} is not a valid name of a Tenant: use letters, digits and hyphens; begin with a letter "
                "and do not end with a hyphen."
            )
        tenant = Tenant(id=TenantId(id=request.id))
        if request.HasField("output_topic_config"):
            tenant.output_topic_config.CopyFrom(request.output_topic_config)
        change = MetadataChange(tenant)
        expect_grant(services, call, "PutTenant", request, change)
        cluster_objects.put(services, Kind.TENANT, tenant, before, change)
        return change

    return deploy(services, evaluate)


def get_tenant(services: Services, _call: Call, request: TenantId) -> Tenant:
    """Returns the tenant, or NOT_FOUND (08/T-6)."""
    return cluster_objects.get(services, Kind.TENANT, request.id, Tenant)


def search_tenant(services: Services, _call: Call, request: SearchTenantRequest) -> TenantIdList:
    """Returns the ids of all tenants, ascending (08/T-6)."""
    page, bookmark = by_name(request, services, Kind.TENANT, CLUSTER_SCOPE)
    return TenantIdList(results=[TenantId(id=stored.name) for stored in page], bookmark=bookmark)
