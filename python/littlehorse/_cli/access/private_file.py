"""Writes files with secrets: only their owner can read them, and a reader sees either the old or the new content.

All functions raise CliError that names the file.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from littlehorse._cli.errors import CliError


def write(path: Path, text: str) -> None:
    """Replaces the whole file, or the file that a symbolic link points to."""
    with _as_cli_errors(path):
        path = Path(os.path.realpath(path))
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}-")  # readable by the owner only
        try:
            with os.fdopen(descriptor, "w", encoding="utf-8") as file:
                file.write(text)
            os.replace(name, path)
        except BaseException:
            os.unlink(name)
            raise


def delete(path: Path) -> None:
    """Deletes the file, if it exists, and the lock file of `exclusive_access`."""
    with _as_cli_errors(path):
        for each in (path, _lock(path)):
            each.unlink(missing_ok=True)


@contextmanager
def exclusive_access(path: Path) -> Iterator[None]:
    """Holds a lock, so that one process at a time works with the file."""
    with _as_cli_errors(path):
        lock = _lock(path).open("w")
    with lock:
        if sys.platform != "win32":
            import fcntl

            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _lock(path: Path) -> Path:
    return path.with_name(f".{path.name}.lock")


@contextmanager
def _as_cli_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise CliError(f"{path} cannot be written: {error.strerror}.") from error
