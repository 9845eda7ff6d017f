"""Defines a generated page, and writes its parts as Markdown."""

from __future__ import annotations

import html
import re
import textwrap
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from tools.manual.dialect import CODE

FOLDER = "reference/api"
"""The folder of the generated pages in docs/, which contains nothing else."""

_NOTICE = "<!-- Generated from the code by `make fix`. Do not edit. -->"
_LINE_LENGTH_MAX = 120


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
        return "\n\n".join(filter(None, [f"# {self.title}", _NOTICE, *self.blocks])) + "\n"


def escape(text: str) -> str:
    """Returns a help text as one line of Markdown. Only its backticks have a meaning there."""

    def replace(found: re.Match[str]) -> str:
        return found[0] if found["ticks"] else html.escape(found[0]) if found[0] in "<>&" else f"\\{found[0]}"

    # An underscore inside a word needs no backslash, so a search for a name finds it.
    return re.sub(rf"{CODE}|[][<>&*|\\]|(?<![^\W_])_|_(?![^\W_])", replace, " ".join(text.split()))


def wrap(text: str) -> str:
    """Breaks a paragraph or a list item into lines."""
    indent = "  " if text.startswith("* ") else ""
    return textwrap.fill(
        text, _LINE_LENGTH_MAX, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Returns a table of cells in Markdown, or nothing if there are no rows."""
    lines = [f"| {' | '.join(map(_cell, row))} |" for row in rows]
    return "\n".join([f"| {' | '.join(head)} |", "|---" * len(head) + "|", *lines]) if lines else ""


def _cell(text: str) -> str:
    """Escapes pipes, which end a cell on GitHub even inside code."""
    return re.sub(r"(?<!\\)\|", r"\\|", text)
