"""Lets coverage.py and debuggers see every line of a workflow (09/E-2505).

The server executes simple lines by itself, as shortcuts. A version without them has another digest, so only a process
that both deploys a workflow and serves it may leave them out.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from contextvars import ContextVar

omits_shortcuts: ContextVar[bool] = ContextVar("omits_shortcuts", default=False)
"""Whether the compiler leaves every line to a worker."""


def is_measured() -> bool:
    """Returns whether coverage.py measures this process."""
    coverage = sys.modules.get("coverage")
    return coverage is not None and coverage.Coverage.current() is not None


@contextlib.contextmanager
def without_shortcuts_if(is_traced: bool) -> Iterator[None]:
    """Sets `omits_shortcuts` during the block."""
    token = omits_shortcuts.set(is_traced)
    try:
        yield
    finally:
        omits_shortcuts.reset(token)
