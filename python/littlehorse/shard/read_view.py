"""Reads a store through the cursors of RocksDB."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from littlehorse.shard.keyring import ValueCipher

# Number of entries that a scan of a view reads ahead: few at first, since most searches need few.
READ_AHEAD_MIN = 16
READ_AHEAD_MAX = 512
# Size of the values after which it reads no further ahead. A chunk of a blob has this size, and most scans skip those.
READ_AHEAD_BYTES = 256 << 10
# Processor time of one read of a view from which it has probably passed many deletions; a usual one takes a tenth.
SLOW_READ_SECONDS = 0.002

# Raises an error of RocksDB as that of a store.
RaiseError = Callable[[Exception], NoReturn]
# Reads the entries of a cursor in a range of keys, ascending or descending.
Entries = Callable[[RaiseError, Any, bytes, bytes], Iterator[tuple[bytes, bytes]]]


class ReadView:
    """View of the store as of one moment, so that a search sees each object once even if it changes.

    It is one RocksDB cursor, which shows the store as of the cursor's creation. (rocksdict's own snapshots have no
    effect on cursors made from them.) Scans share it in turn, each reading some entries ahead. For use by one thread.
    Reads after `until()` (s of `time.monotonic`) raise TimeoutError.
    """

    def __init__(self, raise_error: RaiseError, cursor: Any, until: Callable[[], float]) -> None:
        self._raise = raise_error
        self._cursor = cursor
        self._until = until
        self.has_slow_read = False

    def get(self, key: bytes) -> bytes | None:
        """Returns the value of this key, or None."""
        return next((value for _, value in self._read(key, key + b"\0", 1)), None)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields the entries with start <= key < end, ascending; reads them on demand."""
        ahead = READ_AHEAD_MIN
        while entries := self._read(start, end, ahead):
            yield from entries
            start = entries[-1][0] + b"\0"
            ahead = min(ahead * 2, READ_AHEAD_MAX)

    def scan_back(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields the entries with start <= key < end, descending; reads them on demand."""
        ahead = READ_AHEAD_MIN
        while entries := self._read(start, end, ahead, _entries_back):
            yield from entries
            end = entries[-1][0]
            ahead = min(ahead * 2, READ_AHEAD_MAX)

    def _read(self, start: bytes, end: bytes, limit: int, entries: Entries | None = None) -> list[tuple[bytes, bytes]]:
        if time.monotonic() > self._until():
            raise TimeoutError
        began = time.thread_time()
        found, size = [], 0
        for entry in itertools.islice((entries or entries_of)(self._raise, self._cursor, start, end), limit):
            found.append(entry)
            if (size := size + len(entry[1])) >= READ_AHEAD_BYTES:
                break
        self.has_slow_read |= time.thread_time() - began > SLOW_READ_SECONDS
        return found


class DecryptingCursor:
    """A cursor of RocksDB whose values are decrypted."""

    def __init__(self, cursor: Any, cipher: ValueCipher) -> None:
        self.seek, self.seek_for_prev, self.next, self.prev = (
            cursor.seek,
            cursor.seek_for_prev,
            cursor.next,
            cursor.prev,
        )
        self.valid, self.status, self.key = cursor.valid, cursor.status, cursor.key
        self._stored, self._decrypt = cursor.value, cipher.decrypt

    def value(self) -> bytes:
        """Raises ValueError if the value has changed."""
        return self._decrypt(self.key(), self._stored())


def entries_of(raise_error: RaiseError, cursor: Any, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yields the entries of a cursor with start <= key < end, ascending."""
    try:
        cursor.seek(start)
        while cursor.valid() and (key := cursor.key()) < end:
            yield key, cursor.value()
            cursor.next()
        cursor.status()
    except Exception as error:
        raise_error(error)


def _entries_back(raise_error: RaiseError, cursor: Any, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    try:
        cursor.seek_for_prev(end)
        if cursor.valid() and cursor.key() == end:
            cursor.prev()
        while cursor.valid() and (key := cursor.key()) >= start:
            yield key, cursor.value()
            cursor.prev()
        cursor.status()
    except Exception as error:
        raise_error(error)
