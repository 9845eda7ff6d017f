"""Reads how and where a run has failed. The server stores that (03/E-1220); only older runs need their steps."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from littlehorse._connection.admin.run_outcome_pb2 import OriginalFailure, RunOutcome
from littlehorse._definitions.spec_extensions import RAISE
from littlehorse._runs.fallback import messages
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.fallback.outcomes import derive_failure
from littlehorse._runs.fallback.tracebacks import (
    cause_in_stack_trace,
    in_one_line,
    reason_of,
    shortened,
    whole_reason_of,
)
from littlehorse._runs.story.model import Cancellation, Problem, Step, Story, Thread
from littlehorse._runs.story.resumable.step_context import added_field
from littlehorse._text.run_ids import run_name
from littlehorse.model import ERROR, EXCEPTION, LHErrorType, NodeRun, WfRun

FAILED = ("ERROR", "EXCEPTION")


@dataclass(frozen=True, slots=True)
class RootFailure:
    """The failure that has ended a run: the title of its step, its name, and its message in one line.

    Runs of a workflow that have the same `title`, `name` and `cause` have the same `cause_id`. If the failure has begun
    in a child run, `original_cause_id` is that of the run in which it did.
    """

    title: str
    name: str
    text: str
    cause: str
    cause_id: str
    original_cause_id: str
    outcome: RunOutcome


@dataclass(frozen=True, slots=True)
class FinalFailure:
    """The failure with which thread 0 has ended, which may be that of a handler; `problem` is None without its data."""

    thread: Thread
    step: Step
    problem: Problem | None


def outcome_of(run: WfRun, nodes: Sequence[NodeRun] = ()) -> RunOutcome:
    """Returns the outcome of a run; an empty one unless it has failed or was cancelled."""
    if run.status not in (ERROR, EXCEPTION):
        return RunOutcome()
    outcome = RunOutcome.FromString(added_field(run))
    outcome.kind = outcome.kind or messages.kind_of(run)
    if outcome.kind == RunOutcome.FAILED and not outcome.path:
        derive_failure(outcome, run, nodes)
    return outcome


def cancellation_of(run: WfRun) -> Cancellation | None:
    """Returns how the run was cancelled or replaced; None if it was not."""
    kind = outcome_of(run).kind
    if kind not in (RunOutcome.CANCELLED, RunOutcome.REPLACED):
        return None
    return Cancellation(RunOutcome.Kind.Name(kind).lower(), messages.cancellation_details(run))


def root_failure(run: WfRun, nodes: Sequence[NodeRun] = ()) -> RootFailure | None:
    """Returns the failure that has ended a run; None if there is none, or if it is unknown."""
    outcome = outcome_of(run, nodes)
    if not outcome.HasField("original"):
        return None
    original, workflow = outcome.original, run.wf_spec_id.name
    title, name, cause = original.step, original.name, _cause(original)
    original_id = ""
    if original.run != run_name(run.id):
        original_id = cause_id(original.wf_spec, title, name, cause)
        cause = f"{cause} at {title} in {original.wf_spec}"
        title = node_title(outcome.path[-1].node_name, workflow)
        name = "CHILD_FAILURE" if run.status == ERROR else name
    text = shortened(message_of(outcome))
    return RootFailure(title, name, text, cause, cause_id(workflow, title, name, cause), original_id, outcome)


def message_of(outcome: RunOutcome) -> str:
    """Returns the whole message of the original failure, in one line."""
    original = outcome.original
    if outcome.child and not f"{original.run}_".startswith(f"{outcome.child}_") and not original.earlier_step:
        return messages.own_error(whole_reason_of(original.message))  # the child has stored no outcome
    if original.exception or not _is_technical(original.name):
        return in_one_line(original.message)
    return whole_reason_of(messages.titled(original.name, original.message))


def _is_technical(failure_name: str) -> bool:
    return failure_name in LHErrorType.DESCRIPTOR.values_by_name


def _cause(original: OriginalFailure) -> str:
    """Returns what failures at one step have in common. It depends on their text only if no class is known."""
    if not original.exception and _is_technical(original.name):
        message = messages.titled(original.name, original.message)
        return cause_in_stack_trace(message) or messages.cause_of(reason_of(message))
    place = f" in {original.function}, line {original.line}" if original.line else ""
    if original.HasField("place"):  # a WfSpec has no lines
        place = f" in {original.step} (#{original.place + 1})"
    earlier = f" after {original.earlier_exception or 'a failure'} at {original.earlier_step}"
    if place or _is_technical(original.name):
        return f"{original.exception}{place}{earlier if original.earlier_step else ''}"
    return original.name


def cause_id(workflow: str, step: str, failure_name: str, cause: str) -> str:
    """Returns the short id of a cause. It is the same on every server."""
    return "c-" + hashlib.blake2b(f"{workflow}\n{step}\n{failure_name}\n{cause}".encode(), digest_size=4).hexdigest()


def failure_path(story: Story) -> Iterator[tuple[Thread, Step]]:
    """Yields the last step of thread 0, then those that have led to it, as far as the run description has them."""
    if story.cancellation is not None:
        yield from _cancelled_steps(story)
    threads = {it.number: it for it in story.threads}
    for place in story.outcome.path:
        if (thread := threads.get(place.thread_run_number)) is not None:
            yield from ((thread, it) for it in thread.steps if it.position == place.position)


def _cancelled_steps(story: Story) -> Iterator[tuple[Thread, Step]]:
    """Yields the step of thread 0 that a cancellation has reached, and the operation of a branch that it waited for."""
    main = story.threads[0]
    if not main.steps or (last := main.steps[-1]).kind != "exit":
        yield from ((main, it) for it in main.steps[-1:])
        return
    reached = (
        (thread, step)
        for thread in (story.threads if last.node == RAISE else (main,))
        for step in thread.steps
        if step.kind != "exit" and not step.role and any(it.problem.name == "cancelled" for it in step.failures)
    )
    thread, step = max(reached, key=lambda it: (it[1].ended or it[1].arrived).ToNanoseconds(), default=(main, last))
    if thread is not main:
        began = step.arrived.ToNanoseconds()
        joins = (it for it in main.steps if it.role == "join" and it.arrived.ToNanoseconds() <= began)
        yield main, max(joins, key=lambda it: it.position, default=last)
    yield thread, step


def final_failure(story: Story) -> FinalFailure | None:
    """Returns the failure with which thread 0 has ended; None if the run description lacks its step."""
    if story.status not in FAILED or not story.threads or not story.threads[0].steps:
        return None
    thread, step = story.threads[0], story.threads[0].steps[-1]
    for handler, its_step in list(failure_path(story))[1:]:
        if handler.role not in ("FAILURE_HANDLER", "INTERRUPT"):
            break
        thread, step = handler, its_step
    return FinalFailure(thread, step, problem_of(step) or thread.error)


def problem_of(step: Step) -> Problem | None:
    """Returns the last failure of a step."""
    return step.failures[-1].problem if step.failures else step.error
