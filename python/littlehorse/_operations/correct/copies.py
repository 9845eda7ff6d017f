"""Finds the child runs and threads that got a copy of a variable at their start. A correction does not reach them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

from littlehorse._connection.admin.admin_pb2 import VariableCorrection
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.correct.kept_values import arguments_with, reads
from littlehorse._runs.story.resumable.step_context import context_of
from littlehorse._runs.story.run_data import fetch_program, find_run, list_node_runs
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    COMPLETED,
    EXCEPTION,
    Node,
    NodeRun,
    VariableAssignment,
    WfRun,
    WfRunId,
    WfSpec,
)

# Maximum number of copies of a variable that are named. A run may have thousands of child runs.
COPIES_MAX = 5


@dataclass(frozen=True, slots=True)
class Copy:
    """A variable of a child run or of a thread, whose first value was computed from a variable of its parent."""

    wf_run_id: WfRunId
    thread: int
    name: str | None
    """None if a worker has computed the arguments of the child run, so that the WfSpec does not say which it is."""


def describe_copies(call: Call, run: WfRun, correction: VariableCorrection) -> list[str]:
    """Returns a sentence, without a full stop, for each child run or thread that keeps the old value."""
    copies = list(islice(open_copies(call, run, correction.name, correction), COPIES_MAX + 1))
    sentences = []
    for copy in copies[:COPIES_MAX]:
        id = run_name(copy.wf_run_id)
        holder, flag = (f"Thread {copy.thread}", f" --thread {copy.thread}") if copy.thread else (f"Child run {id}", "")
        what = "an input" if copy.name is None else f"its {copy.name}"
        sentences.append(
            f"{holder} got {what} from {correction.name} at its start, and keeps it. "
            f"To correct it: lh variables set {id} {copy.name or 'NAME'} VALUE{flag}"
        )
    return sentences + (["Further copies are not listed"] if len(copies) > COPIES_MAX else [])


def open_copies(call: Call, run: WfRun, variable: str, correction: VariableCorrection | None = None) -> Iterator[Copy]:
    """Yields the copies in child runs and threads that can still continue, except those made after `correction`."""
    wf_spec: WfSpec = call(RPC.GetWfSpec, run.wf_spec_id)
    program = fetch_program(call, run.wf_spec_id)
    passed: dict[tuple[str, str], list[str | None]] = {}
    for thread_name, thread_spec in wf_spec.thread_specs.items():
        for node_name, node in thread_spec.nodes.items():
            if names := sorted(name for name, source in _inputs(node).items() if reads(source, variable)):
                passed[thread_name, node_name] = [*names]
            elif program and node.HasField("run_child_wf") and arguments_with(program, node_name, variable):
                passed[thread_name, node_name] = [None]
    for step in list_node_runs(call, run.id) if passed else ():
        copied = passed.get((step.thread_spec_name, step.node_name))
        if copied and (correction is None or _has_old_inputs(step, correction)):
            for wf_run_id, thread in _open_children(call, run, step):
                yield from (Copy(wf_run_id, thread, name) for name in copied)


def _has_old_inputs(step: NodeRun, correction: VariableCorrection) -> bool:
    """The first step of a rerun has the time of its corrections, and has old inputs only if a worker had chosen it."""
    began, corrected = step.arrival_time.ToMilliseconds(), correction.time.ToMilliseconds()
    return began < corrected or (began == corrected and bool(context_of(step).branch))


def _inputs(node: Node) -> Mapping[str, VariableAssignment]:
    return node.run_child_wf.inputs or node.start_thread.variables or node.start_multiple_threads.variables


def _open_children(call: Call, run: WfRun, step: NodeRun) -> list[tuple[WfRunId, int]]:
    """Returns the runs and threads that a step has started, unless they have ended for good."""
    if step.run_child_wf.child_wf_run_id.HasField("parent_wf_run_id"):
        child = find_run(call, step.run_child_wf.child_wf_run_id)
        return [] if child is None or child.status in (COMPLETED, EXCEPTION) else [(child.id, 0)]
    # 0 is the value of an unset field here, since no step starts thread 0.
    started = {*step.start_multiple_threads.child_thread_ids, step.start_thread.child_thread_id} - {0}
    threads = (thread for thread in run.thread_runs if thread.status not in (COMPLETED, EXCEPTION))
    return [(run.id, thread.number) for thread in threads if thread.number in started]
