"""Follows the failure of a Python workflow through its helpers, branches and child workflows into the task."""

from __future__ import annotations

from littlehorse._connection.reads import PERMISSION_DENIED, Call, ignoring
from littlehorse._definitions.spec_extensions import RAISE, TASK_FRAMES
from littlehorse._runs.fallback.tracebacks import with_frames
from littlehorse._runs.story.build import describe_run
from littlehorse._runs.story.model import ChildRun, Problem, Step, Story, Task
from littlehorse._runs.story.outcome import FAILED, cancellation_of, failure_path, problem_of
from littlehorse._runs.story.program import Frame
from littlehorse._runs.story.run_data import fetch_exception_fields, fetch_failed_steps, find_run
from littlehorse.model import ERROR, EXCEPTION

# Limit for failures that originate in child runs of child runs.
_DEPTH_MAX = 100


def failure_traceback(call: Call, story: Story) -> str:
    """Returns the traceback of a failed run as Python prints one; empty if the workflow has no source."""
    if story.program is None or story.status not in FAILED or story.cancellation is not None:
        return ""
    frames: list[Frame] = []
    problem: Problem | None = None
    for _ in range(_DEPTH_MAX):
        steps = list(failure_path(story))
        if not steps:
            break
        frames += _own_frames(story, [step for _, step in steps])
        thread, step = steps[-1]
        # Only the attempt has the traceback of a task.
        attempts = step.detail.attempts if isinstance(step.detail, Task) else ()
        problem = (attempts[-1].problem if attempts else None) or problem_of(step) or thread.error or problem
        child = _failed_child(call, step)
        if child is None:
            break
        story = child
    if problem is None:
        return ""
    return with_frames(problem.name, problem.message, frames, _task_frames(call, story))


def _own_frames(story: Story, path: list[Step]) -> list[Frame]:
    """Returns the frames in one run."""
    last = story.threads[0].steps[-1]
    if last.node == RAISE and last.frames:
        return list(last.frames)
    frames: list[Frame] = []
    for step in path:
        if step.kind == "exit" and step is not path[-1]:  # it only raises the failure of a later one again
            continue
        # The steps of a compiled branch have the frames of its start, too.
        is_complete = frames and step.frames and step.frames[0].function == frames[0].function
        frames = [*step.frames] if is_complete else [*frames, *step.frames]
    return frames


def _task_frames(call: Call, story: Story) -> str:
    """Returns the frames of the task whose business exception has ended a run; empty if there are none to read."""
    return str(fetch_exception_fields(call, story.id).get(TASK_FRAMES, "")) if story.status == "EXCEPTION" else ""


def _failed_child(call: Call, step: Step) -> Story | None:
    """Describes the child run for which a step has waited, if it failed and the caller may read it."""
    if not isinstance(step.detail, ChildRun) or not step.detail.is_awaited or step.detail.id is None:
        return None
    with ignoring(PERMISSION_DENIED):
        run = find_run(call, step.detail.id)
        if run is not None and run.status in (ERROR, EXCEPTION) and cancellation_of(run) is None:
            return describe_run(fetch_failed_steps(call, run))
    return None
