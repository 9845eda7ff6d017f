"""Turns a path or a binary stream into the content of a file, in constant memory."""

from __future__ import annotations

import contextlib
import hashlib
import io
import itertools
import os
import secrets
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Protocol

from littlehorse._values.files.name import BlobName
from littlehorse._values.files.stores import CHUNK_BYTES, BlobStore, remember_source

FILE_BYTES_MAX = 1 << 30
TOO_LARGE = f"A file can have at most {FILE_BYTES_MAX >> 30} GiB"

upload_checks: list[Callable[[], None]] = []
"""Functions of higher layers that raise where the current thread must not upload."""


class Readable(Protocol):
    """A stream, such as an open file or the body of a response."""

    def read(self, size: int, /) -> bytes: ...


type Source = str | os.PathLike[str] | bytes | Readable


def name_for(source: Source, name: str | None) -> str:
    """Returns the given name, or else the last part of the source's path. Raises TypeError if there is neither."""
    if name is not None:
        return name
    path = source if isinstance(source, (str, os.PathLike)) else getattr(source, "name", None)
    if not isinstance(path, (str, os.PathLike)):
        raise TypeError(f'A file from a {type(source).__name__} needs a name, as in name="scan.pdf"')
    return Path(path).name


def upload(source: Source, store: BlobStore | None, on_progress: Callable[[int], None] | None = None) -> bytes | str:
    """Returns the name of a new blob, or the bytes themselves if there are none, or no store.

    `on_progress` gets the number of bytes that have been read. Raises OSError, TypeError for a text stream, and
    ValueError for a file that is too large.
    """
    for check in upload_checks:
        check()
    with _opened(source) as stream:
        chunks = _chunks(stream, on_progress)
        first = next(chunks, b"")
        if store is None or not first:
            return b"".join([first, *chunks])
        key, digest, size = secrets.token_hex(16), hashlib.sha256(), 0

        def hashed() -> Iterator[bytes]:
            nonlocal size
            for chunk in itertools.chain([first], chunks):
                digest.update(chunk)
                size += len(chunk)
                yield chunk

        def name() -> BlobName:
            return BlobName(digest.hexdigest(), size, key)

        store.write(key, hashed(), name)
    remember_source(key, store)
    return str(name())


def _opened(source: Source) -> contextlib.AbstractContextManager[Readable]:
    if isinstance(source, (bytes, bytearray, memoryview)):
        return io.BytesIO(source)
    if isinstance(source, (str, os.PathLike)):
        if Path(source).stat().st_size > FILE_BYTES_MAX:
            raise ValueError(f"{TOO_LARGE}, and {source} has {Path(source).stat().st_size:,} bytes")
        return Path(source).open("rb")
    if not hasattr(source, "read"):
        raise TypeError(f"A file is uploaded from a path, bytes or a binary stream, not from {type(source).__name__}")
    return contextlib.nullcontext(source)


def _chunks(stream: Readable, on_progress: Callable[[int], None] | None) -> Iterator[bytes]:
    total = 0
    while chunk := _whole_chunk(stream):
        total += len(chunk)
        if total > FILE_BYTES_MAX:
            raise ValueError(TOO_LARGE)
        if on_progress is not None:
            on_progress(total)
        yield chunk


def _whole_chunk(stream: Readable) -> bytes:
    """Returns the next chunk. A pipe or a socket may give fewer bytes than were asked for."""
    parts, missing = [], CHUNK_BYTES
    while missing and (part := stream.read(missing)) != b"":
        if not isinstance(part, (bytes, bytearray)):
            raise TypeError('A file is uploaded from a binary stream that blocks: open it with the mode "rb"')
        if len(part) > missing:
            raise TypeError(f"The stream has returned {len(part):,} bytes for read({missing})")
        parts.append(part)
        missing -= len(part)
    return b"".join(parts)
