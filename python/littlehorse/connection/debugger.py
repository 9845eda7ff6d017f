"""Detects a debugger, whose breakpoints look to a server like a worker that hangs."""

import sys


def is_debugged() -> bool:
    """Returns whether a debugger that is built on pydevd, such as debugpy or that of PyCharm, runs this process."""
    return "pydevd" in sys.modules
