"""The page "Access": principals with their rights, tenants and quotas."""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.owners import ON_CALL_PREFIX
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import SIGNATURES_RIGHT
from littlehorse._web.dashboard.gaps import first_results
from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import DEFAULT_TENANT, ServerClient
from littlehorse.model import (
    ACLAction,
    ACLResource,
    Principal,
    Quota,
    SearchPrincipalRequest,
    SearchQuotaRequest,
    SearchTenantRequest,
    ServerACL,
    ServerACLs,
)

# Maximum number of objects per page. Each costs a call.
MOST = 500
_EVERYWHERE = ""
# In the order of the contract's numbers.
_ACTIONS = {"READ": "see", "RUN": "run", "WRITE_METADATA": "define", "ALL_ACTIONS": "do everything with"}
_RESOURCES = {
    "ACL_ALL_RESOURCES": "everything",
    "ACL_EXTERNAL_EVENT": "events from outside",
    "ACL_USER_TASK": "user tasks",
    "ACL_TASK_WORKER_GROUP": "worker groups",
    "ACL_WORKFLOW_EVENT": "events that workflows throw",
}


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
            {"tenant": tenant, "may": [_right(acl) for acl in acls.acls]} for tenant, acls in acls_by_tenant.items()
        ],
    }


def _right(acl: ServerACL) -> str:
    """Describes an ACL, e.g. `see and run workflows`."""
    names = [ACLResource.Name(resource) for resource in acl.resources]
    actions = [ACLAction.Name(action) for action in acl.allowed_actions]
    if (names, actions) == (["ACL_USER_TASK"], ["RUN"]) and acl.name.startswith("inbox/"):  # 08/A-11
        return f"work in the inbox of {acl.name.removeprefix('inbox/') or 'their own groups'}"
    if (names, actions) == (["ACL_WORKFLOW"], ["READ", "RUN"]) and acl.name.startswith(ON_CALL_PREFIX):
        return f"see, cancel and rescue the runs of the application {acl.name.removeprefix(ON_CALL_PREFIX)}"
    if (names, actions, acl.name) == (["ACL_WORKFLOW"], ["RUN"], SIGNATURES_RIGHT):
        return "force changes of signed values"
    of_names = f" named {acl.name}" if acl.name else f" whose names begin with {acl.prefix}" if acl.prefix else ""
    if "ACL_ALL_RESOURCES" in names and "ALL_ACTIONS" in actions and not of_names:
        return "everything"
    objects = [_RESOURCES.get(name, f"{name.removeprefix('ACL_').lower()}s") for name in names]
    return f"{_join_words([_ACTIONS[action] for action in actions])} {_join_words(objects)}{of_names}"


def _join_words(words: list[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), *words[-1:]]))
