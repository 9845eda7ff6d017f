"""Controls the process of a probe: its clocks, the part that callgrind counts, and its exit."""

import contextlib
import ctypes
import itertools
import os
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from typing import NoReturn

SWITCH_VARIABLE = "BENCH_CALLGRIND_SWITCH"
"""The environment variable with the path of the compiled `switch.c`."""


def override(owner: object, name: str, value: object) -> None:
    """Replaces an attribute. Raises AttributeError if this build lacks it, since setting it would have no effect."""
    getattr(owner, name)
    setattr(owner, name, value)


def stop_clock(name: str, value: float) -> None:
    """Makes a function of `time` return a constant. Like the original, the replacement executes no Python code."""
    setattr(time, name, itertools.repeat(value).__next__)


@contextlib.contextmanager
def counting() -> Iterator[None]:
    """Makes callgrind count the instructions of all threads during the block."""
    switch = ctypes.PyDLL(os.environ[SWITCH_VARIABLE])
    switch.start()
    yield
    switch.stop()


def run_and_exit(main: Callable[..., None]) -> NoReturn:
    """Calls `main` with the command line's arguments. Skips Python's shutdown, which could wait for a stopped clock."""
    try:
        main(*sys.argv[1:])
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)
