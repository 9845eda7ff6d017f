"""Encrypts whole files of a store for a backup, which also hides their keys: names, ids and searchable values.

```text
MAGIC · 16 random bytes · envelope · envelope · …        each has CHUNK_BYTES, and the last one has fewer
```

An envelope is bound to the file's name, its random bytes and its position, so none can be moved or left out.
"""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Iterator
from pathlib import Path

from littlehorse.shard import keyring
from littlehorse.shard.store_errors import StoreDamaged

MAGIC = b"\0littlehorse encrypted file 1\n"
# Size of each synced write: larger ones would delay the log syncs of a running server on the same disk.
CHUNK_BYTES = 4 << 20
_HEADER_BYTES = len(MAGIC) + 16


def is_encrypted(path: Path) -> bool:
    """Returns whether a file was written from `encrypted_chunks`."""
    with path.open("rb") as file:
        return file.read(len(MAGIC)) == MAGIC


def encrypted_chunks(path: Path) -> Iterator[bytes]:
    """Yields the content of an encrypted copy of a file, which must get the same name."""
    header = MAGIC + secrets.token_bytes(_HEADER_BYTES - len(MAGIC))
    yield header
    with path.open("rb") as file:
        for number in itertools.count():
            content = file.read(CHUNK_BYTES)
            yield keyring.encrypt(_place(header, path, number), content)
            if len(content) < CHUNK_BYTES:
                return


def plain_chunks(path: Path) -> Iterator[bytes]:
    """Yields the content of a file, decrypted if necessary. Raises MissingKey and StoreDamaged."""
    with path.open("rb") as file:
        header = file.read(_HEADER_BYTES)
        if not header.startswith(MAGIC):
            file.seek(0)
            yield from iter(lambda: file.read(CHUNK_BYTES), b"")
            return
        for number in itertools.count():
            envelope = file.read(CHUNK_BYTES + keyring.ENVELOPE_BYTES)
            try:
                content = keyring.decrypt(_place(header, path, number), envelope, path.parent)
            except ValueError as error:
                raise StoreDamaged.at(path.parent, f"its encrypted file {path.name} has changed") from error
            yield content
            if len(content) < CHUNK_BYTES:
                return


def _place(header: bytes, path: Path, number: int) -> bytes:
    return header + number.to_bytes(8) + path.name.encode()
