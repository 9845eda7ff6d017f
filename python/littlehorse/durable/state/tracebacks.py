"""Builds tracebacks from files, lines and names.

A stored exception keeps only these three facts about each entry of its traceback. Python needs a real frame for an
entry, so this module executes a tiny generator under the wanted file and name, and takes its frame.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Iterable
from types import FrameType, FunctionType, TracebackType

Entry = tuple[str, int, str]

_OWN_MODULES = ("littlehorse.durable.", "littlehorse._values.", "littlehorse._integrations.")

ENTRIES_MAX = 50
"""Number of the innermost entries that a stored exception keeps."""


def _own_frame() -> FrameType:
    """Serves as a template: `_frame` copies the code of the generator expression in this function."""
    frame = (sys._getframe() for _ in "-")  # a generator's frame does not keep its callers alive
    return next(frame)


@functools.lru_cache(maxsize=4096)
def _frame(file: str, name: str) -> FrameType:
    """Returns a real frame whose code has this file and this function name."""
    generator = next(each for each in _own_frame.__code__.co_consts if hasattr(each, "co_code"))
    code = generator.replace(co_filename=file, co_name=name, co_qualname=name)
    frame: FrameType = next(FunctionType(code, {"sys": sys})(iter("-")))
    return frame


def extended(entry: Entry, inner: TracebackType | None) -> TracebackType:
    """Returns a traceback with a further caller."""
    file, line, name = entry
    # The instruction offset -1 makes Python show the given line, instead of looking it up in the frame's code.
    return TracebackType(inner, _frame(file, name), -1, line)


def entries_of(traceback: TracebackType | None) -> list[Entry]:
    """Returns the entries of a traceback, outermost first, without those of this package."""
    entries = []
    while traceback is not None:
        code = traceback.tb_frame.f_code
        is_own = str(traceback.tb_frame.f_globals.get("__name__")).startswith(_OWN_MODULES)
        if not (is_own or code.co_filename.startswith("<littlehorse")):
            entries.append((code.co_filename, traceback.tb_lineno or 0, code.co_name))
        traceback = traceback.tb_next
    return entries[-ENTRIES_MAX:]


def built(entries: Iterable[Entry]) -> TracebackType | None:
    """Returns a traceback with these entries."""
    traceback = None
    for entry in reversed(list(entries)):
        traceback = extended(entry, traceback)
    return traceback
