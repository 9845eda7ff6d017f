"""Reads properties files as editors, shells and Windows save them."""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Callable, Collection
from pathlib import Path

from littlehorse._text.typed_text import trimmed
from littlehorse.logs import Log

_BYTE_ORDER_MARKS = (  # UTF-32 first, because its little-endian mark begins with that of UTF-16
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_QUOTES = ('""', "''", "“”", "„“", "‘’")
# Shell syntax before a variable: export, set, $env:
_SHELL_WORD = re.compile(r"^[ \t]*(?:export[ \t]+|set[ \t]+|\$env:)(?=\w+[ \t]*=)", re.MULTILINE | re.IGNORECASE)
# A backslash begins an escape in these files. After a drive letter, a single one is part of a Windows path instead.
_WINDOWS_PATH = re.compile(r"^([ \t]*+\w++[ \t]*+[=:]?[ \t]*+[\"']?)([A-Za-z]:\\(?!\\).*)$", re.MULTILINE)
# A `#` that begins a word is a comment in shells, but part of the value in Java. As a word of its own, it is a comment.
_HASH = re.compile(r"\s#")
_COMMENT = re.compile(r"(?:^|\s)#+(?:\s|$)")
_log = Log("settings")


def read_properties(
    path: str | Path, prefixes: tuple[str, ...], check_names: Callable[[Collection[str], str], None] | None = None
) -> dict[str, str]:
    """Returns the entries whose names begin with one of the prefixes, without spaces, quotes and comments around the
    values. `check_names` gets the names of all entries, and the path.

    Raises OSError if the file cannot be read, and ValueError that names the cause if it is invalid.
    """
    from jproperties import Properties, PropertyError

    text, is_unicode = decode_text(Path(path).read_bytes(), path)
    text = _WINDOWS_PATH.sub(lambda found: found[1] + found[2].replace("\\", "\\\\"), _SHELL_WORD.sub("", text))
    properties = Properties()
    try:
        properties.load(text.encode(), "utf-8")
    except PropertyError as error:
        reason = str(error).replace("<unknown>:", "line ")
        raise ValueError(f"{path} is not a properties file ({reason}): write \\ for a backslash") from error
    if check_names is not None:
        check_names(properties.properties.keys(), str(path))
    entries = {key: _value(key, text, path) for key, text in properties.properties.items() if key.startswith(prefixes)}
    for key, value in entries.items():
        if not is_unicode and not value.isascii():
            raise ValueError(f"{path} is not in UTF-8, so {key} cannot be read: save the file as UTF-8")
    return entries


def decode_text(content: bytes, path: str | Path) -> tuple[str, bool]:
    """Returns the text, and whether its encoding is known. Otherwise only ASCII characters are reliable."""
    try:
        for mark, encoding in _BYTE_ORDER_MARKS:
            if content.startswith(mark):
                return content[len(mark) :].decode(encoding), True
        if b"\0" in content:  # UTF-16 without a byte-order mark: every second byte of ASCII letters is zero
            is_little = content[1::2].count(0) > content[::2].count(0)
            return content.decode("utf-16-le" if is_little else "utf-16-be"), True
    except UnicodeDecodeError as error:
        raise ValueError(f"{path} is neither UTF-8 nor UTF-16 ({error.reason}): save the file as UTF-8") from error
    try:
        return content.decode("utf-8"), True
    except UnicodeDecodeError:
        return content.decode("latin-1"), False


def _value(key: str, text: str, path: str | Path) -> str:
    """Returns a value without its quotes and a comment behind it. Warns if a part of it may be a comment."""
    text = trimmed(text)
    for quotes in _QUOTES:
        value, is_closed, rest = text[1:].partition(quotes[1])
        if text.startswith(quotes[0]) and is_closed and trimmed(rest).startswith("#") and rest != trimmed(rest):
            return trimmed(value)
    if len(text) > 1 and text[0] + text[-1] in _QUOTES:
        return trimmed(text[1:-1])
    comment = _COMMENT.search(text)
    # The comment is kept in two cases: a secret may contain any character, and an earlier release may have created a
    # data directory whose name includes the comment.
    if (
        comment
        and not any(word in key for word in ("SECRET", "PASSWORD", "CODE_KEY"))
        and not os.path.exists(os.path.expanduser(text))
    ):
        text = trimmed(text[: comment.start()])
    if _HASH.search(text):
        _log.warning(
            "The value of %s in %s includes the text after #: put the value in quotes, or a comment on its own line",
            key,
            path,
        )
    return text
