"""Prevents the restart of a server that its cluster has removed, or that has begun another cluster at the address of a
member. Until the members answered, it would accept calls in vain."""

from __future__ import annotations

from pathlib import Path

from littlehorse._server.errors import StartError
from littlehorse.shard.durable import sync_file

FILE = "EXPELLED"
"""File in the data directory with the reason."""


def record_expulsion(data_dir: Path, reason: str) -> None:
    """Stores the reason durably."""
    with (data_dir / FILE).open("w") as file:
        file.write(reason + "\n")
        file.flush()
        sync_file(file.fileno())


def require_no_expulsion(data_dir: Path) -> None:
    """Raises StartError if this server was expelled."""
    file = data_dir / FILE
    if file.exists():
        raise StartError(
            f"{file.read_text(errors='replace').strip()} To start it here anyway, delete {file}.",
            is_permanent=True,
        )
