"""Reruns many WfRuns from a step, for the repairs that do so.

The id of a new run follows from the repair and the old run. So a command that is repeated, because its first reply was
lost, starts no second run.
"""

from __future__ import annotations

import base64
import hashlib
import itertools

from google.protobuf.json_format import ParseDict

from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.fallback.names import node_title
from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.definitions import Kind
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.command_pb2 import Command, RerunWfRun
from littlehorse._server.jobs.failures import FailurePoint, failure_of
from littlehorse._server.jobs.repair_job import RepairJob
from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.search.run_index import RunWithNodes
from littlehorse._server.services import Services
from littlehorse._values.notes.format import with_notes
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    STARTING,
    LHStatus,
    NodeRun,
    NodeRunId,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)


def new_run_id(keys: KeyLayout, tenant: str, repair: str, run: str) -> str:
    """Returns the id of the run with which a repair runs another one again. Both always have the same shard."""
    slot = keys.shard_of(tenant, run.partition("_")[0], SLOTS)
    begin = hashlib.sha256(f"{repair}/{run}".encode()).hexdigest()[:24]
    ids = (f"{begin}{number:04x}" for number in itertools.count())
    return next(id for id in ids if keys.shard_of(tenant, id, SLOTS) == slot)


def rerun_command(id: WfRunId, new_id: str, repair: RepairJob, step: NodeRun | None) -> RerunWfRun:
    """Returns the command that reruns a WfRun from the step that a repair names, or else from this one."""
    values = {name: ParseDict(value, VariableValue()) for name, value in repair.variables.items()}
    for name, notes in repair.type_notes.items():
        with_notes(values[name], base64.b64decode(notes))
    return RerunWfRun(
        wf_run_id=id,
        id=new_id,
        node_name=repair.step,
        thread_run_number=0 if step is None else step.id.thread_run_number,
        position=0 if step is None else step.id.position,
        variables=values,
        principal=repair.principal,
        avoids_repeats=not repair.force,
        uses_latest=repair.migrates,
        is_forced=repair.force or bool(repair.overrider),
        overrider=repair.overrider,
    )


def adapt_values(services: Services, tenant: str, repair: RepairJob, run: WfRun, command: RerunWfRun) -> str:
    """Gives the values of a rerun the field names of its run's version (09/E-1406). Returns the refusal, if any.

    They were written for the version that was the latest when the repair was created.
    """
    if not command.variables:
        return ""
    from littlehorse._runs.declared.schemas import variable_in
    from littlehorse._runs.field_names import VersionSchema, adapt_to_run  # these are slow to import

    id, definitions = run.wf_spec_id, services.definitions
    stored = definitions.get(Kind.WF_SPEC, tenant, id.name, id.major_version, id.revision)
    versions = (WfSpec.FromString(it.value) for it in reversed(definitions.versions(Kind.WF_SPEC, tenant, id.name)))
    written_for = next((it for it in versions if it.created_at.ToMilliseconds() <= repair.created_ms), None)
    if stored is None or written_for is None or written_for.id == id:
        return ""
    schemas = [(it.id, schemas_of(it)) for it in (WfSpec.FromString(stored.value), written_for)]
    for name, value in command.variables.items():
        present, latest = (VersionSchema(version, variable_in(each, name)) for version, each in schemas)
        if refusal := adapt_to_run(name, value, {}, present, latest, repair.migrates):
            return refusal
    return ""


def refuse_old_arguments(services: Services, tenant: str, run: WfRun, command: RerunWfRun) -> str:
    """Returns the refusal if a rerun would start a child run or a task with an old value (03/E-1826)."""
    if not command.variables or not command.avoids_repeats:
        return ""
    from littlehorse._operations.rerun.old_arguments import old_arguments, refusal_of
    from littlehorse._runs.story.program import program_of  # these are slow to import

    id = run.wf_spec_id
    stored = services.definitions.get(Kind.WF_SPEC_SOURCE, tenant, id.name, id.major_version, id.revision)
    if stored is None or (program := program_of(WfSpecSource.FromString(stored.value))) is None:
        return ""
    reads = RunReads(services, tenant)
    nodes = reads.node_runs(run.id)
    step = NodeRunId(wf_run_id=run.id, thread_run_number=command.thread_run_number, position=command.position)
    first = next((it for it in nodes if it.id == step), None)
    if command.node_name:
        first = latest_step(nodes, command.node_name)
    return "" if first is None else refusal_of(old_arguments(program, nodes, first, command.variables, reads.task_run))


def latest_step(nodes: list[NodeRun], name: str) -> NodeRun | None:
    """Returns the latest step with a name or a title."""
    named = (node for node in nodes if name in (node.node_name, node_title(node.node_name)))
    return max(named, key=lambda node: (node.arrival_time.ToNanoseconds(), node.id.position), default=None)


def is_repetition(rejection: str, command: Command) -> bool:
    """Returns whether a command was rejected because the same one had already started the new run."""
    new_id = command.conditional_command.command.rerun_wf_run.id
    return new_id != "" and rejection == f"WfRun with id {new_id} already exists!"


def result_of_rerun(before: FailurePoint, step: str, new_id: str, row: RunWithNodes | None) -> tuple[str, str] | None:
    """Returns `good`, `same` or `other` with the state of the new run; None until it has left its first step.

    A failure of a run that had not failed before counts as `same`, so that a repair with a mistake stops.
    """
    if row is None:
        return "other", f"{new_id} was deleted"
    wf_run, nodes = row
    text = f"{new_id} is {LHStatus.Name(wf_run.status)}"
    if wf_run.status in (ERROR, EXCEPTION):
        now = failure_of(wf_run, nodes)
        is_same = not before.failure or (now is not None and now.cause == before.cause)
        return "same" if is_same else "other", text if now is None else f"{new_id}: {now.describe}"
    has_left = wf_run.status != STARTING and all(
        step not in (node.node_name, node_title(node.node_name)) for node in nodes
    )
    return ("good", text) if wf_run.status == COMPLETED or has_left else None
