"""Makes written data durable, so that it survives a power cut."""

import errno
import fcntl
import os
from pathlib import Path


def sync_file(descriptor: int, *, is_data_only: bool = False) -> None:
    """Returns once the content of an open file is on the disk. Buffers of Python must have been flushed.

    Args:
        descriptor: The file.
        is_data_only: Whether its times may be left out, which is faster where the system supports it.
    """
    # The fsync of macOS leaves the data in the cache of the drive.
    if full_sync := getattr(fcntl, "F_FULLFSYNC", None):
        try:
            fcntl.fcntl(descriptor, full_sync)
        except OSError as error:
            # Network file systems lack the call, and their fsync waits for the file server.
            if error.errno != errno.ENOTSUP:
                raise
            os.fsync(descriptor)
    elif is_data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def sync(directory: Path) -> None:
    """Makes changes of names in a directory durable."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def write_file(file: Path, text: str) -> None:
    """Replaces a small file durably: after a crash it has the old or the new text."""
    unfinished = file.with_suffix(".unfinished")
    with unfinished.open("w") as output:
        output.write(text)
        output.flush()
        sync_file(output.fileno())
    unfinished.rename(file)
    sync(file.parent)


def empty_drive_cache(directory: Path) -> None:
    """Makes durable what a library has synced with a plain fsync. Only macOS needs that."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        sync(directory)
