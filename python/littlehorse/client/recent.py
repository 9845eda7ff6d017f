"""Remembers for a moment what a client has read about versions, so that it need not read that for each run."""

from __future__ import annotations

import time
from collections.abc import Hashable
from typing import Any

RECENT_SECONDS = 1
"""Time for which a client relies on what it has read."""


class Recent:
    """Values that are all forgotten when the oldest one expires. Threads may share it."""

    def __init__(self) -> None:
        self._values: dict[Hashable, Any] = {}
        self._expires = 0.0

    def get(self, key: Hashable) -> Any:
        """Returns the value of a key; None if it must be read again."""
        return self._values.get(key) if time.monotonic() < self._expires else None

    def put(self, key: Hashable, value: Any) -> Any:
        """Stores a value, and returns it."""
        if (now := time.monotonic()) >= self._expires:
            self._values, self._expires = {}, now + RECENT_SECONDS
        self._values[key] = value
        return value
