"""Finds the thread to rescue in a failed run. It may belong to a child thread or a child run."""

from __future__ import annotations

from littlehorse.model import ERROR, WfRunId
from littlehorse.runs.story.build import describe_run
from littlehorse.runs.story.final_failure import origin_of
from littlehorse.runs.story.model import ChildRun
from littlehorse.runs.story.root_failure import root_failure
from littlehorse.runs.story.run_data import Call, fetch_run_data, find_run


def rescue_target(call: Call, wf_run_id: WfRunId) -> tuple[WfRunId, int]:
    """Returns the run and the number of the thread whose failure ended a run.

    Threads and runs that wait for it are rescued with it (03/E-735, E-736). Without a known failure, it is the first
    thread of the run.
    """
    story = describe_run(fetch_run_data(call, wf_run_id))
    root = root_failure(story)
    if root is None:
        return wf_run_id, 0
    # The workflow may have raised another exception because of the child's, as a TaskGroup does.
    _, step = origin_of(story, root.step) or (root.thread, root.step)
    child = step.detail.id if isinstance(step.detail, ChildRun) else None
    child_run = None if child is None else find_run(call, child)
    if child_run is not None and child_run.status == ERROR:
        return rescue_target(call, child_run.id)
    return wf_run_id, 0 if root.thread.is_branch else root.thread.number
