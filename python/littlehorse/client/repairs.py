"""Calls the operations on a run for the client and the HTTP API, and logs what their callers should know."""

from __future__ import annotations

import copy
import logging

from littlehorse._connection.admin.admin_pb2 import (
    RerunWfRunRequest,
    RescuePlan,
)
from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._connection.reads import Call
from littlehorse._operations import replays, rerun
from littlehorse._operations.correct.effects import warn
from littlehorse._operations.rescue import execution, planning
from littlehorse._operations.rescue.skipped_steps import skipped_steps
from littlehorse._runs.replays import AWAITS_WORKER
from littlehorse._runs.versions import version_of_rerun
from littlehorse._text.run_ids import run_name
from littlehorse.client.errors import InvalidRequest, as_conflict
from littlehorse.client.other_versions import adapt_result
from littlehorse.client.values import to_sent_value
from littlehorse.model import (
    TypeDefinition,
    VariableValue,
    WfRun,
    WfRunId,
)

_log = logging.getLogger("littlehorse.client")


def _warn_if_pending(status: ReplayStatus) -> None:
    if status.state == ReplayStatus.PENDING:
        _log.warning(AWAITS_WORKER)


def skip_named(skip: bool | str) -> planning.Skip | None:
    """Returns the way to skip that an argument means; True means `origin`. Raises InvalidRequest for another word."""
    if skip == "own":
        return "own"
    if isinstance(skip, str) and skip != "origin":
        raise InvalidRequest(f'skip is "origin", "own" or a bool, not {skip!r}')
    return "origin" if skip else None


def result_writer(call: Call, write: planning.ResultWriter, given: object, migrate: bool) -> planning.ResultWriter:
    """Returns a writer that adapts the result of `write` to the version of the run. `given` is the original value.

    The writer raises InvalidRequest for a field that the run would drop.
    """

    def write_for_run(failure: RescuePlan, declared: TypeDefinition) -> VariableValue:
        written = copy.deepcopy(write(failure, declared))  # a VariableValue of the caller must stay as it is
        adapt_result(call, failure.origin_wf_run_id, failure.task_def, written, given, migrate)
        return written

    return write_for_run


@as_conflict()
def rescue_run(
    call: Call,
    id: WfRunId,
    *,
    skip: bool | str = False,
    result: object = ...,
    force: bool = False,
    migrate: bool = False,
    override_signatures: bool = False,
    dismiss: bool = False,
) -> None:
    """Retries or skips the failed step of a run, or gives it a result; `...` stands for none. Raises Conflict."""
    if dismiss:
        if skip or result is not ... or force or migrate or override_signatures:
            raise InvalidRequest("A rescue that dismisses failed handlers takes no other option")
        execution.dismiss_handlers(call, id)
        return
    if skip and result is not ...:
        raise InvalidRequest("A rescue either skips the failed step or supplies its result")
    writer = None
    if result is not ...:
        writer = result_writer(
            call, lambda _, declared: to_sent_value(result, "The result", declared, has_schema=False), result, migrate
        )
    options = planning.Options(
        skip=skip_named(skip), result=writer, force=force, migrate=migrate, override_signatures=override_signatures
    )
    plan = planning.plan(call, id, options)
    if plan.leaves_origin_failed and not plan.refusal:
        _log.warning("Run %s skips its own step. %s", run_name(id), skipped_steps(call, plan).sentence())
    report_rescue(execution.execute(call, plan))


def report_rescue(outcome: execution.Outcome) -> None:
    """Warns of what a rescue has left undone."""
    name = run_name(outcome.run.id)
    for status in outcome.replay_statuses:
        _warn_if_pending(status)
    if outcome.newer_versions:
        _log.warning(
            "Run %s was rescued. %s To continue with that one, pass migrate=True", name, outcome.newer_versions
        )


@as_conflict()
def start_rerun(call: Call, request: RerunWfRunRequest, on_replay: replays.Listener = _warn_if_pending) -> WfRun:
    """Starts a rerun, and returns it. Raises Conflict if it cannot use the latest version although it must."""
    outcome = rerun.execute(call, request)
    if outcome.replay_status is not None:
        on_replay(outcome.replay_status)
    warn(outcome.run.id, outcome.warnings)
    return outcome.run


def report_version_of_rerun(call: Call, run: WfRun) -> None:
    """Warns if a rerun has not the latest version of its workflow."""
    if version := version_of_rerun(call, run.wf_spec_id):
        _log.warning("Run %s was started. %s", run_name(run.id), version)
