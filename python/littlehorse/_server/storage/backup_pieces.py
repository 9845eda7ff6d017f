"""Defines a backup by shard, of which each server has written one piece.

```text
BACKUP/
    shards.json     the pieces, and the moment to which their logs are applied; written last
    server-1/       a piece: some stores, and the log that follows them until a little after that moment
```

In a bucket, the pieces are backups below `PATH/pieces`.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from littlehorse._server.errors import CopyError
from littlehorse.shard.durable import sync_file

INDEX = "shards.json"
BUCKET_FOLDER = "pieces"


@dataclass(frozen=True, slots=True)
class Piece:
    """The shards that one server has copied."""

    name: str
    """Its directory, or its manifest in a bucket."""
    shards: list[int]
    log: list[int]
    """First and last segment, and the bytes of the last one."""
    size: int


@dataclass(frozen=True, slots=True)
class PieceIndex:
    """Content of `shards.json`."""

    cluster: str
    run_shards: int
    until_ms: int
    pieces: list[Piece]


def write(backup: Path, index: PieceIndex) -> None:
    """Writes the index durably. Raises OSError."""
    with (backup / INDEX).open("x", encoding="utf-8") as file:
        json.dump(asdict(index), file)
        file.flush()
        sync_file(file.fileno())


def read(backup: Path) -> PieceIndex | None:
    """Returns the index; None if the directory is no backup by shard. Raises CopyError and OSError."""
    if not (backup / INDEX).is_file():
        return None
    try:
        fields = json.loads((backup / INDEX).read_text("utf-8"))
        pieces = [Piece(**piece) for piece in fields.pop("pieces")]
        return PieceIndex(**fields, pieces=pieces)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise CopyError(f"{backup / INDEX} is damaged.") from error
