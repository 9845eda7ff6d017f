"""Suggests the `lh` commands with which an operator can rescue, rerun or cancel a failed run."""

from __future__ import annotations

from collections.abc import Mapping

from littlehorse._connection.admin.admin_pb2 import RescuePlan, WfRunHistory
from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._definitions.missing_results import MissingResult, missing_result_in
from littlehorse._definitions.spec_extensions import CAN_FINISH
from littlehorse._operations.rescue.execution import staying_runs
from littlehorse._operations.rescue.requests import plan_in, replayed_runs
from littlehorse._runs.replays import AWAITS_WORKER
from littlehorse._text.run_ids import run_name


def repair_advice(
    run: str,
    history: WfRunHistory,
    *,
    has_failed: bool,
    is_python: bool,
    is_of_cleanup: bool = False,
    fields: Mapping[str, object],
) -> str:
    """Returns the advice for a run. If a plain rescue would be refused, the advice also gives the reason.

    `has_failed` says whether the status of the run is ERROR, and `fields` are those of the original failure.
    """
    if history.replay.number and history.replay.state == ReplayStatus.PENDING and not history.replay.is_dry:
        return AWAITS_WORKER
    plan = plan_in(history, is_of_cleanup=is_of_cleanup)
    if plan is None:
        return f"After you have fixed the cause: lh runs rescue {run}" if has_failed else ""
    if plan.reason == plan.TAKEN_OVER:
        return f"The run {plan.rerun.id} has taken over, so this run needs no repair"
    if plan.reason == plan.HANDLED:
        return f"It cannot be rescued. {plan.refusal}"
    lines = [f"It could not move to a later version. {history.migration_refusal}"] if history.migration_refusal else []
    if history.pending_cleanup:
        blocks = ", ".join(history.pending_cleanup)
        lines.append(f"To give up, and execute the `finally` blocks of {blocks}: lh runs cancel {run}")
    if plan.refusal:
        lines.append(plan.refusal)
    is_forced = history.HasField("forced_rescue")
    if is_of_cleanup and plan.refusal:  # it can neither be rerun nor migrate (03/E-8002)
        if is_forced:
            lines.append(f"After you have fixed the cause: lh runs rescue {run} --force")
        return "\n".join([*lines, f"To give the cleanup up: lh runs cancel {run} --force"])
    # The id of a child run begins with the id of its root run and an underscore. The advice is to rerun the root.
    rerun = f"lh runs rerun {run.partition('_')[0]} --from STEP"
    if plan.refusal and not is_forced:
        if replayed_runs(plan, migrate=True):
            lines.append(
                f"To see how it would continue with the latest version: lh runs rescue {run} --migrate --dry-run"
            )
        lines.append(f"After you have fixed the cause: {rerun}")
        return "\n".join(lines)
    # Steps that began after the failure may have undone earlier steps, as a refund does. A rescue would not execute
    # those earlier steps again, but a rerun can.
    if history.forced_rescue.later_steps or history.rescue.later_steps:
        lines.append(f"If earlier steps were undone: {rerun}")
    command = f"lh runs rescue {run} --force" if is_forced else f"lh runs rescue {run}"
    if (missing := missing_result_in(fields)) is not None:
        return "\n".join([*lines, *_skip_advice(missing, plan, command, rerun)])
    if fields.get(CAN_FINISH) is True:
        finishing = [f"To let the branch finish: {command}", f"To give up its work instead: lh runs cancel {run}"]
        return "\n".join([*lines, *finishing])
    # `versions` is a text that names the version of the run and the latest version. It is empty if no choice is needed.
    if versions := staying_runs(plan_in(history, force=True) or plan):
        lines.append(f"{versions} To rescue it with its own version: {command}")
        lines.append(f"To rescue it with the latest one: {command} --migrate")
    elif is_python and not (plan.task_def or is_forced):  # only a new version can correct the workflow's own code
        lines.append(f"After you have fixed the cause: {command} --migrate")
    else:
        lines.append(f"After you have fixed the cause: {command}")
    return "\n".join(lines)


def _skip_advice(missing: MissingResult, plan: RescuePlan, rescue: str, rerun: str) -> list[str]:
    """Returns the advice for a run that lacks the result of a skipped step. `rescue` and `rerun` are commands."""
    if missing.remedy == "rerun":
        return [f"To execute the skipped step: {rerun}"]
    if missing.remedy == "correction":
        correction = f"lh variables set {run_name(plan.origin_wf_run_id)} {missing.variable} VALUE"
        return [f"To give the variable a value: {correction}", f"After that: {rescue}"]
    supplying = [f"To supply its result instead: {rescue} --result VALUE"] if plan.task_def else []
    return [f"To retry the skipped step: {rescue}", *supplying]
