"""Formats text for the terminal: its width, its colours and its characters.

Control characters and escape sequences in the text of users are escaped, never sent to the terminal. Therefore this
module can use the control characters below as markers for colours until the text is printed.
"""

from __future__ import annotations

import os
import re
import shutil
import unicodedata
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TextIO

from littlehorse._runs.display.statuses import status_word

# Control characters except \n, marks that change the text direction, Unicode line separators, surrogates.
_UNPRINTABLE = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
_NAMED_ESCAPES = {"\t": "    ", "\r": "\\r"}

_GOOD, _BAD, _BUSY, _FAINT, _HEADING, _END = "\x01\x02\x03\x04\x05\x06"
_COLOURS = {_GOOD: "\x1b[32m", _BAD: "\x1b[31m", _BUSY: "\x1b[33m", _FAINT: "\x1b[2m", _HEADING: "\x1b[1m"}
_WITH_COLOURS = str.maketrans({**_COLOURS, _END: "\x1b[0m"})
_WITHOUT_COLOURS = str.maketrans(dict.fromkeys([*_COLOURS, _END], ""))
_IN_ASCII = str.maketrans({"├": "|", "└": "`", "│": "|", "─": "-", "…": "...", "→": "->", "×": "x"})

_STATUS_COLOURS = {
    **dict.fromkeys(("COMPLETED", "TASK_SUCCESS", "DONE"), _GOOD),
    **dict.fromkeys(("ERROR", "EXCEPTION", "TASK_FAILED", "TASK_TIMEOUT", "TASK_EXCEPTION"), _BAD),
    **dict.fromkeys(("TASK_OUTPUT_SERDE_ERROR", "TASK_INPUT_VAR_SUB_ERROR"), _BAD),
    **dict.fromkeys(("STARTING", "RUNNING", "HALTING", "HALTED", "UNASSIGNED", "ASSIGNED", "CANCELLED"), _BUSY),
    **dict.fromkeys(("WAITING", "PENDING", "EXPIRED"), _BUSY),
    **dict.fromkeys(("TASK_SCHEDULED", "TASK_RUNNING", "TASK_PENDING"), _BUSY),
}


def visible(text: str) -> str:
    """Escapes all characters that would move the cursor, change colours or hide text."""
    if text.isascii() and text.isprintable():
        return text
    return _UNPRINTABLE.sub(lambda found: _NAMED_ESCAPES.get(found[0]) or _escape(found[0]), text)


def one_line(text: str) -> str:
    """Like `visible`, with line breaks replaced by spaces."""
    return visible(" ".join(text.split()) if any(space in text for space in "\n\r\t") else text)


def status(name: str) -> str:
    """Returns a status in its colour; any other text unchanged."""
    colour = _STATUS_COLOURS.get(name)
    return visible(name) if colour is None else f"{colour}{status_word(name)}{_END}"


def heading(text: str) -> str:
    """Formats the name of a column or a field."""
    return f"{_HEADING}{text}{_END}" if text else text


def faint(text: str) -> str:
    """Formats text of low importance."""
    return f"{_FAINT}{text}{_END}" if text else text


def problem(text: str) -> str:
    """Formats an error. Each line is coloured separately, because other text may precede it."""
    return "\n".join(f"{_BAD}{line}{_END}" for line in text.split("\n"))


def columns(text: str) -> int:
    """Returns the number of terminal columns that the text takes."""
    text = text.translate(_WITHOUT_COLOURS)
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(character) else 2 if unicodedata.east_asian_width(character) in "WF" else 1
        for character in text
    )


def truncate(text: str, most: int) -> str:
    """Truncates the text to `most` columns; `…` marks the omission."""
    if columns(text) <= most:
        return text
    prefix = text[: most - 1]
    while columns(prefix) > most - 1:
        prefix = prefix[:-1]
    return f"{prefix.rstrip()}…"


def wrap(line: str, most: int | None) -> list[str]:
    """Wraps a line, at spaces if there are any. The continuation lines have the same indentation."""
    if most is None or columns(line) <= most:
        return [line]
    if line[0] in _COLOURS and line.index(_END) == len(line) - 1:  # each line is coloured separately
        return [f"{line[0]}{piece}{_END}" for piece in wrap(line[1:-1], most)]
    indent = line[: len(line) - len(line.lstrip())][: most // 2]
    pieces, piece = [], indent
    for word in re.findall(r"\S+\s*", line):
        if columns(piece + word.rstrip()) > most and piece.strip():
            pieces.append(piece.rstrip())
            piece = indent
        while columns(piece + word.rstrip()) > most:
            space = max(1, most - columns(piece))
            while columns(word[:space]) > most - columns(piece) and space > 1:
                space -= 1
            pieces.append(piece + word[:space])
            piece, word = indent, word[space:]
        piece += word
    return [*pieces, piece.rstrip()] if piece.strip() else pieces


@dataclass(frozen=True, slots=True)
class Screen:
    """The properties of an output stream. `width` None: it is no terminal, so lines may have any length."""

    width: int | None = None
    has_colours: bool = False
    is_ascii: bool = False
    encoding: str = "utf-8"

    @classmethod
    def of(cls, stream: TextIO, environment: Mapping[str, str] = os.environ) -> Screen:
        """Returns the screen of a stream. Colours are for terminals only, unless NO_COLOR is set."""
        encoding = stream.encoding or "utf-8"
        if not stream.isatty():
            return cls(encoding=encoding)
        # In the locale "C", Python writes UTF-8 nevertheless, which a terminal of that locale cannot display.
        locale = environment.get("LC_ALL") or environment.get("LC_CTYPE") or environment.get("LANG") or ""
        return cls(
            width=shutil.get_terminal_size().columns,
            has_colours=not environment.get("NO_COLOR") and environment.get("TERM", "dumb") != "dumb",
            is_ascii=locale in ("C", "POSIX") or "utf" not in encoding.lower(),
            encoding=encoding,
        )

    def finish(self, text: str) -> str:
        """Prepares text for this screen: replaces colour markers by escape sequences, or removes them."""
        text = text.translate(_WITH_COLOURS if self.has_colours else _WITHOUT_COLOURS)
        if self.is_ascii or "utf" not in self.encoding.lower():
            text = text.translate(_IN_ASCII)
        if self.is_ascii:
            text = text.encode("ascii", "backslashreplace").decode("ascii")
        return text.encode(self.encoding, "backslashreplace").decode(self.encoding)


ANYWHERE = Screen()


def _escape(character: str) -> str:
    code = ord(character)
    return f"\\x{code:02x}" if code < 0x100 else f"\\u{code:04x}"
