"""Finds where a failed run has to be rescued, and the failure that people would call its cause."""

from __future__ import annotations

from dataclasses import dataclass, replace

from littlehorse.runs.story.error_causes import cause_of, node_title
from littlehorse.runs.story.final_failure import FAILED, failure_path, final_failure, origin_of, problem_of
from littlehorse.runs.story.generated_names import is_internal
from littlehorse.runs.story.model import Step, Story, Thread
from littlehorse.runs.story.tracebacks import reason_of

# Kinds of steps that fail because another thread failed.
_DERIVED_FAILURES = ("wait_for_threads", "exit")


@dataclass(frozen=True, slots=True)
class RootFailure:
    """The failure that ended a run: the purpose of its step, its name, and its reason in one line.

    `thread` and `step` are those to rescue. Threads that failed because of them are rescued, too (03/E-735). For a
    branch of a resumable WfSpec, thread 0 is rescued instead.
    """

    thread: Thread
    step: Step
    title: str
    name: str
    text: str
    node: str
    """The node whose title is `title`."""

    @property
    def cause(self) -> str:
        """Text without the parts that differ between runs with the same cause."""
        return cause_of(self.text)


def root_failure(story: Story) -> RootFailure | None:
    """Returns the failure that ended a run; None if it is unknown."""
    found = _root(story, story.threads[0]) if story.threads else None
    if found is None:
        return None
    thread, step = found
    # A handler of the failure may have failed itself, with a name and a message of its own.
    others = tuple(other for other in story.threads if other is not thread)
    final = final_failure(replace(story, threads=(thread, *others)))
    last, problem = (step, None) if final is None else (final.step, final.problem)
    if story.program is not None or is_internal(step.node):
        # The server rescues the step whose failure a Python workflow has raised again.
        *_, (thread, step) = failure_path(story)
        last = step
        problem = problem if story.cancellation else problem_of(step) or problem
    text = "" if problem is None else reason_of(problem.message)
    # The row of a long run lacks the step at which its failure began.
    node = last.origin.node if last.origin and origin_of(story, last) is None else last.node
    name = last.status if problem is None else problem.name
    return RootFailure(thread, step, node_title(node, story.wf_spec.name), name, text, node)


def _root(story: Story, thread: Thread) -> tuple[Thread, Step] | None:
    """Returns the last failed step of this thread, or of the child thread that made it fail."""
    step = next((step for step in reversed(thread.steps) if step.status in FAILED), None)
    if step is None:
        return None
    if step.kind in _DERIVED_FAILURES and story.cancellation is None:
        for other in story.threads:
            if other.number > thread.number and other.status in FAILED and _parent(other) == thread.number:
                return _root(story, other) or (thread, step)
    return thread, step


def _parent(thread: Thread) -> int | None:
    return None if thread.origin is None else thread.origin.thread
