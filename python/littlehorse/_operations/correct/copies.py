"""Finds the child runs and threads that got a copy of a variable at their start. A correction does not reach them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from google.protobuf.message import Message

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
from littlehorse.runs.story.run_data import Call, find_run, list_node_runs


@dataclass(frozen=True, slots=True)
class Copy:
    """A variable of a child run or of a thread, whose first value was computed from a variable of its parent."""

    wf_run_id: WfRunId
    thread: int
    name: str


def open_copies(call: Call, run: WfRun, variable: str) -> Iterator[Copy]:
    """Yields the copies of a variable in child runs and threads that can still continue."""
    wf_spec: WfSpec = call("GetWfSpec", run.wf_spec_id)
    passed = {
        (thread_name, node_name): names
        for thread_name, thread in wf_spec.thread_specs.items()
        for node_name, node in thread.nodes.items()
        if (names := sorted(name for name, source in _inputs(node).items() if reads(source, variable)))
    }
    for step in list_node_runs(call, run.id) if passed else ():
        if copied := passed.get((step.thread_spec_name, step.node_name)):
            for wf_run_id, thread in _open_children(call, run, step):
                yield from (Copy(wf_run_id, thread, name) for name in copied)


def _inputs(node: Node) -> Mapping[str, VariableAssignment]:
    return node.run_child_wf.inputs or node.start_thread.variables or node.start_multiple_threads.variables


def reads(part: object, variable: str) -> bool:
    """Returns whether an assignment, or a part of it, reads the variable."""
    if isinstance(part, VariableAssignment) and part.variable_name == variable:
        return True
    if isinstance(part, Message):
        return any(reads(value, variable) for field, value in part.ListFields() if field.message_type is not None)
    if isinstance(part, Mapping):
        return any(reads(value, variable) for value in part.values())
    return isinstance(part, Sequence) and not isinstance(part, (str, bytes)) and any(reads(it, variable) for it in part)


def _open_children(call: Call, run: WfRun, step: NodeRun) -> list[tuple[WfRunId, int]]:
    """Returns the runs and threads that a step has started, unless they have ended for good."""
    if step.run_child_wf.child_wf_run_id.HasField("parent_wf_run_id"):
        child = find_run(call, step.run_child_wf.child_wf_run_id)
        return [] if child is None or child.status in (COMPLETED, EXCEPTION) else [(child.id, 0)]
    # 0 is the value of an unset field here, since no step starts thread 0.
    started = {*step.start_multiple_threads.child_thread_ids, step.start_thread.child_thread_id} - {0}
    threads = (thread for thread in run.thread_runs if thread.status not in (COMPLETED, EXCEPTION))
    return [(run.id, thread.number) for thread in threads if thread.number in started]
