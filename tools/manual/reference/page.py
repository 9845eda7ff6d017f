"""Defines a generated page, and writes its parts as Markdown."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from tools.manual.dialect import CODE


@dataclass(frozen=True)
class Page:
    """A page, and the line that describes it in the index."""

    path: str
    title: str
    summary: str
    blocks: Sequence[str]

    @property
    def text(self) -> str:
        """The Markdown."""
        return "\n\n".join(filter(None, [f"# {self.title}", *self.blocks])) + "\n"


def escape(text: str) -> str:
    """Returns a help text as one line of Markdown. Only its backticks have a meaning there."""

    def replace(found: re.Match[str]) -> str:
        return found[0] if found["ticks"] else html.escape(found[0]) if found[0] in "<>&" else f"\\{found[0]}"

    return re.sub(rf"{CODE}|[][<>&*_|\\]", replace, " ".join(text.split()))


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Returns a table of cells in Markdown, or nothing if there are no rows."""
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([f"| {' | '.join(head)} |", "|---" * len(head) + "|", *lines]) if lines else ""
