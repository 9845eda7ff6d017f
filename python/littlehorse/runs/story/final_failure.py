"""Finds the failure that ended a run. A handler may have failed itself, with a name and a message of its own."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse.definitions.spec_extensions import RAISE
from littlehorse.runs.story.model import AwaitedThreads, Problem, Step, Story, Thread, ThreadOrigin

FAILED = ("ERROR", "EXCEPTION")
_MASK = ": *****"


@dataclass(frozen=True, slots=True)
class FinalFailure:
    """The failure that ended a run; `problem` is None if the data of the step is missing."""

    thread: Thread
    step: Step
    problem: Problem | None


def final_failure(story: Story) -> FinalFailure | None:
    """Returns the failure that ended the run; None if no step of its first thread has failed."""
    found: FinalFailure | None = None
    thread = story.threads[0] if story.threads else None
    while thread is not None:
        step = next((step for step in reversed(thread.steps) if step.status in FAILED), None)
        if step is None:
            break
        found = FinalFailure(thread, step, problem_of(step) or thread.error)
        thread = None if story.cancellation else _failed_handler(story, thread, step)
    return found


def _failed_handler(story: Story, thread: Thread, step: Step) -> Thread | None:
    """Returns the handler of a step's failure, or of an interrupt of its thread, if it failed itself."""
    for each in reversed(story.threads):
        # A handler has a greater number than the thread that it serves. This check prevents cycles.
        if each.status not in FAILED or each.origin is None or each.number <= thread.number:
            continue
        is_of_step = each.role == "FAILURE_HANDLER" and each.origin == ThreadOrigin(thread.number, step.position)
        if is_of_step or (each.role == "INTERRUPT" and each.origin.thread == thread.number):
            return each
    return None


def failure_path(story: Story) -> Iterator[tuple[Thread, Step]]:
    """Yields the step at which the failure of a run arose in its first thread, then those in the threads below."""
    failure = final_failure(story)
    found = None if failure is None else (failure.thread, failure.step)
    if found is not None and found[1].node == RAISE:
        yield from _path_of_exception(story, *found)
        return
    while found is not None:
        found = _first_raise(story, *found)
        yield found
        found = _failed_branch(story, *found)


def origin_of(story: Story, step: Step) -> tuple[Thread, Step] | None:
    """Returns the operation whose failure has led to that of this step, if the story has it."""
    if (origin := step.origin) is None:
        return None
    threads = (it for it in story.threads if it.number == origin.thread)
    return next(((thread, it) for thread in threads for it in thread.steps if it.position == origin.position), None)


def _path_of_exception(story: Story, main: Thread, last: Step) -> Iterator[tuple[Thread, Step]]:
    """Does the same for a resumable WfSpec. An exception that the workflow has raised itself arose at the last step."""
    found = origin_of(story, last) if story.cancellation is None else _cancelled_step(story)
    if found is not None and story.cancellation is None and not _is_same(problem_of(found[1]), problem_of(last)):
        found = None
    if found is None or found[0] is not main:
        # A cancellation has no traceback.
        began = (found[1] if found else last).arrived.ToNanoseconds()
        waits = (it for it in reversed(main.steps) if it.role == "join" and it.arrived.ToNanoseconds() <= began)
        yield main, next(waits, last) if found and not last.frames else last
    if found is not None:
        yield found


def _is_same(first: Problem | None, last: Problem | None) -> bool:
    """Returns whether a failure is an earlier one. The workflow may have masked its message."""
    if first is None or last is None or first.name != last.name:
        return False
    return first.message == last.message or last.message.endswith(_MASK)


def _cancelled_step(story: Story) -> tuple[Thread, Step] | None:
    """Returns the operation that was cancelled last."""
    steps = (
        (thread, step)
        for thread in story.threads
        for step in thread.steps
        if step.node != RAISE and not step.role and any(it.problem.name == "cancelled" for it in step.failures)
    )
    return max(steps, key=lambda it: (it[1].ended or it[1].arrived).ToNanoseconds(), default=None)


def problem_of(step: Step) -> Problem | None:
    """Returns the last failure of a step."""
    return step.failures[-1].problem if step.failures else step.error


def _first_raise(story: Story, thread: Thread, step: Step) -> tuple[Thread, Step]:
    """Returns the step whose failure an exit raises again, e.g. after `finally`; otherwise the step itself."""
    problem = problem_of(step)
    if step.kind != "exit" or problem is None:
        return thread, step
    if story.cancellation is not None:
        reached = (it for it in reversed(thread.steps[:-1]) if any(f.problem.name == problem.name for f in it.failures))
        return thread, next(reached, step)
    # A branch may keep its failure in a variable, from which its parent raises it.
    for other in (thread, *(it for it in story.threads if it.number > thread.number)):
        for earlier in reversed(other.steps):
            is_same = any(
                (it.problem.name, it.problem.message) == (problem.name, problem.message) for it in earlier.failures
            )
            if is_same and earlier.kind != "exit":
                return other, earlier
    return thread, step


def _failed_branch(story: Story, thread: Thread, step: Step) -> tuple[Thread, Step] | None:
    """Returns the last step of the awaited thread that failed first."""
    awaited = {it.number for it in step.detail.threads} if isinstance(step.detail, AwaitedThreads) else set()
    failed = [it for it in story.threads if it.number in awaited and it.number > thread.number and it.status in FAILED]
    first = min(failed, key=lambda it: (it.ended or it.started).ToNanoseconds(), default=None)
    return None if first is None or not first.steps else (first, first.steps[-1])
