"""Compares texts as people do who search for a name."""

APOSTROPHES = "'`\u00b4\u02bc\u2018\u2019"
"""The characters that keyboards and their corrections write for an apostrophe."""

_PLAIN = str.maketrans(dict.fromkeys(APOSTROPHES, "'"))


def folded(text: str) -> str:
    """Returns a text without case, and with one kind of apostrophe."""
    return text.casefold().translate(_PLAIN)
