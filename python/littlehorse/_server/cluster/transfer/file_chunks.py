"""Reads the chunks in which a server sends the files of a copy to another one."""

from __future__ import annotations

from pathlib import Path

import zstandard

from littlehorse._server.errors import Code, RpcError
from littlehorse.shard.store import Store
from littlehorse.shard.store_errors import StoreDamaged

CHUNK_BYTES = 1 << 20
"""Size of a chunk before compression. Larger responses would delay others on the same connection or thread."""
COMPRESSION_LEVEL = 1
"""Tables are compressed already. The default level of 3 takes up to eight times as long, and limits a copy."""


def read_chunk(path: Path, offset: int, original: Store | None) -> bytes:
    """Returns a chunk of a file from this offset on, as a zstandard frame with a checksum. Raises OSError.

    `original` is the store whose checkpoint has the file. FAILED_PRECONDITION if it is damaged.
    """
    if original is not None and offset == 0:
        try:
            original.verify_checkpoint_file(path)
        except StoreDamaged as error:
            raise RpcError(Code.FAILED_PRECONDITION, "This server has damaged data: ask another one.") from error
    with path.open("rb") as file:
        file.seek(offset)
        content = file.read(CHUNK_BYTES)
    return zstandard.ZstdCompressor(level=COMPRESSION_LEVEL, write_checksum=True).compress(content)
