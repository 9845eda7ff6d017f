"""Ends the code of a workflow from another thread, so that its run fails with the line that it has reached.

A loop without an `await` would otherwise occupy the activation's thread for ever. A thread cannot be killed, so CPython
is asked to raise a `Fault` in it, which the workflow cannot catch.
"""

from __future__ import annotations

import ctypes
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from types import FrameType

import littlehorse
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.scope import Fault

_LIBRARIES = (str(Path(littlehorse.__file__).parent), sysconfig.get_path("stdlib"), sysconfig.get_path("purelib"), "<")
"""Prefixes of the files whose lines do not help the author of a workflow."""


def interrupt(thread: int, seconds: float) -> str | None:
    """Raises a Fault in a thread that has been executing a workflow for `seconds`. Returns the text of the Fault.

    Returns None if the thread is outside the workflow, where an exception could damage what runs share. CPython raises
    the Fault between two bytecodes, so a call of C code ends first.
    """
    frames = list(_frames_in_workflow(sys._current_frames().get(thread)))
    if not frames:
        return None
    own = [frame for frame in frames if not frame.f_code.co_filename.startswith(_LIBRARIES)]
    frame = (own or frames)[0]
    place = f"{frame.f_code.co_filename}:{frame.f_lineno}, in {frame.f_code.co_name}"
    text = f"The workflow's code has run for {seconds:.0f} s without waiting, and was interrupted at {place}"
    advice = ". End that loop, or move the work to a task"

    class Interrupted(Fault):
        def __init__(self) -> None:  # CPython takes only a class, and calls it without arguments
            super().__init__(text + advice)

    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(Interrupted))
    return text


def _frames_in_workflow(frame: FrameType | None) -> Iterator[FrameType]:
    """Yields the frames of a stack from the innermost one to the event loop of a run; none if it has no such loop."""
    inner = []
    while frame is not None:
        inner.append(frame)
        if frame.f_code is Loop.run.__code__:
            yield from inner
            return
        frame = frame.f_back
