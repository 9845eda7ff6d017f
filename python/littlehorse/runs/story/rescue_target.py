"""Finds the thread to rescue in a failed run. It may belong to a child thread or a child run."""

from __future__ import annotations

from littlehorse.definitions.spec_extensions import RAISE
from littlehorse.model import ERROR, NodeRun, NodeRunId, WfRun, WfRunId
from littlehorse.runs.story.build import describe_run
from littlehorse.runs.story.final_failure import origin_of
from littlehorse.runs.story.model import ChildRun
from littlehorse.runs.story.resumable.step_context import context_of
from littlehorse.runs.story.root_failure import root_failure
from littlehorse.runs.story.run_data import Call, fetch_run_data, find_run


def rescue_target(call: Call, wf_run_id: WfRunId) -> tuple[WfRunId, int]:
    """Returns the run and the number of the thread whose failure ended a run.

    Threads and runs that wait for it are rescued with it (03/E-735, E-736). Without a known failure, it is the first
    thread of the run.
    """
    thread, child = _raised_for(call, wf_run_id) or _failed_at(call, wf_run_id)
    child_run = None if child is None else find_run(call, child)
    if child_run is not None and child_run.status == ERROR:
        return rescue_target(call, child_run.id)
    return wf_run_id, thread


def _raised_for(call: Call, wf_run_id: WfRunId) -> tuple[int, WfRunId | None] | None:
    """Does what `_failed_at` does in three calls, if a run of a resumable WfSpec has ended with an exception."""
    run: WfRun = call("GetWfRun", wf_run_id)
    if run.status != ERROR:
        return None
    node: NodeRun = call("GetNodeRun", NodeRunId(wf_run_id=run.id, position=run.thread_runs[0].current_node_position))
    if node.node_name != RAISE:
        return None
    if (context := context_of(node)).HasField("origin"):
        thread, position = context.origin.thread_run_number, context.origin.position
        node = call("GetNodeRun", NodeRunId(wf_run_id=run.id, thread_run_number=thread, position=position))
    return 0, node.wait_for_child_wf.child_wf_run_id if node.wait_for_child_wf.HasField("child_wf_run_id") else None


def _failed_at(call: Call, wf_run_id: WfRunId) -> tuple[int, WfRunId | None]:
    """Returns the thread to rescue, and the child run of the step that has failed."""
    story = describe_run(fetch_run_data(call, wf_run_id))
    root = root_failure(story)
    if root is None:
        return 0, None
    # The workflow may have raised another exception because of the child's, as a TaskGroup does.
    _, step = origin_of(story, root.step) or (root.thread, root.step)
    child = step.detail.id if isinstance(step.detail, ChildRun) else None
    return 0 if root.thread.is_branch else root.thread.number, child
