"""Finds the failure that ended a run. A handler may have failed itself, with a name and a message of its own."""

from __future__ import annotations

from dataclasses import dataclass

from littlehorse.story.model import Problem, Step, Story, Thread, ThreadOrigin

FAILED = ("ERROR", "EXCEPTION")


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
        problem = step.failures[-1].problem if step.failures else step.error
        found = FinalFailure(thread, step, problem or thread.error)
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
