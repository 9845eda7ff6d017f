"""Builds the description of a WfRun from the data of the server."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise

from littlehorse._definitions.spec_extensions import RAISE, RAISED_AT
from littlehorse._runs.fallback.names import is_branch, is_generated, is_internal, without_edges
from littlehorse._runs.story.function_steps import as_call
from littlehorse._runs.story.model import (
    STOPPED,
    AwaitedThreads,
    Failure,
    NamedValue,
    Problem,
    Step,
    Story,
    Task,
    Thread,
    ThreadOrigin,
    UnclaimedEvent,
)
from littlehorse._runs.story.outcome import cancellation_of, outcome_of
from littlehorse._runs.story.program import thread_title, variable_title
from littlehorse._runs.story.python_values import raised_in, raising_function, readable
from littlehorse._runs.story.resumable.branches import arranged, branch_title, without_repeated_waits
from littlehorse._runs.story.resumable.step_context import context_of
from littlehorse._runs.story.run_data import RunData
from littlehorse._runs.story.step_details import StepDetails, is_dropped_wait, optional, problem, turn_of
from littlehorse.model import (
    LHStatus,
    NodeRun,
    ThreadHaltReason,
    ThreadRun,
    ThreadType,
    Variable,
)

# Kinds of nodes that do nothing themselves. A NOP node has no kind.
_PASSING_KINDS = ("entrypoint", "exit", "nop")


def describe_run(data: RunData) -> Story:
    """Returns what happened in the run, in order. Missing data leads to missing parts, not to errors."""
    run, details = data.run, StepDetails(data)
    threads = sorted([*run.thread_runs, *data.archived], key=lambda thread: thread.number)
    nodes: dict[int, list[NodeRun]] = defaultdict(list)
    for node in sorted(data.nodes, key=lambda node: node.id.position):
        nodes[node.id.thread_run_number].append(node)
    variables: dict[int, list[Variable]] = defaultdict(list)
    for variable in sorted(data.variables, key=lambda variable: variable.id.name):
        variables[variable.id.thread_run_number].append(variable)
    parents = {thread.parent_thread_id for thread in threads}
    threads = [it for it in threads if it.number in parents or not _is_hidden(it, nodes[it.number])]
    origins = _origins(threads, nodes)
    described = tuple(
        _thread(thread, nodes[thread.number], variables[thread.number], origins.get(thread.number), details, data)
        for thread in threads
    )
    described = tuple(arranged(described))
    statuses = {thread.number: thread.shown_status for thread in described if thread.raised}
    return Story(
        id=run.id,
        wf_spec=run.wf_spec_id,
        status=LHStatus.Name(run.status),
        started=run.start_time,
        # A failed run keeps its end while its rescue waits for a limit.
        ended=None if run.status == LHStatus.STARTING else optional(run, "end_time"),
        threads=tuple(_with_awaited(thread, statuses) for thread in described) if statuses else described,
        unclaimed_events=tuple(
            UnclaimedEvent(event.id.external_event_def_id.name, event.id.guid, event.created_at, event.content)
            for event in data.events
            if not event.claimed
        ),
        turn=turn_of(data),
        starts_at=data.starts_at,
        starts_after=data.starts_after,
        blocked_handlers=tuple(dict.fromkeys(handler.event.partition("/")[0] for handler in data.blocked_handlers)),
        cancellation=cancellation_of(run),
        program=data.program(run.wf_spec_id),
        outcome=outcome_of(run, data.nodes),
    )


def _is_hidden(thread: ThreadRun, nodes: list[NodeRun]) -> bool:
    """Returns whether a thread is a generated one without steps of the source, and nothing has gone wrong in it."""
    is_busy = any(node.HasField("task") and not node.HasField("end_time") for node in nodes)
    return (
        is_generated(thread.thread_spec_name)
        and thread.status not in (LHStatus.ERROR, LHStatus.EXCEPTION)
        and not is_busy
        and all(is_internal(node.node_name) for node in nodes)
        and _raised(thread) is None
    )


def _raised(thread: ThreadRun) -> Problem | None:
    return raised_in(thread.output) if is_generated(thread.thread_spec_name) or is_branch(thread) else None


def _with_awaited(thread: Thread, statuses: dict[int, str]) -> Thread:
    """Returns a thread whose steps show these statuses for the threads that they wait for."""

    def updated(step: Step) -> Step:
        if not isinstance(step.detail, AwaitedThreads):
            return step
        awaited = (replace(it, status=statuses.get(it.number, it.status)) for it in step.detail.threads)
        return replace(step, detail=AwaitedThreads(tuple(awaited)))

    return replace(thread, steps=tuple(map(updated, thread.steps)))


def _thread(
    thread: ThreadRun,
    nodes: list[NodeRun],
    variables: list[Variable],
    origin: ThreadOrigin | None,
    details: StepDetails,
    data: RunData,
) -> Thread:
    program = data.program(thread.wf_spec_id)
    titles = ((variable_title(program, it.id.name), it.value) for it in variables)
    steps = _steps(thread, nodes, details, data)
    # After a migration, the name of a node may belong to another line.
    if program and steps and not data.run.old_wf_spec_versions and (node := _raising_node(steps[-1], variables)):
        steps[-1] = replace(steps[-1], frames=program.frames_of(thread.thread_spec_name, node))
    error = without_edges(thread.error_message) if program else thread.error_message
    raised = _raised(thread)
    # The result of a run has the form of its annotation.
    output = readable(thread.output) if program and thread.number else thread.output
    return Thread(
        number=thread.number,
        name=thread.thread_spec_name,
        role=ThreadType.Name(thread.type),
        status=LHStatus.Name(thread.status),
        started=thread.start_time,
        ended=optional(thread, "end_time"),
        error=problem(LHStatus.Name(thread.status), error) if error else None,
        halted_by=tuple(_halt_text(reason) for reason in thread.halt_reasons),
        variables=tuple(
            NamedValue(title, readable(it) if program else it) for title, it in titles if title is not None
        ),
        output=output if thread.HasField("output") and raised is None else None,
        steps=tuple(steps),
        origin=origin,
        is_stopped=details.stops.is_stopped(thread),
        title=branch_title(steps, raising_function(thread.output), program)
        if is_branch(thread)
        else thread_title(program, thread.thread_spec_name),
        raised=raised,
        is_abandoned=any(it.HasField("halted_by_parent") for it in thread.halt_reasons),
        is_branch=is_branch(thread),
    )


def _steps(thread: ThreadRun, nodes: list[NodeRun], details: StepDetails, data: RunData) -> list[Step]:
    steps = [_step(node, details, data) for node in nodes]
    for at, (start, wait) in enumerate(pairwise(steps), 1):
        # An activation chooses only the first of the two nodes of a child run.
        if start.is_in_call and (start.kind, wait.kind) == ("run_child_wf", "wait_for_child_wf") and start.passes_on:
            steps[at] = replace(wait, frames=start.frames, is_in_call=True)
    program = data.program(thread.wf_spec_id)
    if program and data.traceback and steps and steps[-1].node == RAISE:
        frames = tuple(map(program.frame_at, data.traceback))
        steps[-1] = replace(steps[-1], frames=frames, name=frames[-1].function)
    return without_repeated_waits(steps)


def _raising_node(step: Step, variables: list[Variable]) -> str | None:
    """Returns the node at which the workflow has raised the failure of an exit, if that came through a `try`."""
    if step.kind != "exit" or not step.failures:
        return None
    found = step.failures[-1].problem
    texts = (it.value.json_obj for it in variables if is_generated(it.id.name) and RAISED_AT in it.value.json_obj)
    nodes = {
        it[RAISED_AT]
        for it in map(json.loads, texts)
        if RAISED_AT in it and it.get("name") == found.name and str(it.get("text", "")) in found.message
    }
    return str(nodes.pop()) if len(nodes) == 1 else None


def _step(node: NodeRun, details: StepDetails, data: RunData) -> Step:
    kind = node.WhichOneof("node_type") or "nop"
    program, info = data.program(node.wf_spec_id), data.step_info(node)
    title, role, internal = info.title, info.role, info.is_internal
    # `str` leaves a message as it is: the edges in a builder's errors are the user's own.
    shown = without_edges if program or is_internal(node.node_name) else str
    failures = tuple(
        Failure(problem(failure.failure_name, shown(failure.message), failure.content), failure.was_properly_handled)
        # The end of a cancelled run has the workflow's CancelledError first.
        for failure in (node.failures[-1:] if node.node_name == RAISE else node.failures)
    )
    error = "" if any(it.message == node.error_message for it in node.failures) else node.error_message
    status = LHStatus.Name(node.status)
    is_plain = (kind in _PASSING_KINDS and status == "COMPLETED") or (internal and status in ("COMPLETED", "HALTED"))
    if is_dropped_wait(role, node):
        status, failures, is_plain = "HALTED", (), True
    detail = details.of(node)
    if isinstance(detail, Task):
        detail = as_call(detail, title)
    return Step(
        position=node.id.position,
        node=node.node_name,
        kind=kind,
        status=status,
        arrived=node.arrival_time,
        ended=optional(node, "end_time"),
        detail=detail,
        failures=failures,
        error=problem(status, shown(error)) if error else None,
        passes_on=is_plain and not error and not failures,
        name=title,
        frames=() if program is None else program.frames_of_step(node),
        role=role,
        is_in_call=bool(context_of(node).call_path),
        is_internal=internal,
        added_at=info.added_at,
    )


def _origins(threads: list[ThreadRun], nodes: dict[int, list[NodeRun]]) -> dict[int, ThreadOrigin]:
    """Returns the origin of each thread: the step that started it if that is known, else its parent."""
    origins: dict[int, ThreadOrigin] = {}
    numbers = {thread.number for thread in threads}
    for thread_nodes in nodes.values():
        for node in thread_nodes:
            for number in threads_of(node):
                # A thread has a greater number than the one that started it. This check prevents cycles.
                if node.id.thread_run_number in numbers and number > node.id.thread_run_number:
                    origins.setdefault(number, ThreadOrigin(node.id.thread_run_number, node.id.position))
    for thread in threads:
        if thread.HasField("parent_thread_id") and thread.parent_thread_id in numbers:
            origins.setdefault(thread.number, ThreadOrigin(thread.parent_thread_id, None))
    return origins


def threads_of(node: NodeRun) -> Iterator[int]:
    """Yields the threads that this step started, or that handle its failures."""
    case = node.WhichOneof("node_type")
    if case == "start_thread" and node.start_thread.HasField("child_thread_id"):
        yield node.start_thread.child_thread_id
    if case == "start_multiple_threads":
        yield from node.start_multiple_threads.child_thread_ids
    if case == "wait_for_threads":
        for waiting in node.wait_for_threads.threads:
            if waiting.HasField("failure_handler_thread_run_id"):
                yield waiting.failure_handler_thread_run_id
    for failure in node.failures:
        if failure.HasField("failure_handler_threadrun_id"):
            yield failure.failure_handler_threadrun_id
    yield from node.failure_handler_ids


def _halt_text(reason: ThreadHaltReason) -> str:
    case = reason.WhichOneof("reason")
    if case == "manual_halt":
        return STOPPED
    if case == "parent_halted":
        return f"its parent, thread {reason.parent_halted.parent_thread_id}, is halted"
    if case == "interrupted":
        return f"interrupted, thread {reason.interrupted.interrupt_thread_id} handles it"
    if case == "pending_interrupt":
        return f"about to be interrupted by {reason.pending_interrupt.external_event_id.external_event_def_id.name}"
    if case == "pending_failure":
        return f"about to handle the failure of node {reason.pending_failure.node_run_position}"
    if case == "handling_failure":
        return f"thread {reason.handling_failure.handler_thread_id} handles its failure"
    if case == "halted_by_parent":
        return f"its parent stopped waiting at node {reason.halted_by_parent.waiting_node_run_position}"
    return "unknown reason"
