"""Names the rights that are stored as ACLs for special names, and finds the workflows that a principal's ACLs name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.reads import Call, all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.version_key import VersionKey
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    Principal,
    SearchWfSpecRequest,
    ServerACL,
    WfSpecId,
)

REQUESTER_PREFIX = "requester/"
"""Precedes the name or the prefix of the workflows that a requester may start (08/E-6211)."""

ADDITIVE_NAME = "inherit/"
"""The name in an ACL that makes its principal add to the rights of a caller's groups (08/E-6212)."""


def acls_in(principal: Principal, tenant: str) -> Sequence[ServerACL]:
    """Returns the ACLs that apply in a tenant. Those for the tenant replace the global ones (08/A-1)."""
    return principal.per_tenant_acls.get(tenant or "default", principal.global_acls).acls


def permitted_searches(acls: Sequence[ServerACL]) -> Iterator[SearchWfSpecRequest]:
    """Yields a search for each name and prefix of workflows whose definitions these ACLs let a caller read."""
    for acl in acls:
        kind = acl.WhichOneof("resource_filter")
        if kind is None or {ACL_WORKFLOW, ACL_ALL_RESOURCES}.isdisjoint(acl.resources):
            continue
        text: str = getattr(acl, kind)
        may_read = text.startswith(REQUESTER_PREFIX) or not {READ, ALL_ACTIONS}.isdisjoint(acl.allowed_actions)
        name = text.removeprefix(REQUESTER_PREFIX)
        if may_read and "/" not in name:  # the other special names stand for no workflow
            yield SearchWfSpecRequest(name=name) if kind == "name" else SearchWfSpecRequest(prefix=name)


def has_right(acls: Sequence[ServerACL], resource: int, action: int) -> bool:
    """Returns whether ACLs grant an action for all names of a resource. Only the server enforces that."""
    for_all_names = (acl for acl in acls if not (acl.name or acl.prefix))
    return any(
        not {resource, ACL_ALL_RESOURCES}.isdisjoint(acl.resources)
        and not {action, ALL_ACTIONS}.isdisjoint(acl.allowed_actions)
        for acl in for_all_names
    )


def named_versions(call: Call, tenant: str) -> list[WfSpecId]:
    """Returns the versions of the workflows that the caller's rights name, for a caller who may not search them all."""
    found: dict[VersionKey, WfSpecId] = {}
    for search in permitted_searches(acls_in(call(RPC.Whoami, Empty()), tenant)):
        found |= {VersionKey.from_id(id): id for id in all_results(call, RPC.SearchWfSpec, search)}
    return [found[key] for key in sorted(found)]
