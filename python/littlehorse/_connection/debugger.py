"""Detects a debugger, whose breakpoints look to a server like a worker that hangs."""

import sys
import traceback


def is_debugged() -> bool:
    """Returns whether a debugger that is built on pydevd, such as debugpy or that of PyCharm, runs this process."""
    return "pydevd" in sys.modules


def may_be_at_breakpoint() -> bool:
    """Returns whether such a debugger is attached, or a thread waits in a debugger like `pdb`."""
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return is_debugged() or ("bdb" in sys.modules and any(frame.f_globals.get("__name__") == "bdb" for frame in frames))
