"""Reads Java's properties files."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable, Collection
from pathlib import Path

from littlehorse._text.typed_text import trimmed

_NAME = r"\w++[ \t]*+[=:]?[ \t]*+"
# Lines that mean something else than their author probably thinks. A wrong key or data directory would go unnoticed.
_MISLEADING = (
    (r"(?i:export[ \t]|set[ \t]|\$env:)", "is a command of a shell: write only NAME=value"),
    (_NAME + "[\"'“„‘]", "has quotes, which would be part of the value: remove them, or write \\ before the first"),
    (r"\w.*[ \t]#", "has a # after the value: put a comment on a line of its own, or write \\#"),
    (_NAME + r"[A-Za-z]:\\(?!\\)", "has a path with single backslashes, which begin escapes: write / or \\\\"),
)


def read_properties(
    path: str | Path, prefixes: tuple[str, ...], check_names: Callable[[Collection[str], str], None] | None = None
) -> dict[str, str]:
    """Returns the entries whose names begin with one of the prefixes. `check_names` gets all names, and the path.

    Raises OSError if the file cannot be read, and ValueError that names the cause if it is invalid.
    """
    from jproperties import Properties, PropertyError

    text = read_text(path)
    for number, line in enumerate(text.splitlines(), 1):
        for pattern, problem in _MISLEADING if any(prefix in line for prefix in prefixes) else ():
            if re.match(pattern, line.lstrip()):
                raise ValueError(f"line {number} of {path} {problem}")
    properties = Properties()
    try:
        properties.load(text)
    except PropertyError as error:
        reason = str(error).replace("<unknown>:", "line ")
        raise ValueError(f"{path} is not a properties file ({reason}): write \\\\ for a backslash") from error
    if check_names is not None:
        check_names(properties.properties.keys(), str(path))
    return {key: trimmed(value) for key, value in properties.properties.items() if key.startswith(prefixes)}


def read_text(path: str | Path) -> str:
    """Reads a file in UTF-8, or in UTF-16 if its byte-order mark says so. Raises OSError and ValueError."""
    content = Path(path).read_bytes()
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        raise ValueError(f"{path} is not in UTF-8 (byte {error.start + 1}): save the file as UTF-8") from error
    if "\0" in text:
        raise ValueError(f"{path} is not in UTF-8 (it has zero bytes): save the file as UTF-8")
    return text
