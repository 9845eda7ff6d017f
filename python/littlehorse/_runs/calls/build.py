"""Builds the tree of calls from the records of a run."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from littlehorse._connection.reads import ABSENT_CODES, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, EXCEPTION, is_resumable
from littlehorse._runs.calls.interventions import add_interventions
from littlehorse._runs.calls.model import FAILED, CallNode, CallTree
from littlehorse._runs.calls.python_runs import PythonRun, Source
from littlehorse._runs.calls.records import RunRecords, Version, milliseconds, short_text
from littlehorse._runs.calls.thread_runs import ThreadedRun
from littlehorse._runs.story.outcome import cancellation_of, outcome_of
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import LHStatus, WfRun, WfSpec, WfSpecId

ROOT_ID = "run"

Definition = tuple[WfSpec, Program | None]
"""A version of a workflow and its source. The WfSpec has no threads if it was deleted or may not be read."""


def fetch_definition(call: Call, id: WfSpecId) -> Definition:
    """Fetches a version of a workflow with its source."""
    return find(call, RPC.GetWfSpec, id, *ABSENT_CODES) or WfSpec(id=id), fetch_program(call, id)


def call_tree(records: RunRecords, definition_of: Callable[[WfSpecId], Definition]) -> CallTree:
    """Returns the calls of a run. Its time and memory are proportional to the number of steps."""
    run = records.run

    @cache
    def definition(version: Version) -> Definition:
        return definition_of(WfSpecId(name=run.wf_spec_id.name, major_version=version[0], revision=version[1]))

    @cache
    def source(version: Version) -> Source:
        wf_spec, program = definition(version)
        return Source(version, program, is_standalone=_is_standalone(wf_spec))

    wf_spec, program = definition((run.wf_spec_id.major_version, run.wf_spec_id.revision))
    tree = CallTree(CallNode("workflow", run.wf_spec_id.name, id=ROOT_ID))
    if program is not None and (function := program.definition()) is not None:
        tree.root.frame = program.functions[0].frame(function.lineno)
    if is_resumable(wf_spec) or any(step.node == ACTIVATION_NODE for step in records.steps.values()):
        PythonRun(tree, records, source).build()
    else:
        ThreadedRun(tree, records, definition).build()
    _sum_up(tree, is_over=run.HasField("end_time"))
    _describe_end(tree, run)
    add_interventions(tree, records)
    return tree


def _is_standalone(wf_spec: WfSpec) -> bool:
    """Returns whether shortcuts execute the whole workflow. Only such a WfSpec declares the variable `EXCEPTION`."""
    variables = (variable for thread in wf_spec.thread_specs.values() for variable in thread.variable_defs)
    return any(variable.var_def.name == EXCEPTION for variable in variables)


def _sum_up(tree: CallTree, *, is_over: bool) -> None:
    """Removes the rows without steps, sorts the remaining rows by time, and derives their counts, status and ids."""
    for row in reversed(list(tree.root.walk())):
        if row.kind == "step":
            row.steps = 1
            row.failed = int(row.status in FAILED)
            row.open = int(row.ended is None)
        elif row.kind != "attempt":
            row.children = sorted((child for child in row.children if child.steps), key=_order)
            if row.children:
                _sum_up_children(row, is_over=is_over)
    depths = {tree.root: 0}
    for row in tree.root.walk():
        depth = depths[row] = depths[row.parent] + 1 if row.parent else 0
        if row.parent is not None and row.kind not in ("step", "attempt"):
            # The row has taken the id of its first child, so its depth makes the id unique.
            row.id = f"{row.id}~{depth}"
        tree.by_id[row.id] = row
    tree.by_step = {key: row for key, row in tree.by_step.items() if row in depths}


def _order(row: CallNode) -> tuple[int, bool]:
    """Sorts by time. A call that has failed without a step comes last, because `each` then starts no more calls."""
    return row.started, row.kind == "helper" and not row.children


def _sum_up_children(row: CallNode, *, is_over: bool) -> None:
    children = row.children
    row.steps = sum(child.steps for child in children)
    # An exception that only passes through a helper counts once.
    row.failed = sum(child.failed for child in children) or int(row.status in FAILED)
    row.open = sum(child.open for child in children)
    row.started = children[0].started
    if row.parent is not None:
        row.id = children[0].id
    is_open = any(child.ended is None for child in children) or (row.is_current and not is_over)
    if is_open:
        is_stopped = row.open and all(child.status == "HALTED" for child in children if child.open)
        row.status = "HALTED" if is_stopped else "RUNNING"
        return
    row.ended = max(child.ended or 0 for child in children)
    if row.status == "COMPLETED" and any(child.status == "HALTED" for child in children):
        row.status = "HALTED"


def _describe_end(tree: CallTree, run: WfRun) -> None:
    """Gives the root the state of the run, and marks the calls through which its failure has come."""
    root = tree.root
    root.status = "CANCELLED" if cancellation_of(run) else LHStatus.Name(run.status)
    root.started = milliseconds(run.start_time)
    root.ended = milliseconds(run.end_time) if run.HasField("end_time") else None
    if root.status == "COMPLETED" and run.thread_runs and run.thread_runs[0].output.WhichOneof("value"):
        root.result = short_text(run.thread_runs[0].output)
    if root.status not in FAILED:
        return
    root.is_handled = False
    outcome = outcome_of(run)
    for place in outcome.path[:1] if outcome.original.earlier_step else outcome.path:
        if (row := tree.by_step.get((place.thread_run_number, place.position))) is not None:
            for above in (row, *row.ancestors()):
                above.status = above.status if above.status in FAILED else root.status
                above.is_handled = False
