"""Notes where branches start, so that people can see them under the calls that have started them (03/E-2601)."""

from __future__ import annotations

import sys
from types import CodeType, FrameType

from littlehorse.durable.machine.scope import scope

Position = tuple[CodeType, int | None]
"""The code of a frame, and the block at which it continues."""

Start = tuple[int, list[Position], int, int, list[int]]
"""Branches that one line has started: the branch that was running, or 0 in a callback; the positions of its frames,
outermost first; how many of these frames are not in `scope.begun`; the line that the last one executes, or 0 if it
awaits; and the new branches."""


def note_start(branch: int) -> None:
    """Notes that the running code starts a branch. The frames that lead here no longer count as begun."""
    positions: list[Position] = []
    begun = scope.begun
    kept = -1
    for stack in scope.stacks:
        if stack[0].noun == "generator":  # a frame executes it in a statement, without awaiting it
            break
        for frame in stack:
            if id(frame) in begun:
                begun.remove(id(frame))
                kept = len(positions) if kept < 0 else kept
            positions.append((frame.step.__code__, frame.pc))
    running: FrameType | None = sys._getframe(1) if positions else None
    while running is not None and running.f_code is not positions[-1][0]:
        running = running.f_back
    line = 0 if running is None else running.f_lineno
    starter = 0 if scope.task is None else scope.task.branch
    starts = scope.starts
    if kept < 0 and starts and starts[-1][0] == starter and starts[-1][3] == line and starts[-1][1] == positions:
        starts[-1][4].append(branch)
    else:
        starts.append((starter, positions, len(positions) if kept < 0 else kept, line, [branch]))
