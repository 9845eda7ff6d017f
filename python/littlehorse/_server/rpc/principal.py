"""Implements PutPrincipal, GetPrincipal, SearchPrincipal, DeletePrincipal (08 section 3).

The frontend has checked the caller's permissions against its snapshot of identities. Here they are checked again as
part of the write, so that a caller cannot grant rights that it has just lost, and the last admin cannot be deleted.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange, StoredDefinition
from littlehorse._server.errors import Code, RpcError, invalid, missing_permission, not_found
from littlehorse._server.permissions import ANONYMOUS, GROUP_PREFIX, granting_principal, is_admin, principals_of
from littlehorse._server.rpc import cluster_objects
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.search.paging import by_name
from littlehorse._server.search.run_index import requested_times
from littlehorse._server.services import Services
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_PRINCIPAL,
    ACL_QUOTA,
    ACL_TENANT,
    ALL_ACTIONS,
    DeletePrincipalRequest,
    Principal,
    PrincipalId,
    PrincipalIdList,
    PutPrincipalRequest,
    SearchPrincipalRequest,
    ServerACL,
    ServerACLs,
)

# Objects outside tenants, over which no rights can be granted within a tenant (P-5).
OF_NO_TENANT = (ACL_TENANT, ACL_PRINCIPAL, ACL_QUOTA)


def put(services: Services, call: Call, request: PutPrincipalRequest) -> Principal:
    """Stores a principal with exactly these ACLs (P-5)."""
    # A group's name may have slashes: the identity provider chooses it, as a path or with a domain and a backslash.
    if not request.id.startswith(GROUP_PREFIX) and (not request.id or "/" in request.id or "\\" in request.id):
        raise invalid(f"{request.id!r} is not a valid id of a Principal: it must not be empty or contain a slash.")

    def evaluate() -> MetadataChange[Principal]:
        before = services.definitions.get(Kind.PRINCIPAL, CLUSTER_SCOPE, request.id)
        if before is not None and not request.overwrite:
            raise RpcError(Code.ALREADY_EXISTS, f"Principal '{request.id}' already exists; `overwrite` replaces it.")
        principal = Principal(
            id=PrincipalId(id=request.id), per_tenant_acls=request.per_tenant_acls, global_acls=request.global_acls
        )
        change = MetadataChange(principal)
        was_admin = before is not None and is_admin(Principal.FromString(before.value))
        if was_admin and not is_admin(principal) and not _expect_another_admin(services, call, request.id, change):
            text = f"Principal '{request.id}' is the last Admin: create another one first."
            raise RpcError(Code.FAILED_PRECONDITION, text)
        caller = expect_grant(services, call, "PutPrincipal", request, change)
        if not is_admin(caller):
            if principal.global_acls.acls:
                raise invalid("Only an admin can grant global ACLs.")
            if was_admin:
                raise RpcError(Code.PERMISSION_DENIED, "Only an admin can change an admin.")
        _check_tenants(services, request)
        cluster_objects.put(services, Kind.PRINCIPAL, principal, before, change)
        return change

    return deploy(services, evaluate)


def delete(services: Services, call: Call, request: DeletePrincipalRequest) -> Empty:
    """Deletes a principal; callers with its id then have only the rights of their groups (P-6)."""
    name = request.id.id
    if name == ANONYMOUS:
        raise invalid(f"Principal '{ANONYMOUS}' cannot be deleted; take away its rights instead.")

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        if list(call.principals) == [name]:
            raise RpcError(Code.PERMISSION_DENIED, "A Principal cannot delete itself.")
        caller = expect_grant(services, call, "DeletePrincipal", request, change)
        before = services.definitions.get(Kind.PRINCIPAL, CLUSTER_SCOPE, name)
        if before is None:
            raise not_found(f"Couldn't find provided PrincipalModel '{name}'.")
        if is_admin(Principal.FromString(before.value)):
            if not _expect_another_admin(services, call, name, change):
                raise invalid(f"Principal '{name}' is the last Admin: create another one first.")
            if not is_admin(caller):
                raise RpcError(Code.PERMISSION_DENIED, "Only an admin can delete an admin.")
        change.delete(before)
        return change

    return deploy(services, evaluate)


def get(services: Services, _call: Call, request: PrincipalId) -> Principal:
    """Returns the principal, or NOT_FOUND (P-7)."""
    return cluster_objects.get(services, Kind.PRINCIPAL, request.id, Principal)


def search(services: Services, _call: Call, request: SearchPrincipalRequest) -> PrincipalIdList:
    """Returns the ids of the matching principals, ascending (P-9)."""
    times = requested_times(request)
    criterion = request.WhichOneof("principal_criteria")

    def matches(stored: StoredDefinition) -> bool:
        principal = Principal.FromString(stored.value)
        if not times.earliest_ms <= principal.created_at.ToMilliseconds() <= times.latest_ms:
            return False
        if criterion == "is_admin":
            return is_admin(principal) == request.is_admin
        return criterion is None or request.tenant_id in principal.per_tenant_acls

    page, bookmark = by_name(request, services, Kind.PRINCIPAL, CLUSTER_SCOPE, accept=matches)
    return PrincipalIdList(results=[PrincipalId(id=stored.name) for stored in page], bookmark=bookmark)


def expect_grant(services: Services, call: Call, rpc: str, request: Message, change: MetadataChange[Any]) -> Principal:
    """Requires a permission of the caller, also at the time of the write. Returns the caller. Raises
    PERMISSION_DENIED."""
    stored = granting_principal(services, call, rpc, request)
    change.expects.setdefault(stored.key, stored.version)
    return Principal.FromString(stored.value)


def expect_admin(services: Services, call: Call, change: MetadataChange[Any]) -> None:
    """Requires that the caller is an admin, also at the time of the write. Raises PERMISSION_DENIED."""
    stored = next(iter(principals_of(services, call)), None)
    if stored is None or not is_admin(Principal.FromString(stored.value)):
        text = "Missing permissions: ALL_ACTIONS over ACL_ALL_RESOURCES is needed, and not in this tenant alone"
        raise missing_permission(text, "ACL_ALL_RESOURCES", "ALL_ACTIONS")
    change.expects.setdefault(stored.key, stored.version)


def _expect_another_admin(services: Services, call: Call, name: str, change: MetadataChange[Any]) -> bool:
    """Requires another admin beside this one, also at the time of the write; returns False if there is none."""
    for stored in services.definitions.all(Kind.PRINCIPAL, CLUSTER_SCOPE):
        # An authenticated caller cannot become `anonymous`, so it would be locked out.
        is_reachable = stored.name != ANONYMOUS or call.principal == ANONYMOUS
        if stored.name != name and is_reachable and is_admin(Principal.FromString(stored.value)):
            change.expects.setdefault(stored.key, stored.version)
            return True
    return False


def _check_tenants(services: Services, request: PutPrincipalRequest) -> None:
    """Raises INVALID_ARGUMENT for rights within an unknown tenant, and for those that cannot be limited to a tenant."""
    for tenant, acls in request.per_tenant_acls.items():
        if any(resource in OF_NO_TENANT for acl in acls.acls for resource in acl.resources):
            raise invalid(f"ACLs of Tenant '{tenant}' cannot apply to tenants, principals or quotas: those are global.")
        if services.definitions.get(Kind.TENANT, CLUSTER_SCOPE, tenant) is None:
            raise invalid(f"There is no Tenant '{tenant}'.")


def all_rights() -> ServerACLs:
    """Returns the rights of an admin."""
    return ServerACLs(acls=[ServerACL(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])])
