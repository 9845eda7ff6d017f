"""Reads a damaged store as far as possible: entries in damaged blocks of its tables are left out."""

from __future__ import annotations

from pathlib import Path

from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import StoreUnavailable

# Extra bytes of precision in the binary search for the first readable key after a damaged block.
EXTRA_BYTES = 4


class PartialStore(Store):
    """Opens a store for reading and skips damaged blocks. Writes nothing to its directory."""

    def __init__(self, path: Path, memory: StoreMemory) -> None:
        """Raises StoreUnavailable if not even the list of its tables can be read."""
        super().__init__(path, memory, read_only=True)

    def get_many(self, keys: list[bytes], /) -> list[bytes | None]:
        """Returns the values of these keys, in order; None also for a value that cannot be read."""
        found: list[bytes | None] = []
        for key in keys:
            try:
                found += super().get_many([key])
            except StoreUnavailable:
                found.append(None)
        return found

    def scan(self, start: bytes, end: bytes, limit: int, /) -> list[tuple[bytes, bytes]]:
        """Returns the readable entries with start <= key < end, ascending, at most `limit`."""
        found: list[tuple[bytes, bytes]] = []
        while len(found) < limit:
            try:
                for entry in self.entries(start, end):
                    found.append(entry)
                    start = entry[0] + b"\0"
                    if len(found) == limit:
                        break
                return found
            except StoreUnavailable:
                next_key = self._after_damage(start, end)
                if next_key is None:
                    return found
                start = next_key
        return found

    def _after_damage(self, damaged: bytes, end: bytes) -> bytes | None:
        """Returns the first readable key after a damaged one; None = there is none before `end`."""
        # First with growing steps: after all keys with this key as prefix, then with shorter prefixes of it.
        for length in range(len(damaged), 0, -1):
            candidate = _prefix_end(damaged[:length])
            if candidate is None or candidate >= end:
                return None
            if self._can_read(candidate):
                break
            damaged = candidate
        else:
            return None
        # Then exactly, by binary search.
        width = max(len(damaged), len(candidate)) + EXTRA_BYTES
        low, high = (int.from_bytes(key.ljust(width, b"\0")) for key in (damaged, candidate))
        while high - low > 1:
            middle = (low + high) // 2
            if self._can_read(middle.to_bytes(width)):
                high = middle
            else:
                low = middle
        return high.to_bytes(width)

    def _can_read(self, key: bytes) -> bool:
        try:
            next(self.entries(key, b"\xff"), None)
        except StoreUnavailable:
            return False
        return True


def _prefix_end(prefix: bytes) -> bytes | None:
    """Returns the first key after all that begin with `prefix`; None if there is none."""
    remaining = prefix.rstrip(b"\xff")
    return remaining[:-1] + bytes([remaining[-1] + 1]) if remaining else None
