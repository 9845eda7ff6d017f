"""Fails a run at the `await` across which it needs an object that cannot be stored."""

from __future__ import annotations

from typing import Any, NamedTuple

from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.scope import Fault, scope


class _Holder(NamedTuple):
    """The innermost call of the user's code that leads to an object, and its variable, if any."""

    frame: Frame | None = None
    variable: str = ""


def require_storable(state: RunState) -> None:
    """Raises Fault, with the variable and the line, if the workflow may read an object that was just lost."""
    heap, seen = state.heap, {id(state.loop)}
    pending: list[tuple[Any, _Holder]] = [(state.loop, _Holder())]
    while pending:
        value, holder = pending.pop()
        if id(value) in heap.lost:
            raise _fault(heap.lost[id(value)], holder)
        for part, owner in _readable_parts(state, value, holder):
            if id(part) in heap.by_id and id(part) not in seen:
                seen.add(id(part))
                pending.append((part, owner))


def _readable_parts(state: RunState, value: Any, holder: _Holder) -> list[tuple[Any, _Holder]]:
    """Returns the parts of an object. Those of a call are only the variables that it may still read."""
    if not isinstance(value, Frame):
        return [(part, holder) for part in state.heap.by_id[id(value)].parts]
    site, cells = state.program.site(value), value.cells()
    is_shown, live = site.get("place") is not None, () if value.pc is None else site.get("live", cells)
    parts = [(part, _Holder(value if is_shown else holder.frame)) for part in (value.inner, value.blocks)]
    return parts + [(cells[name], _Holder(value, name) if is_shown else holder) for name in cells if name in live]


def _fault(description: str, holder: _Holder) -> Fault:
    frame, name = holder
    is_temporary = name.startswith("_") and name.endswith("_")
    subject = f"The variable {name} holds" if name and not is_temporary else "This statement needs"
    fault = Fault(
        f"{subject} {description}, which a run cannot keep across an await: "
        "take what you need from it before, or use it in a task"
    )
    if frame is not None:
        fault.__traceback__ = scope.host.traceback(frame.step.__code__, frame.pc or 0, None)
    return fault
