"""Reads a blob as a binary stream, in constant memory."""

from __future__ import annotations

import errno
import hashlib
import io
from collections.abc import Buffer, Iterator

from littlehorse._values.files.name import BlobName
from littlehorse._values.files.stores import CHUNK_BYTES, BlobStore


def checked_chunks(store: BlobStore, name: BlobName, first: int = 0) -> Iterator[bytes]:
    """Yields the chunks of a blob. If it yields all, it checks their digest before the last one. Raises OSError."""
    digest, left = hashlib.sha256(), name.size - first * CHUNK_BYTES
    for chunk in store.read(name, first):
        if first == 0:
            digest.update(chunk)
        is_last = left <= CHUNK_BYTES
        if len(chunk) != min(left, CHUNK_BYTES) or (is_last and first == 0 and digest.hexdigest() != name.sha256):
            raise OSError(errno.EIO, "The content of the file does not have the SHA-256 that its uploader has declared")
        left -= len(chunk)
        yield chunk


class BlobReader(io.RawIOBase):
    """A seekable stream. Formats such as ZIP and PDF are read from their end."""

    def __init__(self, store: BlobStore, name: BlobName) -> None:
        self._store = store
        self._name = name
        self._position = 0
        self._chunks: Iterator[bytes] = iter(())
        self._number: int | None = None
        """The number of `_chunk`, which `_chunks` has yielded last."""
        self._chunk = memoryview(b"")

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        position = offset + {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self._name.size}[whence]
        if position < 0:
            raise OSError(errno.EINVAL, f"negative seek position {position}")
        self._position = position
        return position

    def readinto(self, buffer: Buffer) -> int:
        if self._position >= self._name.size:
            return 0
        number, start = divmod(self._position, CHUNK_BYTES)
        if number != self._number:
            if number - 1 != self._number:
                self._chunks = checked_chunks(self._store, self._name, number)
            self._number = None  # an iterator that has raised is at its end, so the next read needs another one
            self._chunk, self._number = memoryview(next(self._chunks)), number
        target = memoryview(buffer).cast("B")
        part = self._chunk[start : start + len(target)]
        target[: len(part)] = part
        self._position += len(part)
        return len(part)

    def close(self) -> None:
        self._chunks = iter(())
        super().close()
