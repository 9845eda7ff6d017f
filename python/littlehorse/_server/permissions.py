"""Determines what a principal may do (08 section 3)."""

from __future__ import annotations

from google.protobuf.message import Message

from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._definitions.spec_extensions import CODE_RIGHT
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, StoredDefinition
from littlehorse._server.errors import Code, RpcError
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_TASK,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    RUN,
    WRITE_METADATA,
    Principal,
    ServerACL,
)

ANONYMOUS = "anonymous"
# Beginning of the id of a principal that stands for a group or role (08/P-12).
GROUP_PREFIX = "group:"


def is_admin(principal: Principal) -> bool:
    """Returns whether a principal has all rights (P-4). ACLs for certain names do not count (A-5)."""
    return any(map(_grants_everything, principal.global_acls.acls))


def _grants_everything(acl: ServerACL) -> bool:
    return ACL_ALL_RESOURCES in acl.resources and ALL_ACTIONS in acl.allowed_actions and not (acl.name or acl.prefix)


def is_admin_call(services: DataServices, call: Call) -> bool:
    """Returns whether the caller is an admin of the whole server."""
    return any(is_admin(Principal.FromString(stored.value)) for stored in principals_of(services, call))


def has_all_rights(services: DataServices, call: Call) -> bool:
    """Returns whether the caller has all rights in its tenant."""
    principals = [Principal.FromString(stored.value) for stored in principals_of(services, call)]
    lists = (principal.per_tenant_acls.get(call.tenant, principal.global_acls) for principal in principals)
    return any(map(is_admin, principals)) or any(_grants_everything(acl) for listed in lists for acl in listed.acls)


def may_deploy_code(services: DataServices, call: Call, workflow: str) -> bool:
    """Returns whether the caller has the right `code` for a workflow (A-12)."""

    def grants(acl: ServerACL) -> bool:
        name = CODE_RIGHT + workflow
        is_named = acl.name == name or (acl.prefix.startswith(CODE_RIGHT) and name.startswith(acl.prefix))
        return is_named and ACL_WORKFLOW in acl.resources and WRITE_METADATA in acl.allowed_actions

    for stored in principals_of(services, call):
        principal = Principal.FromString(stored.value)
        acls = principal.per_tenant_acls.get(call.tenant, principal.global_acls).acls
        has_right = is_admin(principal) or any(_grants_everything(acl) or grants(acl) for acl in acls)
        if has_right and ANONYMOUS not in (stored.name, call.principal):
            return True
    return False


def may_deploy_application(services: DataServices, call: Call, application: str) -> bool:
    """Returns whether an ACL of the caller names an application, and lets it define tasks and workflows (E-4220)."""
    return _has_application_acl(services, call, application, {ACL_TASK, ACL_WORKFLOW}, WRITE_METADATA)


def may_serve_application(services: DataServices, call: Call, application: str) -> bool:
    """Returns whether an ACL of the caller names an application, and lets it execute tasks (E-4220)."""
    return _has_application_acl(services, call, application, {ACL_TASK}, RUN)


def _has_application_acl(
    services: DataServices, call: Call, application: str, resources: set[int], action: int
) -> bool:
    def grants(acl: ServerACL) -> bool:
        has_resources = ACL_ALL_RESOURCES in acl.resources or resources <= set(acl.resources)
        has_action = not {action, ALL_ACTIONS}.isdisjoint(acl.allowed_actions)
        return acl.name == APPLICATION_PREFIX + application and has_resources and has_action

    principals = (Principal.FromString(stored.value) for stored in principals_of(services, call))
    lists = (principal.per_tenant_acls.get(call.tenant, principal.global_acls) for principal in principals)
    return any(grants(acl) for listed in lists for acl in listed.acls)


def sees_only_interfaces(call: Call) -> bool:
    """Returns whether a caller reads about all workflows only as the deployer of some application (E-4221)."""
    return bool(call.profile.principals) and not call.profile.may_read_runs and call.own_workflows is None


def principals_of(services: DataServices, call: Call) -> list[StoredDefinition]:
    """Returns the principals whose rights a caller has, as they are stored now; admins come first."""
    found = (services.definitions.get(Kind.PRINCIPAL, CLUSTER_SCOPE, name) for name in call.principals)
    return sorted(filter(None, found), key=lambda stored: not is_admin(Principal.FromString(stored.value)))


def granting_principal(services: DataServices, call: Call, rpc: str, request: Message) -> StoredDefinition:
    """Returns a principal by which the caller may send this request. Raises PERMISSION_DENIED."""
    refusal = RpcError(Code.PERMISSION_DENIED, f"Missing permissions: Principal '{call.principal}' no longer exists.")
    for stored in principals_of(services, call):
        try:
            services.engine.check_grant(stored.value, call.tenant, rpc, request.SerializeToString())
        except RpcError as error:
            if error.code != Code.PERMISSION_DENIED:
                raise
            refusal = error
        else:
            return stored
    raise refusal


def has_grant(services: DataServices, call: Call, rpc: str, request: Message) -> bool:
    """Returns whether the caller may send this request of another RPC."""
    try:
        granting_principal(services, call, rpc, request)
    except RpcError as error:
        if error.code != Code.PERMISSION_DENIED:
            raise
        return False
    return True
