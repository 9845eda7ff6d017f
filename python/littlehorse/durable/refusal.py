"""Defines the error for a workflow that cannot be deployed."""

from __future__ import annotations

import linecache
from collections.abc import Sequence
from typing import NamedTuple


class Location(NamedTuple):
    """A line of a source file."""

    file: str
    line: int


class CompileError(ValueError):
    """A workflow that cannot run as it does in Python. The message gives the file, line and a fix.

    `callers` are the lines through which the workflow reaches a helper function, outermost first. `others` are further
    errors in the same workflow, which the message lists too.
    """

    def __init__(
        self, reason: str, location: Location, callers: Sequence[Location] = (), others: Sequence[CompileError] = ()
    ) -> None:
        self.reason = reason
        self.callers = callers
        self.others = others
        self.file, self.line = location
        self.source_line = linecache.getline(self.file, self.line).strip()
        lines = [f"{self.file}:{self.line}: {reason}"]
        if self.source_line:
            lines.append(f"    {self.source_line}")
        lines += [f"  called from {file}:{line}" for file, line in reversed(callers)]
        lines += map(str, others)
        super().__init__("\n".join(lines))


class Refusals:
    """Collects all reasons why a workflow cannot be deployed, so that one error lists them."""

    def __init__(self) -> None:
        self._errors: dict[tuple[Location, str], CompileError] = {}

    def add(self, reason: str, location: Location, callers: Sequence[Location] = ()) -> None:
        """Records a reason with its location, unless it is recorded already."""
        self._errors.setdefault((location, reason), CompileError(reason, location, callers))

    def check(self) -> None:
        """Raises CompileError if any reason was recorded."""
        if self._errors:
            first, *others = (self._errors[key] for key in sorted(self._errors))
            raise CompileError(first.reason, Location(first.file, first.line), first.callers, others)
