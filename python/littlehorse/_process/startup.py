"""Shortens the start of our own processes, most of which is spent on imports."""

import gc
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

Importing = Callable[[], AbstractContextManager[None]]
"""What surrounds a program's imports: `lasting_imports` in its own process, `nullcontext` in another program's."""


@contextmanager
def lasting_imports() -> Iterator[None]:
    """Keeps the garbage collector away from all objects that exist at the end of the block.

    Modules live as long as the process, so each search for garbage among them is in vain, including the last at exit.
    Only a program's entry point may use this: the garbage of a host application would never be collected.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        if was_enabled:
            gc.enable()
