"""Keeps the uploaded files of a world, which passes their names on as a server does."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from littlehorse._values.files.name import BlobName


class MemoryBlobs:
    """A `BlobStore` in memory."""

    def __init__(self) -> None:
        self._chunks: dict[str, list[bytes]] = {}

    def write(self, key: str, chunks: Iterable[bytes], name: Callable[[], BlobName]) -> None:
        """See `BlobStore`."""
        self._chunks[key] = list(chunks)

    def read(self, name: BlobName, first: int) -> Iterator[bytes]:
        """See `BlobStore`."""
        if name.key not in self._chunks:
            raise FileNotFoundError("This file was not uploaded in this world")
        yield from self._chunks[name.key][first:]
