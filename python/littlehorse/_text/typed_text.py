"""Normalizes text from keyboards, spreadsheets and editors: invisible characters, and variants of plain characters."""

from __future__ import annotations

import unicodedata

# Spaces and line breaks of all kinds, control characters, and characters without width, e.g. byte-order marks.
_INVISIBLE = frozenset({"Zs", "Zl", "Zp", "Cc", "Cf"})
_QUOTED_LENGTH_MAX = 60
_DASHES = "\u2010\u2011\u2012\u2013\u2014\u2015\u2212"
_LOOK_ALIKES = {
    **{ord(dash): "-" for dash in _DASHES},
    # Full-width forms that keyboards for Chinese, Japanese and Korean produce: ０ to ９, ：, ， and so on.
    **{code: chr(code - 0xFEE0) for code in range(0xFF01, 0xFF5F)},
}


def trimmed(text: str) -> str:
    """Removes invisible characters at both ends: spaces of all kinds, line breaks, byte-order marks."""
    first, last = 0, len(text)
    while first < last and _is_invisible(text[first]):
        first += 1
    while last > first and _is_invisible(text[last - 1]):
        last -= 1
    return text[first:last]


def plain(text: str) -> str:
    """Replaces variants of the characters that dates, numbers and cron expressions consist of.

    Dashes become hyphens, full-width forms ASCII, and runs of spaces one space. Characters without width are removed.
    """
    visible = "".join(" " if character.isspace() else character for character in text if not _has_no_width(character))
    return " ".join(visible.translate(_LOOK_ALIKES).split())


def quoted(text: str) -> str:
    """Quotes a text for a message, truncated if it is long."""
    return repr(text if len(text) <= _QUOTED_LENGTH_MAX else f"{text[:_QUOTED_LENGTH_MAX]}…")


def _is_invisible(character: str) -> bool:
    return unicodedata.category(character) in _INVISIBLE


def _has_no_width(character: str) -> bool:
    return unicodedata.category(character) == "Cf"
