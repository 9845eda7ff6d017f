"""Removes the escape sequences with which programs colour their logs."""

import re

# A control sequence such as a colour, or the beginning or end of a link.
_SEQUENCE = re.compile(r"\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]|\x1b\]8;[^\x07\x1b]{0,2048}(?:\x07|\x1b\\)")


def without_colour_codes(text: str) -> str:
    """Returns a text without these sequences. Other control characters stay, and displays make them visible."""
    return _SEQUENCE.sub("", text) if "\x1b" in text else text
