"""Draws trees of text."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._runs.display.terminal import ANYWHERE, Screen, wrap

# Minimum text width next to the lines of the tree, at any depth.
_TEXT_COLUMNS_MIN = 24


class _PendingBranch(NamedTuple):
    """A branch that is still to be drawn."""

    branch: Branch
    first_prefix: str
    """What precedes its first line."""
    later_prefix: str
    """What precedes all further lines, including those of its children."""


@dataclass(slots=True)
class Branch:
    """A text of one or more lines, and the branches below it. The caller must pass text that is `visible`."""

    text: str
    below: list[Branch] = field(default_factory=list)

    def add(self, text: str) -> Branch:
        """Adds a branch below this one, and returns it."""
        branch = Branch(text)
        self.below.append(branch)
        return branch

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the whole tree as text."""
        lines: list[str] = []
        # Depth first with an explicit stack: threads may be nested deeper than Python's recursion limit.
        pending = [_PendingBranch(self, "", "")]
        while pending:
            branch, first, rest = pending.pop()
            indent = rest + ("│  " if branch.below else "   ")
            space = None if screen.width is None else max(_TEXT_COLUMNS_MIN, screen.width - len(indent))
            head, *more = [piece for line in branch.text.split("\n") for piece in wrap(line, space)]
            lines.append((first + head).rstrip())
            lines.extend((indent + line).rstrip() for line in more)
            for number, child in enumerate(reversed(branch.below)):
                is_last = number == 0
                corner, below = ("└─ ", "   ") if is_last else ("├─ ", "│  ")
                pending.append(_PendingBranch(child, rest + corner, rest + below))
        return screen.finish("\n".join(lines))
