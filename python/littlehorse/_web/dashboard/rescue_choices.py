"""Finds the ways in which the pages offer to rescue a run."""

from __future__ import annotations

from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import RescuePlan, WfRunHistory
from littlehorse._connection.reads import ABSENT_CODES, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.rescue.requests import plan_in, rescue_plan
from littlehorse._runs.story.outcome import outcome_of
from littlehorse.model import ERROR, WfRun, WfRunId

_PREVIEWED = (RescuePlan.POSSIBLE, RescuePlan.LATER_STEPS)
"""The plans whose runs a replay may continue."""


@dataclass(frozen=True)
class RescueChoices:
    """The plan of a plain rescue, and that of a forced one if only that can continue the run."""

    plan: RescuePlan
    forced: RescuePlan | None

    def to_json(self) -> dict[str, object]:
        """Returns what the buttons depend on."""
        outdated = (self.forced or self.plan).outdated
        return {
            "refusal": self.plan.refusal,
            "canForce": self.forced is not None,
            "isOutdated": any(not run.is_moving for run in outdated),
            "canPreview": self.plan.reason in _PREVIEWED and any(run.is_resumable for run in outdated),
        }


def rescue_choices(call: Call, run: WfRun) -> RescueChoices | None:
    """Returns None for a run that no rescue applies to."""
    history: WfRunHistory = call(RPC.GetWfRunHistory, run.id)
    plan = plan_in(history, is_of_cleanup=outcome_of(run).is_of_cleanup)
    if plan is None:
        return RescueChoices(rescue_plan(call, run.id), None) if run.status == ERROR else None
    return RescueChoices(plan, history.forced_rescue if history.HasField("forced_rescue") else None)


def is_outdated(call: Call, wf_run_id: WfRunId) -> bool:
    """Returns whether a rescue could move a run to a later version."""
    with ignoring(*ABSENT_CODES):
        return bool(rescue_plan(call, wf_run_id).outdated)
    return False
