"""Finds the steps that will not run if an operator skips a failed step."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._connection.reads import ABSENT_CODES, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._operations.rescue.planning import Plan
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.step_order import steps_after
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._text.run_ids import run_name
from littlehorse.model import WfRun, WfRunId, WfSpec

NAMED_STEPS_MAX = 20
"""Maximum number of steps that a sentence names. A child workflow may have hundreds."""


@dataclass(frozen=True, slots=True)
class SkippedSteps:
    """What a skip leaves out."""

    titles: tuple[str, ...]
    """The failed step, followed by those that would have come after it. One entry stands for an unreadable run."""
    abandoned: str
    """The child run or the thread that stays failed, in words; empty if the failed step itself is skipped."""

    def sentence(self) -> str:
        """Says what will not run; nothing if no step is known."""
        named = ", ".join(self.titles[:NAMED_STEPS_MAX])
        if len(self.titles) > NAMED_STEPS_MAX:
            named += f" and {len(self.titles) - NAMED_STEPS_MAX:,} more"
        if not self.abandoned:
            return f"This step will not run: {named}." if named else ""
        lost = f" These steps will not run: {named}." if named else ""
        return f"The failure began in {self.abandoned}, which remains failed.{lost}"


def skipped_steps(call: Call, plan: Plan) -> SkippedSteps:
    """Returns what the plan of a skip leaves out."""
    failure = plan.failure
    titles = [node_title(failure.node_name)] if failure.node_name else []
    if not plan.leaves_origin_failed:
        return SkippedSteps(tuple(titles), abandoned="")
    for id in _runs_upwards(failure.origin_wf_run_id, plan.wf_run_id):
        continued_thread = plan.options.thread if id == plan.wf_run_id else None
        titles += _remaining_steps(call, id, continued_thread)
    if failure.origin_wf_run_id == plan.wf_run_id:
        abandoned = f"thread {failure.origin_thread_run_number}"
    else:
        abandoned = f"child run {run_name(failure.origin_wf_run_id)}"
    return SkippedSteps(tuple(dict.fromkeys(titles)), abandoned)


def _runs_upwards(origin: WfRunId, top: WfRunId) -> Iterator[WfRunId]:
    """Yields the run in which a failure began, and its ancestors up to `top`."""
    yield (id := origin)
    while id != top and id.HasField("parent_wf_run_id"):
        yield (id := id.parent_wf_run_id)


def _remaining_steps(call: Call, id: WfRunId, continued_thread: int | None) -> Iterator[str]:
    """Yields the titles of the steps that follow the failed steps of a run, except in the thread that continues."""
    run: WfRun | None = find(call, RPC.GetWfRun, id, *ABSENT_CODES)
    spec: WfSpec | None = None if run is None else find(call, RPC.GetWfSpec, run.wf_spec_id, *ABSENT_CODES)
    if run is None or spec is None:
        if continued_thread is None:
            yield f"any later steps of the unreadable run {run_name(id)}"
        return
    if continued_thread is not None and is_resumable(spec):
        return  # all branches of a Python workflow continue together
    thread_specs = {thread.number: thread.thread_spec_name for thread in run.thread_runs}
    for failed in reversed(outcome_of(run).path):
        if failed.thread_run_number == continued_thread:
            return
        thread = spec.thread_specs.get(thread_specs.get(failed.thread_run_number, spec.entrypoint_thread_name))
        if thread is not None and failed.node_name in thread.nodes:
            yield from map(node_title, steps_after(thread, failed.node_name))
