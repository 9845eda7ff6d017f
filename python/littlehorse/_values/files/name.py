"""Defines the name of a blob, as `lh_machine/src/blobs/name.rs` reads it (03/E-9401)."""

from __future__ import annotations

import re
from typing import NamedTuple

PREFIX = "lhblob:"
PATTERN = re.compile(f"{PREFIX}([0-9a-f]{{64}}):([0-9]{{11}}):([0-9a-f]{{32}})")


class BlobName(NamedTuple):
    """The parts of a name. `str` gives the name itself."""

    sha256: str
    size: int
    key: str
    """The secret that gives access to the content."""

    def __str__(self) -> str:
        return f"{PREFIX}{self.sha256}:{self.size:011}:{self.key}"

    def __repr__(self) -> str:
        return f"BlobName(sha256={self.sha256!r}, size={self.size})"


def blob_named(content: object) -> BlobName | None:
    """Returns the blob for which a text stands; None for any other value."""
    found = PATTERN.fullmatch(content) if isinstance(content, str) else None
    return None if found is None else BlobName(found[1], int(found[2]), found[3])


def without_keys(message: bytes) -> bytes:
    """Returns a serialized message with zeros for the keys of its names, so that two uploads of a file are equal."""
    return PATTERN.sub(rf"{PREFIX}\1:\2:{'0' * 32}", message.decode("latin-1")).encode("latin-1")
