"""Finds the workflows and the pages that a user's rights cover."""

from __future__ import annotations

from collections.abc import Sequence

import grpc

from littlehorse._connection.admin.admin_pb2 import CallerProfile
from littlehorse._connection.admin.owners import ON_CALL_PREFIX
from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.roles import has_right, named_versions
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.gaps import first_of, first_results, note_gap
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_EXTERNAL_EVENT,
    ACL_PRINCIPAL,
    ACL_TASK,
    ACL_USER_TASK,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    RUN,
    WRITE_METADATA,
    SearchWfSpecRequest,
    ServerACL,
    WfSpecId,
)


def workflow_versions(client: ServerClient, most: int, noun: str, prefix: str = "") -> list[WfSpecId]:
    """Returns the first versions, in ascending order, of the workflows with a prefix that the user may read.

    Raises the server's refusal if the user may read no workflow at all.
    """
    try:
        return first_results(client, RPC.SearchWfSpec, SearchWfSpecRequest(prefix=prefix or None), most, noun)
    except grpc.RpcError as error:
        if error.code() is not PERMISSION_DENIED or not (named := named_versions(client.call, client.tenant)):
            raise
    note_gap("Only the workflows for which you have rights are included.")
    return first_of([id for id in named if id.name.startswith(prefix)], most, noun)


def closed_pages(profile: CallerProfile, acls: Sequence[ServerACL]) -> list[str]:
    """Returns the pages whose subject the user may not read, which the navigation leaves out."""
    is_on_call = bool(profile.on_call_applications)
    reads_runs = profile.may_read_runs or is_on_call
    is_open = {
        **dict.fromkeys(("now", "runs", "run", "metrics"), reads_runs),
        "tasks": is_on_call or (reads_runs and has_right(acls, ACL_TASK, READ)),
        "events": is_on_call or has_right(acls, ACL_EXTERNAL_EVENT, READ),
        "servers": has_right(acls, ACL_ALL_RESOURCES, ALL_ACTIONS),
        "access": has_right(acls, ACL_PRINCIPAL, READ),
        "signatures": profile.may_read_runs and profile.may_read_all_tasks,
        "people": has_right(acls, ACL_ALL_RESOURCES, ALL_ACTIONS),
        "cases": bool(profile.user_id) and any(map(_may_start, acls)),
        "inbox": profile.has_inbox or profile.may_read_all_tasks,
    }
    return [page for page, may_open in is_open.items() if not may_open]


def closed_actions(profile: CallerProfile, acls: Sequence[ServerACL]) -> list[str]:
    """Returns the kinds of change that the user may make to nothing, whose buttons the pages leave out (08/E-6214)."""
    # A right for certain names allows no request that only names a run.
    operates = has_right(acls, ACL_WORKFLOW, RUN)
    is_open = {
        "start": any(map(_may_start, acls)),
        "operate": operates,
        "repair": operates or bool(profile.on_call_applications),
        "hold": has_right(acls, ACL_WORKFLOW, WRITE_METADATA),
        "send": any(_grants(acl, ACL_EXTERNAL_EVENT, RUN) for acl in acls),
        "answer": profile.has_inbox or has_right(acls, ACL_USER_TASK, RUN),
        "queue": operates or any(_grants(acl, ACL_TASK, it) for acl in acls for it in (RUN, WRITE_METADATA)),
        "administer": has_right(acls, ACL_ALL_RESOURCES, ALL_ACTIONS),
    }
    return [action for action, may_act in is_open.items() if not may_act]


def _grants(acl: ServerACL, resource: int, action: int) -> bool:
    """Returns whether an ACL grants an action for any name of a resource."""
    has_resource = not {resource, ACL_ALL_RESOURCES}.isdisjoint(acl.resources)
    return has_resource and not {action, ALL_ACTIONS}.isdisjoint(acl.allowed_actions)


def _may_start(acl: ServerACL) -> bool:
    """Returns whether an ACL concerns the start of any workflow, as that of a requester does."""
    return _grants(acl, ACL_WORKFLOW, RUN) and not acl.name.startswith(ON_CALL_PREFIX)
