"""Opens an archive by its address: a directory, or a path in a bucket."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from littlehorse._server.backup.archive_bucket import BucketArchive
from littlehorse._server.backup.archive_directory import DirectoryArchive
from littlehorse._server.backup.archive_files import Archive
from littlehorse._server.backup.bucket import SCHEME, Bucket


def open_archive(address: Path | str, check_cancelled: Callable[[], None] = lambda: None) -> Archive:
    """Returns an archive, which need not exist yet. `check_cancelled` is that of `Bucket`. Raises CopyError."""
    if str(address).startswith(SCHEME):
        return BucketArchive(Bucket(str(address), check_cancelled))
    return DirectoryArchive(Path(address))
