"""Mounts small file systems in memory, fills them, and searches their files."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Collection
from pathlib import Path

MIB = 1 << 20


def mount(folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    """Mounts a small file system in memory, or changes its size."""
    command = ["mount", "-t", "tmpfs", "-o", ",".join(options), "tmpfs", str(folder)]
    return subprocess.run(command, capture_output=True, text=True)


def unmount(folder: Path) -> None:
    """Unmounts it lazily: processes that have files open can still read them."""
    subprocess.run(["umount", "--lazy", str(folder)], check=True)


def free_bytes(disk: Path) -> int:
    """Returns the free space of the disk."""
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


def fill(disk: Path, leave: int) -> Path:
    """Fills the disk except for `leave` bytes; returns the file that uses the space."""
    path = disk / "filler"
    with path.open("ab") as filler, contextlib.suppress(OSError):
        while (surplus := free_bytes(disk) - leave) > 0:
            filler.write(bytes(min(surplus, MIB)))
            filler.flush()
    return path


def has_trace_of(value: bytes, content: bytes) -> bool:
    """Returns whether a file's content has a quarter of a random value of 32 bytes or more.

    The whole value may be missing, because LZ4 replaces the bytes at its edges if they happen to extend a repetition.
    """
    size = len(value) // 4
    return any(value[start : start + size] in content for start in range(0, 4 * size, size))


def contains(folder: Path, values: Collection[str]) -> bool:
    """Returns whether a file has one of these random values."""
    for parent, _, names in os.walk(folder) if values else ():
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # the server has deleted it
                content = Path(parent, name).read_bytes()
                if any(has_trace_of(value.encode(), content) for value in values):
                    return True
    return False
