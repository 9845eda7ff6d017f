"""Creates scratch directories, also in a container whose only writable folders are its volumes."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory


def scratch_directory(name: str, beside: Path) -> TemporaryDirectory[str]:
    """Creates a directory in the system's temporary folder or, if that is impossible, beside a path. Raises OSError.

    The system's folder comes first, because `beside` may belong to a backup, which its readers should leave unchanged.
    """
    try:
        return TemporaryDirectory(prefix=f"lh-{name}-")
    except OSError:
        return TemporaryDirectory(prefix=f".lh-{name}-", dir=beside.absolute().parent)
