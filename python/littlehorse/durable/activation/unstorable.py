"""Fails a run at the `await` across which it needs an object that cannot be stored."""

from __future__ import annotations

from typing import Any

from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.scope import Fault, scope


def require_storable(state: RunState) -> None:
    """Raises Fault if the workflow may read one of the objects that were just lost. It names the variable and the line."""
    heap, program = state.heap, state.program
    pending: list[tuple[Any, Frame | None, str]] = [(state.loop, None, "")]
    seen = {id(state.loop)}
    while pending:
        value, frame, name = pending.pop()
        if id(value) in heap.lost:
            raise _fault(heap.lost[id(value)], frame, name)
        parts: list[tuple[Any, Frame | None, str]] = [(part, frame, name) for part in heap.by_id[id(value)].parts]
        if isinstance(value, Frame):
            site, cells = program.site(value), value.cells()
            is_shown = site.get("place") is not None
            live = [] if value.pc is None else site.get("live", cells)
            parts = [(part, value if is_shown else frame, "") for part in (value.inner, value.blocks)]
            parts += [(cell, *((value, it) if is_shown else (frame, name))) for it, cell in cells.items() if it in live]
        for part in parts:
            if id(part[0]) in heap.by_id and id(part[0]) not in seen:
                seen.add(id(part[0]))
                pending.append(part)


def _fault(description: str, frame: Frame | None, name: str) -> Fault:
    holder = f"The variable {name} holds" if name and not (name[0] == name[-1] == "_") else "This statement needs"
    fault = Fault(
        f"{holder} {description}, which a run cannot keep across an await: take what you need from it before, or use it in a task"
    )
    if frame is not None:
        fault.__traceback__ = scope.host.traceback(frame.step.__code__, frame.pc or 0, None)
    return fault
