"""Compares texts as people do who search for a name."""

from unicodedata import normalize

APOSTROPHES = "'`\u00b4\u02bc\u2018\u2019"
"""The characters that keyboards and their corrections write for an apostrophe."""

_PLAIN = str.maketrans(dict.fromkeys(APOSTROPHES, "'") | dict.fromkeys("\u0130\u0131", "i"))


def folded(text: str) -> str:
    """Returns a text without case, with composed letters, and with one kind of apostrophe and of i."""
    return normalize("NFC", normalize("NFC", text).translate(_PLAIN).casefold())
