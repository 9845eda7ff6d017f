"""Converts keys, which may be any text, an integer or a UUID, to ids of runs.

The contract allows letters, digits and inner hyphens (03/E-101). People's keys look like `2026/001` or `ada@site.org`.
"""

from __future__ import annotations

import hashlib
import re
import uuid

Key = str | int | uuid.UUID
"""What identifies a run, an event or a schedule. An integer or a UUID is the same key as its text."""

KEY_PREFIX = "key:"
"""Precedes a key in place of the id of a run, and then stands for its latest run. No id has a colon."""

_VALID = re.compile(r"[A-Za-z0-9](?:[-A-Za-z0-9]*[A-Za-z0-9])?")
_INVALID_CHARACTERS = re.compile(r"[^A-Za-z0-9]+")
LONGEST_KEPT = 200
"""Maximum length of a key that is its own id. Longer ones are hashed, as every record of the run contains the id."""
_READABLE = 40
"""Number of characters of a key that remain readable in an id with a hash."""
_HASH_DIGITS = 32
"""128 bits, which makes accidental collisions practically impossible."""


def key_text(key: Key) -> str:
    """Returns the text of a key. Raises TypeError for other types, whose text may differ between equal values."""
    if isinstance(key, str):
        return key
    if isinstance(key, uuid.UUID):
        return str(key)
    if isinstance(key, int) and not isinstance(key, bool):
        return str(int(key))
    raise TypeError(f"A key must be a string, an integer or a UUID, not {type(key).__name__}: convert it to a string")


def optional_key_text(key: Key | None) -> str | None:
    """Like `key_text`, for a key that may be absent."""
    return None if key is None else key_text(key)


def id_of_key(key: Key) -> str:
    """Returns the id for a key. It is the same in every process and every release.

    A key that is a valid id stays unchanged. Otherwise the id consists of the key's letters and digits, for people, and
    a hash: `2026/001` becomes `2026-001-` and 32 digits. Raises ValueError for an empty key.
    """
    key = key_text(key)
    if not key:
        raise ValueError("The key is empty: give a string that identifies the run, or None for a new run each time")
    if len(key) <= LONGEST_KEPT and _VALID.fullmatch(key):
        return key
    digest = hashlib.sha256(key.encode(errors="surrogatepass")).hexdigest()[:_HASH_DIGITS]
    readable = _INVALID_CHARACTERS.sub("-", key[:_READABLE]).strip("-")
    return f"{readable}-{digest}" if readable else digest
