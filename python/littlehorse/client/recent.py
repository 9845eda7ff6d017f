"""Remembers for a moment what a client has read about versions, so that it need not read that for each run."""

from __future__ import annotations

import time
from collections.abc import Hashable
from typing import Any, NamedTuple

RECENT_SECONDS = 1
"""Time for which a client relies on what it has read."""

RENEWAL_SECONDS = 0.5
"""Age from which one caller reads a value again. Otherwise all concurrent callers would, when it expires."""


class _Entry(NamedTuple):
    """A remembered value."""

    value: Any
    stored_at: float
    is_renewed: bool
    """Whether a caller is reading it again."""


class Recent:
    """Values that expire. Threads may share it: a race costs one more read."""

    def __init__(self) -> None:
        self._values: dict[Hashable, _Entry] = {}
        self._next_sweep = 0.0

    def get(self, key: Hashable) -> Any:
        """Returns the value of a key; None if the caller must read it again."""
        value, stored, is_renewed = self._values.get(key, (None, 0.0, True))
        age = time.monotonic() - stored
        if age >= RENEWAL_SECONDS and not is_renewed:
            self._values[key] = _Entry(value, stored, is_renewed=True)
            return None
        return value if age < RECENT_SECONDS else None

    def put(self, key: Hashable, value: Any) -> Any:
        """Stores a value, and returns it."""
        if (now := time.monotonic()) >= self._next_sweep:
            self._next_sweep = now + RECENT_SECONDS
            self._values = {old: it for old, it in self._values.copy().items() if now - it.stored_at < RECENT_SECONDS}
        self._values[key] = _Entry(value, now, is_renewed=False)
        return value
