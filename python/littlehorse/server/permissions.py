"""Determines what a principal may do (08 section 3)."""

from __future__ import annotations

from google.protobuf.message import Message

from littlehorse.model import ACL_ALL_RESOURCES, ALL_ACTIONS, Principal
from littlehorse.server.data_services import Call, DataServices
from littlehorse.server.definitions import CLUSTER_SCOPE, Kind
from littlehorse.server.errors import Code, RpcError

ANONYMOUS = "anonymous"


def is_admin(principal: Principal) -> bool:
    """Returns whether a principal has all rights (P-4). ACLs for certain names do not count (A-5)."""
    return any(
        ACL_ALL_RESOURCES in acl.resources and ALL_ACTIONS in acl.allowed_actions and not (acl.name or acl.prefix)
        for acl in principal.global_acls.acls
    )


def has_grant(services: DataServices, call: Call, rpc: str, request: Message) -> bool:
    """Returns whether the caller may send this request of another RPC."""
    stored = services.definitions.get(Kind.PRINCIPAL, CLUSTER_SCOPE, call.principal)
    if stored is None:
        return False
    try:
        services.engine.check_grant(stored.value, call.tenant, rpc, request.SerializeToString())
    except RpcError as error:
        if error.code != Code.PERMISSION_DENIED:
            raise
        return False
    return True
