"""The page "Access": principals with their rights, tenants and quotas."""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.rights import in_words
from littlehorse._web.dashboard.gaps import first_results
from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import DEFAULT_TENANT, ServerClient
from littlehorse.model import (
    Principal,
    Quota,
    SearchPrincipalRequest,
    SearchQuotaRequest,
    SearchTenantRequest,
    ServerACLs,
)

# Maximum number of objects per page. Each costs a call.
MOST = 500
_EVERYWHERE = ""


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns the principals with their rights, tenants, quotas, and the principal that the dashboard uses."""
    principals = first_results(client, RPC.SearchPrincipal, SearchPrincipalRequest(), MOST, "principals")
    tenants = first_results(client, RPC.SearchTenant, SearchTenantRequest(), MOST, "tenants")
    quotas = if_permitted(lambda: first_results(client, RPC.SearchQuota, SearchQuotaRequest(), MOST, "quotas"), None)
    return {
        "me": client.call(RPC.Whoami, Empty()).id.id,
        "principals": [_principal(found) for found in client.find_each(RPC.GetPrincipal, principals)],
        "tenants": [
            {"name": found.id.id, "created": to_milliseconds(found.created_at)}
            for found in client.find_each(RPC.GetTenant, tenants)
        ],
        "quotas": [_quota(found) for found in client.find_each(RPC.GetQuota, quotas or ())],
    }


def view_tenants(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns the present tenant, and all tenants if the user may list them; otherwise those with rights of the
    user."""
    found = if_permitted(lambda: list(client.results(RPC.SearchTenant, SearchTenantRequest(), MOST)), otherwise=None)
    tenants = {id.id for id in found or ()} or _tenants_of(client.call(RPC.Whoami, Empty()))
    return {"tenant": client.tenant, "tenants": sorted(tenants)}


def home_tenant(principal: Principal) -> str:
    """Returns the tenant of pages whose address names none: the default tenant, unless the user has no rights there."""
    tenants = _tenants_of(principal)
    return DEFAULT_TENANT if DEFAULT_TENANT in tenants or not tenants else min(tenants)


def _tenants_of(principal: Principal) -> set[str]:
    """Returns the tenants in which a user has rights. Global rights apply to all others, such as the default one."""
    tenants = {tenant for tenant, acls in principal.per_tenant_acls.items() if acls.acls}
    if principal.global_acls.acls and DEFAULT_TENANT not in principal.per_tenant_acls:
        tenants.add(DEFAULT_TENANT)
    return tenants


def _quota(quota: Quota) -> dict[str, Any]:
    """Returns how many changes per second a tenant, or one principal in it, may make."""
    return {
        "tenant": quota.id.tenant.id,
        "principal": quota.id.principal.id,
        "perSecond": quota.write_requests_per_second,
    }


def _principal(principal: Principal) -> dict[str, Any]:
    """Returns a principal with its `rights` by tenant. Those of a tenant replace the global ones (08/A-1)."""
    acls_by_tenant: dict[str, ServerACLs] = {_EVERYWHERE: principal.global_acls, **principal.per_tenant_acls}
    return {
        "name": principal.id.id,
        "created": to_milliseconds(principal.created_at),
        "rights": [
            {"tenant": tenant, "may": [in_words(acl) for acl in acls.acls]} for tenant, acls in acls_by_tenant.items()
        ],
    }
