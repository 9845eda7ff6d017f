"""Finds the thread to rescue in a failed run. It may belong to a child thread or a child run."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from littlehorse.connection.admin.admin_pb2 import RescuePlan, WfRunHistory
from littlehorse.connection.reads import UNIMPLEMENTED, ignoring
from littlehorse.model import ERROR, RescueThreadRunRequest, WfRun, WfRunId
from littlehorse.runs.story.outcome import outcome_of
from littlehorse.runs.story.run_data import Call, find_run, list_node_runs
from littlehorse.text.run_ids import run_id_of


def rescue_plan(call: Call, wf_run_id: WfRunId) -> RescuePlan:
    """Returns how a run is rescued, or why it must not be (03/E-1200). An older server gives no reasons."""
    with ignoring(UNIMPLEMENTED):
        history: WfRunHistory = call("GetWfRunHistory", wf_run_id)
        if history.HasField("rescue"):
            return history.rescue
    run, thread = rescue_target(call, wf_run_id)
    return RescuePlan(wf_run_id=run, thread_run_number=thread, origin_wf_run_id=run, origin_thread_run_number=thread)


def planned_request(plan: RescuePlan, skips: bool) -> RescueThreadRunRequest:
    """Returns the request that retries or skips the step at which a failure began."""
    if not skips:
        return RescueThreadRunRequest(wf_run_id=plan.wf_run_id, thread_run_number=plan.thread_run_number)
    run, thread = plan.origin_wf_run_id, plan.origin_thread_run_number
    return RescueThreadRunRequest(wf_run_id=run, thread_run_number=thread, skip_current_node=True)


def rescue_further(call: Call, plan: RescuePlan) -> None:
    """Rescues the other failed children and threads of a run whose failed step has just been retried."""
    for request in further_requests(plan.further, partial(rescue_plan, call)):
        call("RescueThreadRun", request)


def further_requests(
    children: Sequence[WfRunId], plan_of: Callable[[WfRunId], RescuePlan]
) -> Iterator[RescueThreadRunRequest]:
    """Yields the exact rescues of failed children (03/E-1410). Each must be sent before the next one is planned."""
    refused = []
    for child in children:
        if (plan := plan_of(child)).refusal:
            refused.append(child)
        elif plan.node_name:  # otherwise it is no longer failed
            yield planned_request(plan, skips=False)
            yield from further_requests([it for it in plan.further if it != child], plan_of)
    if len(refused) < len(children):  # the threads that wait for them may have been halted until now
        yield from further_requests(refused, plan_of)


def refusal_of_request(plan: RescuePlan, request: RescueThreadRunRequest) -> str:
    """Returns why a request for the run of a plan must not be sent; nothing if it may."""
    is_at_origin = request == planned_request(plan, skips=True) and plan.reason != plan.CHILD_DELETED
    return plan.refusal if not request.skip_current_node or plan.forbids_skip or is_at_origin else ""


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
