"""Notes where branches start and fail, so that people see them under the calls that have started them (03/E-2601).

If a helper calls `gather`, the dashboard shows the new branches under that call of the helper. The stack of a new task
does not show who has started it, so the stack of the starter is noted in `scope.starts`. `activation/call_trace.py`
turns these notes into a message.
"""

from __future__ import annotations

import sys
from types import CodeType, FrameType
from typing import NamedTuple

from littlehorse.durable.machine.scope import scope

Position = tuple[CodeType, int | None]
"""The code of a frame, and the block at which it continues."""

Start = tuple[int, list[Position], int, int, list[int]]
"""The branches that one line has started. The items are:

1. the branch that was running, or 0 in a callback,
2. the positions of that branch's frames, outermost first,
3. the number of these frames that are not new, which means not in `scope.begun`,
4. the line that the innermost frame executes, or 0 if that frame awaits, and
5. the numbers of the new branches."""


class FailedCall(NamedTuple):
    """The outermost call of the user's code in a branch, such as an item of `each`, and its exception."""

    branch: int
    code: CodeType
    is_new: bool
    """Whether its frame is in `scope.begun`, so that no step has shown it yet."""
    error: Exception


def is_library(code: CodeType) -> bool:
    """Returns whether frozen code is not the user's."""
    return code.co_filename.startswith("<littlehorse")


def note_failure(error: BaseException) -> None:
    """Notes that the running frame ends with an exception, if it is the outermost call of a branch (03/E-3401)."""
    task = scope.task
    if task is None or task is scope.loop.main or not isinstance(error, Exception):
        return
    frames = (frame for stack in scope.stacks for frame in stack)
    outermost = next((frame for frame in frames if not is_library(frame.step.__code__)), None)
    if outermost is scope.stacks[-1][-1] and outermost is not None:
        scope.starts.append(FailedCall(task.branch, outermost.step.__code__, id(outermost) in scope.begun, error))


def note_start(branch: int) -> None:
    """Notes that the running code starts a branch.

    The note reports the running frames, so they are removed from `scope.begun`, and later notes do not report them as
    new calls again. Branches that the same line starts one after the other share a note.
    """
    current = scope.current
    positions: list[Position] = []
    begun = current.begun
    kept = -1
    for stack in current.stacks:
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
    line = 0
    if running is not None:  # CPython finds a line by decoding the table of the whole function
        lines = current.host.known_lines
        key = id(running.f_code), running.f_lasti
        line = lines.get(key) or lines.setdefault(key, running.f_lineno)
    starter = 0 if current.task is None else current.task.branch
    starts = current.starts
    last = starts[-1] if starts and kept < 0 else None
    if last and not isinstance(last, FailedCall) and last[0] == starter and last[3] == line and last[1] == positions:
        last[4].append(branch)
    else:
        starts.append((starter, positions, len(positions) if kept < 0 else kept, line, [branch]))
