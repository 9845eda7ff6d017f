"""Finds the workflows and the pages that a user's rights cover."""

from __future__ import annotations

from collections.abc import Sequence

import grpc

from littlehorse._connection.admin.admin_pb2 import CallerProfile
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
    ALL_ACTIONS,
    READ,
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
        "inbox": profile.has_inbox or profile.may_read_all_tasks,
    }
    return [page for page, may_open in is_open.items() if not may_open]
