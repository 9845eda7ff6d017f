"""Starts a new run with the history of another one up to a step (03/E-755).

`find_step` finds the step that a user names, and `repeated_steps` says what a rerun from there would execute again.
`old_arguments` finds the steps that its new values would not reach, and `parameters` those among them in helpers.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import dataclass, field

from littlehorse._connection.admin.admin_pb2 import (
    OutdatedRun,
    RerunWfRunRequest,
)
from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._connection.reads import ABSENT_CODES, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import replays
from littlehorse._operations.correct.kept_values import kept_values
from littlehorse._operations.migrate import stored_plans
from littlehorse._operations.refusal import OperationRefused
from littlehorse._operations.rerun.old_arguments import OldArgument, old_arguments, refusal_of
from littlehorse._runs.story.run_data import fetch_program, list_node_runs
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    GetLatestWfSpecRequest,
    NodeRunId,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpecId,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The choices of a rerun."""

    variables: Mapping[str, VariableValue] = field(default_factory=dict)
    """New values, which apply from the first step on."""
    force: bool = False
    """Reruns although that repeats other work, keeps undone work or old arguments, or changes signed values."""
    override_signatures: bool = False
    """Changes signed values, and forces nothing else."""
    migrate: bool = False
    """Executes the latest version."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The new run, and its replay if it has had one. That may still wait for a worker."""

    run: WfRun
    replay_status: ReplayStatus | None
    warnings: list[str]
    """Sentences, without a full stop, about steps that may not get the new values."""


def plan(id: WfRunId, step: NodeRunId, options: Options) -> RerunWfRunRequest:
    """Returns the request for a rerun that begins with this step."""
    return RerunWfRunRequest(
        wf_run_id=id,
        thread_run_number=step.thread_run_number,
        position=step.position,
        variables=options.variables,
        avoids_repeats=not options.force,
        is_forced=options.force or options.override_signatures,
        uses_latest=options.migrate,
    )


def check(call: Call, request: RerunWfRunRequest) -> str:
    """Raises the error that a rerun would get, without starting it. Returns what could not be checked."""
    _check_on_server(call, request)
    warnings = _check_arguments(call, request)
    with ignoring(*ABSENT_CODES):
        for name in sorted(request.variables):
            warnings += kept_values(call, call(RPC.GetWfRun, request.wf_run_id).wf_spec_id, name)
    if request.uses_latest:
        warnings.append("A worker checks the new code only when the rerun starts, and may still refuse it.")
    return "\n".join(warnings)


def _check_on_server(call: Call, request: RerunWfRunRequest) -> None:
    """Raises the server's refusal of a rerun."""
    dry = copy.copy(request)
    dry.is_dry = True
    call(RPC.RerunWfRun, dry)


def _check_arguments(call: Call, request: RerunWfRunRequest) -> list[str]:
    """Returns warnings about steps that may keep old values. Raises OperationRefused for them unless it is forced."""
    found: list[OldArgument] = []
    with ignoring(*ABSENT_CODES):
        found = _old_arguments(call, request) if request.variables else []
    if request.avoids_repeats and (refusal := refusal_of(found)):
        # The server's refusal comes first, because the advice to force the rerun would also override signatures.
        _check_on_server(call, request)
        raise OperationRefused(refusal)
    return [it.sentence() for it in found]


def _old_arguments(call: Call, request: RerunWfRunRequest) -> list[OldArgument]:
    run: WfRun = call(RPC.GetWfRun, request.wf_run_id)
    if (program := fetch_program(call, run.wf_spec_id)) is None:
        return []
    id = NodeRunId(wf_run_id=run.id, thread_run_number=request.thread_run_number, position=request.position)
    nodes, first = list_node_runs(call, run.id), call(RPC.GetNodeRun, id)
    return old_arguments(
        program, nodes, first, request.variables, lambda it: find(call, RPC.GetTaskRun, it, *ABSENT_CODES)
    )


def execute(call: Call, request: RerunWfRunRequest) -> Outcome:
    """Starts a rerun.

    Raises OperationRefused if it cannot use the latest version although it must, or a step would get an old value.
    """
    warnings = _check_arguments(call, request)
    if request.uses_latest:
        own: WfSpecId = call(RPC.GetWfRun, request.wf_run_id).wf_spec_id
        latest: WfSpecId = call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=own.name)).id
        if latest != own:
            stored_plans.put_plans(call, [OutdatedRun(wf_spec_id=own, latest=latest, is_resumable=True)])
    run: WfRun = call(RPC.RerunWfRun, request)
    if not request.uses_latest or not (status := replays.await_end(call, run.id)).number:
        return Outcome(run, None, warnings)
    advice = f"The rerun has executed nothing. To force it: lh runs rescue {run_name(run.id)} --migrate --force"
    replays.require_applied(status, [advice] if any(report.needs_force for report in status.reports) else [])
    return Outcome(call(RPC.GetWfRun, run.id), status, warnings)
