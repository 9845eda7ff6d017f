"""Finds the thread to rescue in a failed run. It may belong to a child thread or a child run."""

from __future__ import annotations

from littlehorse.model import ERROR, WfRun, WfRunId
from littlehorse.runs.story.outcome import outcome_of
from littlehorse.runs.story.run_data import Call, find_run, list_node_runs
from littlehorse.text.run_ids import run_id_of


def rescue_target(call: Call, wf_run_id: WfRunId) -> tuple[WfRunId, int]:
    """Returns the run and the number of the thread whose failure ended a run.

    Threads and runs that wait for it are rescued with it (03/E-735, E-736). Without a known failure, it is the first
    thread of the run.
    """
    run: WfRun = call("GetWfRun", wf_run_id)
    outcome = outcome_of(run)
    if run.status == ERROR and not outcome.path:
        outcome = outcome_of(run, list_node_runs(call, run.id))
    child = find_run(call, run_id_of(outcome.child)) if outcome.child else None
    if child is not None and child.status == ERROR:
        return rescue_target(call, child.id)
    return wf_run_id, outcome.failed_thread
