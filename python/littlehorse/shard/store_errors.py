"""Converts the errors of RocksDB, which distinguishes their kinds by text only."""

from __future__ import annotations

import errno
from pathlib import Path
from typing import NoReturn

# Parts of the error messages of RocksDB and of the cipher, for files that are damaged or missing.
DAMAGE = ("corruption", "bad table magic", "no such file", "does not exist", "while pread", "part has changed")


class DataDamaged(OSError):
    """Files of a server are damaged or missing, or do not belong together. The extension raises it, too."""


class StoreUnavailable(OSError):
    """A store cannot be used: it is damaged, or another process uses it."""


class StoreDamaged(StoreUnavailable, DataDamaged):
    """Files of a store are damaged or missing. The message has no remedy, which depends on the other replicas."""

    @classmethod
    def at(cls, path: Path, detail: str) -> StoreDamaged:
        """Returns the error for the store in this directory."""
        return cls(f"the store in {path} is damaged ({detail})")


class MissingKey(StoreUnavailable):
    """Data are encrypted with a key that this process lacks. That is no damage."""

    @classmethod
    def of(cls, what: object, needed: str, given: list[str]) -> MissingKey:
        """Returns the error for a folder or an address, given the ids of the keys."""
        remedy = (
            f"which is not among the given keys ({', '.join(given)}): add it as a further line"
            if given
            else "but no key was given: set LHS_ENCRYPTION_KEY_FILE or LHS_ENCRYPTION_KEY_COMMAND"
        )
        return cls(f"{what} is encrypted with key {needed}, {remedy}")


def write_stalled(path: Path) -> BlockingIOError:
    """Returns the error for a store that has to write to the disk before it accepts more."""
    return BlockingIOError(errno.EAGAIN, f"the store in {path} is behind: write again later")


def raise_store_error(path: Path, error: Exception) -> NoReturn:
    """Raises an OSError with the reason."""
    text = str(error)
    lowered = text.lower()
    if "lock hold by" in lowered or "while lock file" in lowered:
        text = f"{path} is open in another process: stop that server, or choose another --data-dir"
        raise StoreUnavailable(text) from error
    if "write stall" in lowered:
        raise write_stalled(path) from error
    if "no space left" in lowered:
        raise OSError(errno.ENOSPC, f"the disk under {path} is full: free some space") from error
    if "quota exceeded" in lowered:
        raise OSError(errno.EDQUOT, f"the disk quota for {path} is used up: free some space or raise it") from error
    if any(part in lowered for part in DAMAGE):
        raise StoreDamaged.at(path, text) from error
    raise OSError(f"the store in {path} failed: {text}") from error
