"""Keeps the files of a server private, and checks whether a server could use the files of a data directory.

Even an undamaged copy is of no use to a server if another user owns it.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# This user has access to every file.
ROOT = 0
# Every new ext4 disk has this directory, which belongs to root.
LOST_AND_FOUND = "lost+found"


def hide_new_files() -> int:
    """Lets only the owner read the files that this process creates from now on. Returns the previous umask."""
    return os.umask(stat.S_IRWXG | stat.S_IRWXO)


@contextmanager
def private_files() -> Iterator[None]:
    """Lets only the owner read the files that this process creates within the block."""
    previous = hide_new_files()
    try:
        yield
    finally:
        os.umask(previous)


def hide_directory(directory: Path) -> None:
    """Lets only the owner open an existing directory, which an earlier release may have opened to other users."""
    others = stat.S_IRWXG | stat.S_IRWXO
    # The mount point of a volume can belong to another user, and some file systems have no permissions.
    with suppress(PermissionError):
        if directory.stat().st_mode & others:
            directory.chmod(stat.S_IRWXU)


def problems(directory: Path) -> list[str]:
    """Returns why the directory's owner or the present user cannot use it: one sentence per problem, with an
    example."""
    owner = _server_user(directory)
    found: dict[str, list[Path]] = {}
    for path in _all_files(directory):
        for problem in _problems_of(path, directory.stat().st_uid if path == directory else owner):
            found.setdefault(problem, []).append(path)
    return [
        f"{paths[0]} {problem}" + (f", and {len(paths) - 1} others" if len(paths) > 1 else "")
        for problem, paths in found.items()
    ]


def is_read_only(directory: Path) -> bool:
    """Returns whether the disk of a directory is mounted read-only."""
    return bool(os.statvfs(directory).f_flag & os.ST_RDONLY)


def _server_user(directory: Path) -> int:
    """Returns the user that must own all files of a data directory."""
    directory_stat = directory.stat()
    # A volume of Kubernetes belongs to root, and the server writes there as a member of its group.
    is_volume = directory_stat.st_uid == ROOT and directory_stat.st_mode & stat.S_IWGRP
    return (directory / "IDENTITY").stat().st_uid if is_volume else directory_stat.st_uid


def _all_files(directory: Path) -> Iterator[Path]:
    yield directory
    for folder, folders, files in os.walk(directory):
        folders[:] = [name for name in folders if name != LOST_AND_FOUND]
        yield from (Path(folder, name) for name in sorted(folders) + sorted(files))


def _problems_of(path: Path, owner: int) -> Iterator[str]:
    file_stat = path.lstat()
    needed = stat.S_IRUSR | stat.S_IWUSR | (stat.S_IXUSR if stat.S_ISDIR(file_stat.st_mode) else 0)
    if file_stat.st_uid != owner:
        yield f"belongs to user {file_stat.st_uid}, but the data directory to user {owner}"
    elif file_stat.st_mode & needed != needed and owner != ROOT:
        yield f"cannot be read and written by its owner, user {owner}"
    if not os.access(path, os.R_OK):
        yield f"cannot be read by user {os.geteuid()}, who runs this command"
    elif not os.access(path, os.W_OK) and not is_read_only(path):
        yield f"cannot be written by user {os.geteuid()}, who runs this command"
