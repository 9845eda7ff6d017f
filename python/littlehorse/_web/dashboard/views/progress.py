"""Passes the progress of a run's tasks to its page. The request of a page waits until there is some."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import FollowWfRunRequest, FollowWfRunResponse, TaskProgress
from littlehorse._connection.progress_numbers import followed_attempt
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.json_view import value_text
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.following import step_key_of

# Less than the timeout of the page and of a call to the server.
WAIT_MS = 10_000


def fetch_progress(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the progress after the position `after`, and whether the run may have changed since then."""
    try:
        position = bytes.fromhex(query.text("after"))
    except ValueError as error:
        raise RequestError(400, "no position", "after is not a position.") from error
    request = FollowWfRunRequest(wf_run_id=query.run_id(), position=position, wait_ms=WAIT_MS)
    found: FollowWfRunResponse = client.call_admin(RPC.FollowWfRun, request)
    start = found.removed_steps[-1].progress_before if found.removed_steps else 0
    # The text of a child agent is on the page of that agent.
    own = [each for each in found.progress[start:] if each.task_run_id.wf_run_id == request.wf_run_id]
    return {
        "position": found.position.hex(),
        "hasChanged": found.has_changed,
        "hasStartedOver": bool(found.removed_steps),
        "progress": [_row(message) for message in own],
    }


def _row(message: TaskProgress) -> dict[str, Any]:
    """Returns a message. Text continues on its line, any other value has one of its own."""
    thread, position = step_key_of(message)
    is_text = message.value.HasField("str")
    return {
        "thread": thread,
        "position": position,
        "task": message.task_def_name,
        "attempt": followed_attempt(message),
        "text": value_text(message.value) + ("" if is_text else "\n") if message.HasField("value") else "",
        "fraction": message.fraction if message.HasField("fraction") else None,
    }
