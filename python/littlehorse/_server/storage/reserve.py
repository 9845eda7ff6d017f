"""Keeps a file whose space the server frees for itself on a full disk, to start and to delete runs (08/E-6711).

The file shrinks in steps, because the program that has filled the disk may take whatever is freed.
"""

from __future__ import annotations

import os
import random
import shutil
import sys
from pathlib import Path

from littlehorse._process.loggers import logger_of

logger = logger_of(__name__)

RESERVE = "RESERVE"
START_BYTES = 8 << 20
"""Room for the files that stores write when they are opened."""
STARTS = 2
"""Number of the starts for which a running server keeps room."""
DELETION_BYTES = 32 << 20
"""Room for a segment of the log, and as much again to flush and compact deletions."""
RESERVE_BYTES = STARTS * START_BYTES + DELETION_BYTES
RENEWAL_FREE_BYTES = 128 << 20
"""Free space that a new reserve must leave, so that it never makes the server refuse runs."""
_BLOCK_BYTES = 512
"""The unit of `st_blocks`."""


def free_for_start(data_dir: Path) -> None:
    """Makes room for a start if the disk has none. Raises OSError."""
    if shutil.disk_usage(data_dir).free < START_BYTES:
        _shrink(data_dir, max(_size(data_dir) - START_BYTES, 0))


def free_for_deletions(data_dir: Path) -> None:
    """Makes room for deletions if the disk has none. Raises OSError."""
    if shutil.disk_usage(data_dir).free < DELETION_BYTES:
        _shrink(data_dir, STARTS * START_BYTES)


def renew_reserve(data_dir: Path) -> None:
    """Gives the reserve its full size if the disk has room for that. Raises OSError."""
    if _size(data_dir) == RESERVE_BYTES or shutil.disk_usage(data_dir).free < RESERVE_BYTES + RENEWAL_FREE_BYTES:
        return
    with (data_dir / RESERVE).open("wb") as file:
        if sys.platform == "linux":
            os.posix_fallocate(file.fileno(), 0, RESERVE_BYTES)
        # ZFS only pretends to allocate, and a file system that compresses would store zeros in no space.
        if os.fstat(file.fileno()).st_blocks * _BLOCK_BYTES < RESERVE_BYTES:
            file.write(random.randbytes(RESERVE_BYTES))


def _size(data_dir: Path) -> int:
    path = data_dir / RESERVE
    return path.stat().st_size if path.exists() else 0


def _shrink(data_dir: Path, size: int) -> None:
    if (freed := _size(data_dir) - size) > 0:
        os.truncate(data_dir / RESERVE, size)
        logger.warning("the disk is full, so the server uses %d MiB of its reserve", freed >> 20)
