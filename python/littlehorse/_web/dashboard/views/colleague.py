"""Checks the name of a colleague before a task is handed over."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import UserTaskRunId


def view(client: ServerClient, query: Query) -> dict[str, str]:
    """Returns `name` as it is `known` in the group of the `task` of `run`; empty if it has answered no task there."""
    id = UserTaskRunId(wf_run_id=query.run_id("run"), user_task_guid=query.required_text("task"))
    id.MergeFromString(InboxTaskOptions(colleague=query.required_text("name")).SerializeToString())
    found: InboxTask = client.call_admin(RPC.GetInboxTask, id)
    return {"known": found.known_colleague}
