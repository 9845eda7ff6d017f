"""Defines the error for a function that has no exact translation."""

from __future__ import annotations

import linecache
from collections.abc import Sequence
from typing import NamedTuple


class Location(NamedTuple):
    """A line of a source file."""

    file: str
    line: int


class CompileError(ValueError):
    """A workflow that the server cannot run exactly as Python does. The message gives the file, line and a fix.

    `callers` are the lines through which the workflow reaches a helper function, outermost first.
    """

    def __init__(self, reason: str, location: Location, callers: Sequence[Location] = ()) -> None:
        self.reason = reason
        self.file, self.line = location
        self.source_line = linecache.getline(self.file, self.line).strip()
        lines = [f"{self.file}:{self.line}: {reason}", *([f"    {self.source_line}"] if self.source_line else [])]
        lines += [f"  called from {file}:{line}" for file, line in reversed(callers)]
        super().__init__("\n".join(lines))
