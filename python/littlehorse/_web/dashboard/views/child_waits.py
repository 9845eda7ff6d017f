"""Says on the page of a run what its child runs wait for (08/E-4840)."""

from __future__ import annotations

from littlehorse._connection.reads import NOT_FOUND, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story import WaitReason, describe_run, fetch_current_steps, wait_reasons
from littlehorse._runs.story.run_data import with_programs
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.dashboard.rows import wait_reason_row
from littlehorse._web.dashboard.server_client import ServerClient

_DEPTH_MAX = 5
"""Number of the generations that are followed. Each costs a few calls."""


def child_wait(client: ServerClient, child: str) -> dict[str, object] | None:
    """Follows a child run down to the run that waits for something else; None if the child waits for nothing.

    Returns the id of that run, the workflows on the way, and the reason as a `wait_reason_row`.
    """
    workflows: list[str] = []
    deepest: dict[str, object] | None = None
    while len(workflows) < _DEPTH_MAX and (found := _first_wait(client, child)):
        workflow, wait = found
        workflows.append(workflow)
        deepest = {"run": child, "workflows": workflows, "stands": wait_reason_row(wait)}
        if wait.kind != "run":
            break
        child = wait.subject
    return deepest


def _first_wait(client: ServerClient, name: str) -> tuple[str, WaitReason] | None:
    """Returns the workflow of an open run and its main reason for waiting."""
    with ignoring(NOT_FOUND):  # the run may have ended, and been deleted at once
        run = client.call(RPC.GetWfRun, run_id_of(name))
        waits = wait_reasons(describe_run(with_programs(client.call, fetch_current_steps(client.call, run))))
        if waits and waits[0].kind != "failure":
            return run.wf_spec_id.name, waits[0]
    return None
