"""Reads everything that the files of a folder hold, also in compressed form."""

import contextlib
import re
import shutil
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import zstandard
from rocksdict import Options, Rdict

from littlehorse._server.storage.reserve import RESERVE

_ZSTD = re.compile(re.escape(zstandard.FRAME_HEADER))
_ZLIB_HEADERS = [number.to_bytes(2) for number in range(0, 0x8000, 31) if number & 0x0F20 == 0x0800]
"""Those of RFC 1950 without a dictionary."""
_GZIP_HEADER = b"\x1f\x8b\x08"
_DEFLATE = re.compile(b"(?=%s)" % b"|".join(map(re.escape, [_GZIP_HEADER, *_ZLIB_HEADERS])))
_ANY_HEADER = 32 + zlib.MAX_WBITS


def contents_of(folder: Path) -> bytes:
    """Returns the files, the entries of the stores among them, and the streams of zlib, gzip and zstd in all these."""
    # The server's reserve is 48 MiB of random bytes, and a segment of the log ends in up to 16 MiB of zeros.
    files = (path for path in folder.rglob("*") if path.is_file() and path.name != RESERVE)
    stored = [path.read_bytes().rstrip(b"\0") for path in files]
    stored += (key + value for key, value in entries_in(folder))
    return b"".join([*stored, *(stream for content in stored for stream in _streams_in(content))])


def entries_in(folder: Path) -> list[tuple[bytes, bytes]]:
    """Returns the keys and values of the stores in a folder, unless their files are encrypted as a whole."""
    entries = []
    for current in folder.rglob("CURRENT"):
        if current.read_bytes().startswith(b"MANIFEST"):
            with tempfile.TemporaryDirectory() as scratch:
                copy = shutil.copytree(current.parent, Path(scratch, "store"))
                with contextlib.closing(Rdict(str(copy), Options(raw_mode=True))) as rocks:
                    entries += rocks.items()
    return entries


def _streams_in(content: bytes) -> Iterator[bytes]:
    view = memoryview(content)
    for found in _ZSTD.finditer(content):
        with contextlib.suppress(zstandard.ZstdError):  # it only looks like a header
            yield zstandard.ZstdDecompressor().decompressobj().decompress(view[found.start() :])
    for found in _DEFLATE.finditer(content):
        with contextlib.suppress(zlib.error):
            yield zlib.decompressobj(_ANY_HEADER).decompress(view[found.start() :])
