"""Finds the lines of a Python workflow at which the threads of a run stand."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple

from littlehorse._runs.story.model import Step, Story, Thread
from littlehorse._runs.story.outcome import FAILED, failure_path
from littlehorse._runs.story.program import Frame


@dataclass(frozen=True, slots=True)
class Position:
    """The step at which a thread is `running`, `stopped` or `failed`, or was `cancelled` or `replaced`."""

    thread: int
    position: int
    state: str
    frames: tuple[Frame, ...]


class _Standing(NamedTuple):
    """The step at which a thread stands, and its state there."""

    thread: Thread
    step: Step
    state: str


def positions(story: Story) -> list[Position]:
    """Returns where the threads stand, or where the failure of the run arose; nothing for a completed run.

    A thread that still has an older version than the run has no position in its source.
    """
    found: list[_Standing] = []
    if story.status in FAILED:
        state = "failed" if story.cancellation is None else story.cancellation.name
        path = list(failure_path(story))
        # An exit only passes on the failure of an earlier step of its thread.
        last = {thread.number: (thread, step) for thread, step in path}
        found = [_Standing(thread, step, state) for thread, step in last.values()]
    elif story.status != "COMPLETED":
        # A thread that is halted without a stop waits for a handler, or has lost a race.
        open_threads = (it for it in story.threads if it.steps and it.status not in ("COMPLETED", *FAILED))
        found = [
            _Standing(thread, _current(thread), "stopped" if thread.is_stopped else "running")
            for thread in open_threads
            if thread.is_stopped or not thread.is_abandoned
        ]
    program = story.program
    known = (
        Position(thread.number, step.position, state, tuple(takewhile(program.has_frame, step.frames)))
        for thread, step, state in found
        if program is not None and step.role not in ("deadline", "handler")
    )
    return [it for it in known if it.frames]


def _current(thread: Thread) -> Step:
    """Returns the last step of a thread. An activation has no line, so the step before it stands for it."""
    return next((it for it in reversed(thread.steps) if it.role != "activation"), thread.steps[-1])
