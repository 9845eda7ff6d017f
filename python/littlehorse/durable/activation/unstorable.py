"""Fails a run at the `await` across which it needs an object that cannot be stored.

    file = open(path)
    header = file.readline()
    await check(header)

The heap cannot store the file, so it writes a placeholder, and lists the object as *lost*. That is allowed unless the
code may read `file` after the `await`. This module therefore searches only the live variables of each frame, and names
the variable and the line in its Fault.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from littlehorse._values.notes.stand_ins import advice_for
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.worker_supplied import MissingVariable
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.state.placeholders import Absent

_ADVICE = "take what you need from it before, use it in a task, or describe its class with register_type()"


class Holder(NamedTuple):
    """The innermost call of the user's code that leads to an object, and its variable, if any."""

    frame: Frame | None = None
    variable: str = ""


def require_storable(state: RunState) -> None:
    """Raises Fault, with the variable and the line, if the workflow may read an object that was just lost."""
    lost = state.heap.lost
    for value, holder in readable(state):
        if id(value) in lost:
            raise _fault(lost[id(value)], type(value), holder)


def require_present(state: RunState) -> None:
    """Raises MissingVariable if the workflow may read an object of another worker's program that this one lacks."""
    for value, _ in readable(state):
        if type(value) is Absent:
            raise MissingVariable(f"The run holds {value.description}, which this worker does not have. {value.advice}")
    state.heap.has_absent = False


def readable(
    state: RunState, without: object = None, roots: Collection[Any] | None = None
) -> Iterator[tuple[Any, Holder]]:
    """Yields the objects that the workflow may read again, except those to which only `without` leads.

    With `roots`, it yields only these objects and those to which they lead.
    """
    seen = {id(state.loop), id(without)}
    pending = [(root, Holder()) for root in ([state.loop] if roots is None else roots)]
    while pending:
        value, holder = pending.pop()
        yield value, holder
        for part, owner in _readable_parts(state, value, holder):
            if id(part) not in seen:
                seen.add(id(part))
                pending.append((part, owner))


def _readable_parts(state: RunState, value: Any, holder: Holder) -> list[tuple[Any, Holder]]:
    """Returns the parts of an object with their holders. Of a frame's variables, only the live ones are included."""
    if (stored := state.heap.parts_of(value)) is None:
        return []
    if not isinstance(value, Frame):
        return [(part, holder) for part in stored]
    site = state.program.site(value)
    cells = value.cells()
    is_shown = state.program.is_in_own_code(value)
    live: Collection[str] = ()
    if value.pc is not None:
        # A frame that has not begun has no site, and may read all of its variables.
        live = cells if site is None else site["live"]
    parts = [(part, Holder(value if is_shown else holder.frame)) for part in (value.inner, value.blocks)]
    return parts + [(cells[name], Holder(value, name) if is_shown else holder) for name in cells if name in live]


def _fault(description: str, cls: type, holder: Holder) -> Fault:
    frame, name = holder
    is_temporary = name.startswith("_") and name.endswith("_")
    subject = f"The variable {name} holds" if name and not is_temporary else "This statement needs"
    text = f"{subject} {description}, which a run cannot keep across an await: {advice_for(cls, _ADVICE)}"
    return fault_at(frame, text)


def fault_at(frame: Frame | None, text: str) -> Fault:
    """Returns a Fault whose traceback has the line at which a frame waits."""
    fault = Fault(text)
    if frame is not None:
        fault.__traceback__ = scope.host.traceback(frame.step.__code__, frame.pc or 0, None)
    return fault
