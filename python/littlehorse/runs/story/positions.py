"""Finds the lines of a Python workflow at which the threads of a run stand."""

from __future__ import annotations

from dataclasses import dataclass

from littlehorse.runs.story.final_failure import FAILED, failure_path
from littlehorse.runs.story.model import Step, Story, Thread
from littlehorse.runs.story.program import Frame


@dataclass(frozen=True, slots=True)
class Position:
    """The step at which a thread is `running`, `stopped` or `failed`, or was `cancelled` or `replaced`."""

    thread: int
    position: int
    state: str
    frames: tuple[Frame, ...]


def positions(story: Story) -> list[Position]:
    """Returns where the threads stand, or where the failure of the run arose; nothing for a completed run.

    A thread that still has an older version than the run has no position in its source.
    """
    found: list[tuple[Thread, Step, str]] = []
    if story.status in FAILED:
        state = "failed" if story.cancellation is None else story.cancellation.name
        found = [(thread, step, state) for thread, step in failure_path(story)]
    elif story.status != "COMPLETED":
        # A thread that is halted without a stop waits for a handler, or has lost a race.
        open_threads = (it for it in story.threads if it.steps and it.status not in ("COMPLETED", *FAILED))
        found = [
            (thread, thread.steps[-1], "stopped" if thread.is_stopped else "running")
            for thread in open_threads
            if thread.is_stopped or not any(it.startswith("its parent stopped waiting") for it in thread.halted_by)
        ]
    known = set() if story.program is None else set(story.program.frames.values())
    return [
        Position(thread.number, step.position, state, step.frames)
        for thread, step, state in found
        if step.frames and step.frames in known
    ]
