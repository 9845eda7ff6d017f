"""Describes what one erasure has deleted, in a form that reveals neither the person nor any id."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass

from littlehorse._server.backup.repository import seal, unseal

# Enough that no other object ever has the same digest.
DIGEST_BYTES = 16


@dataclass(frozen=True, slots=True)
class ErasureRecord:
    """One erasure."""

    time_ms: int
    """An object that began later is another one with the same id."""
    clusters: list[str]
    """The identities of the cluster and of the one from which it was restored. Others may have the same ids."""
    tenant: str
    objects: list[str]
    """The `object_digest` of each run, schedule and correlation key."""
    entries: list[str]
    """The `entry_digest` of each entry of the metadata that has quoted the value."""
    search: str = ""
    """What the erasure has searched for, encrypted with the key of `key_number` (`search_key.py`)."""
    key_number: int = 0

    @classmethod
    def from_bytes(cls, content: bytes) -> ErasureRecord:
        """Raises ValueError if the content is damaged, and CopyError for a later format."""
        try:
            return cls(**unseal(content))
        except TypeError as error:
            raise ValueError("a record of an erasure has other fields") from error

    def to_bytes(self) -> bytes:
        """Returns the content of its file and of its entry in the metadata."""
        return seal(asdict(self))


def name_of(content: bytes) -> str:
    """Returns the name of a record's file and entry. Equal names have equal contents, so no file is ever replaced."""
    return f"{entry_digest(content)}.json"


def object_digest(path: Sequence[str]) -> str:
    """Returns the digest of an object, given the ids from the root of its tree down to it."""
    return entry_digest(json.dumps(list(path)).encode())


def entry_digest(value: bytes) -> str:
    """Returns the digest of a stored value."""
    return hashlib.blake2b(value, digest_size=DIGEST_BYTES).hexdigest()
