"""Reports what call paths do not show: which calls are new, and where branches have started (03/E-2601)."""

from __future__ import annotations

from littlehorse.connection.admin.workflow_activation_pb2 import CallTrace
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.scope import scope

_LIBRARY = "<littlehorse"
"""Begins the names of the files of frozen code that is not the user's."""


def call_trace(program: Program) -> bytes:
    """Returns the serialized CallTrace of the current activation. It counts only the calls of the user's functions."""
    trace = CallTrace()
    places = program.await_places
    for starter, positions, kept, line, started in scope.starts:
        event = trace.events.add(branch=starter, started=started)
        for depth, (code, pc) in enumerate(positions, 1):
            if line and depth == len(positions):
                if code.co_filename.startswith(_LIBRARY):
                    break
                event.function = code.co_name
                event.line = line
            elif (place := places.get((id(code), pc))) is not None:
                event.call_path.append(place)
            else:
                continue
            event.kept_calls += depth <= kept
    begun = scope.begun
    for branch, task in scope.moved.items() if begun else ():
        # All calls of a task that has only just begun are new, which needs no event.
        if isinstance(task, Task) and isinstance(task.coroutine, Frame) and id(task.coroutine) not in begun:
            _add_return(trace, branch, frames_of(task), program)
    return trace.SerializeToString()


def _add_return(trace: CallTrace, branch: int, frames: list[Frame], program: Program) -> None:
    """Adds an event if a branch waits in a call that it has made since its previous event."""
    kept = 0
    has_new_call = False
    for frame in frames:
        has_new_call |= id(frame) in scope.begun
        if (id(frame.step.__code__), frame.pc) not in program.await_places:
            continue
        if has_new_call:
            trace.events.add(branch=branch, kept_calls=kept)
            return
        kept += 1
