"""Builds the story of a WfRun from the data of the server."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from littlehorse.model import (
    LHStatus,
    NodeRun,
    ThreadHaltReason,
    ThreadRun,
    ThreadType,
    Variable,
)
from littlehorse.story.model import Failure, NamedValue, Step, Story, Thread, ThreadOrigin, UnclaimedEvent
from littlehorse.story.run_data import RunData
from littlehorse.story.step_details import StepDetails, optional, problem, turn_of
from littlehorse.story.stops import cancellation_of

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
    origins = _origins(threads, nodes)
    return Story(
        id=run.id,
        wf_spec=run.wf_spec_id,
        status=LHStatus.Name(run.status),
        started=run.start_time,
        # A failed run keeps its end while its rescue waits for a limit.
        ended=None if run.status == LHStatus.STARTING else optional(run, "end_time"),
        threads=tuple(
            _thread(thread, nodes[thread.number], variables[thread.number], origins.get(thread.number), details)
            for thread in threads
        ),
        unclaimed_events=tuple(
            UnclaimedEvent(event.id.external_event_def_id.name, event.id.guid, event.created_at, event.content)
            for event in data.events
            if not event.claimed
        ),
        turn=turn_of(data),
        cancellation=cancellation_of(run),
    )


def _thread(
    thread: ThreadRun,
    nodes: list[NodeRun],
    variables: list[Variable],
    origin: ThreadOrigin | None,
    details: StepDetails,
) -> Thread:
    return Thread(
        number=thread.number,
        name=thread.thread_spec_name,
        role=ThreadType.Name(thread.type),
        status=LHStatus.Name(thread.status),
        started=thread.start_time,
        ended=optional(thread, "end_time"),
        error=problem(LHStatus.Name(thread.status), thread.error_message) if thread.error_message else None,
        halted_by=tuple(_halt_text(reason) for reason in thread.halt_reasons),
        variables=tuple(NamedValue(variable.id.name, variable.value) for variable in variables),
        output=optional(thread, "output"),
        steps=tuple(_step(node, details) for node in nodes),
        origin=origin,
        is_stopped=details.stops.is_stopped(thread),
    )


def _step(node: NodeRun, details: StepDetails) -> Step:
    kind = node.WhichOneof("node_type") or "nop"
    failures = tuple(
        Failure(problem(failure.failure_name, failure.message, failure.content), failure.was_properly_handled)
        for failure in node.failures
    )
    failure_messages = {failure.message for failure in node.failures}
    status = LHStatus.Name(node.status)
    return Step(
        position=node.id.position,
        node=node.node_name,
        kind=kind,
        status=status,
        arrived=node.arrival_time,
        ended=optional(node, "end_time"),
        detail=details.of(node),
        failures=failures,
        error=problem(status, node.error_message)
        if node.error_message and node.error_message not in failure_messages
        else None,
        passes_on=kind in _PASSING_KINDS and status == "COMPLETED" and not node.error_message and not failures,
    )


def _origins(threads: list[ThreadRun], nodes: dict[int, list[NodeRun]]) -> dict[int, ThreadOrigin]:
    """Returns the origin of each thread: the step that started it if that is known, else its parent."""
    origins: dict[int, ThreadOrigin] = {}
    numbers = {thread.number for thread in threads}
    for thread_nodes in nodes.values():
        for node in thread_nodes:
            for number in _threads_of(node):
                # A thread has a greater number than the one that started it. This check prevents cycles.
                if node.id.thread_run_number in numbers and number > node.id.thread_run_number:
                    origins.setdefault(number, ThreadOrigin(node.id.thread_run_number, node.id.position))
    for thread in threads:
        if thread.HasField("parent_thread_id") and thread.parent_thread_id in numbers:
            origins.setdefault(thread.number, ThreadOrigin(thread.parent_thread_id, None))
    return origins


def _threads_of(node: NodeRun) -> Iterator[int]:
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
        return "stopped from outside"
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
