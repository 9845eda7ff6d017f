"""Finds the calls that are not lost although they never start (03/E-7503).

    calls = [pay(order) for order in orders]
    try:
        for call in calls:
            await call          # fails for the first order
    except Declined:
        ...

The code has meant to await the other calls, and it has seen the exception that has prevented that. So an exception or a
cancellation *excuses* the calls that the interrupted code was about to await. Calls that are made afterwards, such as
compensations, must start.
"""

from __future__ import annotations

import gc
import re
from collections import deque
from collections.abc import Iterable
from types import CellType, GeneratorType

from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.cursors import Cursor, Enumerated, KeyCursor, Zipped
from littlehorse.durable.machine.frames import Awaiting, Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.starts import is_library
from littlehorse.durable.machine.unstarted import LazyCall

_HOLDERS = (list, tuple, dict, set, deque, CellType, GeneratorType, Cursor, KeyCursor, Enumerated, Zipped)
"""The classes through which variables lead to their calls, besides the user's own."""


def excuse_interrupted_calls(program: Program, frame: Frame, is_own_error: bool) -> None:
    """Excuses the calls that a frame would have awaited without the exception that has just reached it."""
    cells = frame.cells()
    if frame.blocks and not is_library(frame.step.__code__):  # the frame may continue, and drop other calls later
        awaited = _awaited_names(program, frame)
        cells = {name: cell for name, cell in cells.items() if name in awaited or name.startswith("_t")}
    _excuse(cells.values())
    if is_own_error:  # it may have interrupted an expression, whose calls no variable holds
        for record in scope.unstarted.values():
            record.is_excused = True


def excuse_calls_of_each() -> None:
    """Excuses the calls that `each` has just got. It starts them all unless it raises, so they need no record."""
    for task in scope.moved.values():
        for frame in frames_of(task) if isinstance(task, Task) else ():
            if frame.__name__ == "each" and is_library(frame.step.__code__) and "listed" in frame.cells():
                _excuse([frame.cells()["listed"]])


def _awaited_names(program: Program, frame: Frame) -> set[str]:
    """Returns the words in the awaits of a function, and in the headers of the statements around them."""
    number = program.code_number(frame.step.__code__)
    awaits = [] if number is None else program.bundle.lines["awaits"][number]
    return {word for _, text, around, *_ in awaits for word in re.findall(r"\w+", " ".join([text, *around]))}


def _excuse(roots: Iterable[object]) -> None:
    pending = list(roots)
    seen: set[int] = set()
    while pending:
        value = pending.pop()
        if id(value) in seen:
            continue
        cls = type(value)  # `isinstance` could run the user's `__class__`
        if issubclass(cls, LazyCall):
            seen.add(id(value))
            if isinstance(value, Frame) and value.pc == 0:  # as in `wait_for(call)`
                pending += value.cells().values()
        elif issubclass(cls, _HOLDERS) or scope.host.is_own_class(cls):
            seen.add(id(value))
            pending += gc.get_referents(value)
    for key in seen & scope.unstarted.keys():
        scope.unstarted[key].is_excused = True
    for duty in [duty for duty in scope.loop.neglected if isinstance(duty, Awaiting) and id(duty.inner) in seen]:
        scope.loop.set_neglected(duty, False)
