"""Defines the files of an archive, from which `lh backups restore --until` creates a data directory as of any moment.

```text
ARCHIVE/
    server-1-20261224T130000Z/     a part: the log of one server without gaps
        archive.json               how far the part is
        log/log-….seg              copies of the segments
        stores-20261224T130001Z/   backups to which the log is applied
        shards-20261224T150000Z/   a backup of only the replicas that the server has got since
```

A shard that a split adds needs no copy at first: `archive.json` names it as empty, and the log has all its entries.
A server begins another part when its log has a gap: when it was copied from another server, for example.
It also does so when its clock is set back, because a restore relies on the order of the times in a part.
`archive_directory` stores these files in a directory, `archive_bucket` in a bucket.
"""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from copy import deepcopy
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Protocol

MANIFEST = "archive.json"
# Prefixes of the names of copies. A full copy has all stores of a server, and a partial copy has only its new replicas
# and the metadata.
FULL_COPY = "stores"
PARTIAL_COPY = "shards"
# Prefix of a copy without files, which stands for the empty store of a new shard. The shard's number follows.
EMPTY_COPY = "empty"

# Where a backup goes: a new directory, or a function that uploads the finished one.
CopyTarget = Path | Callable[[Path], None]


@dataclass(slots=True)
class StoresCopy:
    """A backup within a part."""

    name: str
    first_ms: int
    """First moment to which it can be brought."""
    log_from: int
    """First segment that it needs."""
    ends: dict[str, int] = field(default_factory=dict)
    """By position in `DataDir.stores`: the last moment of shards whose replica has left the server since."""

    @property
    def is_full(self) -> bool:
        """Whether it has all stores that the server had, so that later moments need no earlier copy."""
        return self.name.startswith(FULL_COPY)

    @property
    def empty_shard(self) -> int | None:
        """The new shard whose empty store it stands for; None for a real copy."""
        kind = self.name.partition("-")[0]
        return int(kind.removeprefix(EMPTY_COPY)) if kind.startswith(EMPTY_COPY) else None


@dataclass(slots=True)
class Manifest:
    """Content of `archive.json`."""

    cluster: str
    server: int
    run_shards: int
    last: int
    """Number of the last segment."""
    end: int = 0
    """Archived bytes of the last segment."""
    last_ms: int = 0
    """Everything that was acknowledged until then is archived."""
    shards_ms: list[int] = field(default_factory=list)
    """Such a time for each shard, by position in `DataDir.stores`, also for shards that have left this server."""
    copies: list[StoresCopy] = field(default_factory=list)
    set_back_ms: int | None = None
    """The time to which the clock was set back, if the part has ended for that reason."""
    keys: list[str] | None = None
    """The ids of the keys with which its log and its copies are encrypted."""

    def to_fields(self) -> dict[str, object]:
        """Converts it for JSON. Earlier releases refuse `set_back_ms` and `keys`, so they are omitted if possible."""
        return {name: value for name, value in asdict(self).items() if value is not None}

    @classmethod
    def from_fields(cls, fields: Any, origin: str) -> Manifest:
        """Converts parsed JSON. Raises ValueError."""
        try:
            copies = [StoresCopy(**copy) for copy in fields.pop("copies")]
            return cls(**fields, copies=copies)
        except (AttributeError, KeyError, TypeError) as error:
            raise ValueError(f"{origin}/{MANIFEST} has other fields than expected") from error


class Part(ABC):
    """The archived log of one server without gaps, and backups to which it is applied.

    Methods raise OSError and CopyError. Shards are positions in `DataDir.stores`.
    """

    def __init__(self, address: str, manifest: Manifest) -> None:
        self.address = address
        self.name = address.rpartition("/")[2]
        self.manifest = manifest
        self.written = deepcopy(manifest)
        """The manifest that a restore would find."""

    def reaches(self, copy: StoresCopy, shard: int, moment_ms: int) -> bool:
        """Returns whether the log brings this shard of a copy to a moment."""
        return copy.first_ms <= moment_ms <= self.end_ms(copy, shard)

    def end_ms(self, copy: StoresCopy, shard: int) -> int:
        """Returns the last moment to which the log brings this shard of a copy, if the manifest has one."""
        return min([copy.ends.get(str(shard), sys.maxsize), *self.manifest.shards_ms[shard : shard + 1]])

    def shards_of(self, copy: StoresCopy) -> set[int]:
        """Returns the shards whose restore can begin with this copy."""
        return self.stored_shards(copy) if copy.empty_shard is None else {copy.empty_shard}

    def write(self) -> None:
        """Replaces the stored manifest durably."""
        self._store(self.manifest)
        self.written = deepcopy(self.manifest)

    @abstractmethod
    def _store(self, manifest: Manifest) -> None:
        """Stores the manifest."""

    @abstractmethod
    def size(self) -> int:
        """Returns the stored bytes."""

    @abstractmethod
    def append_log(self, segment: Path, start: int, end: int | None) -> None:
        """Stores a range of a segment durably; `end` None = the rest of a segment that is complete."""

    @abstractmethod
    def log_start(self, sequence: int, length: int) -> bytes:
        """Returns the first bytes of a segment."""

    @abstractmethod
    def local_log(self, first: int, scratch: Path) -> Path:
        """Returns a directory with the segments from `first` on. It may create `scratch` for that."""

    @abstractmethod
    def copy_target(self, copy: StoresCopy) -> CopyTarget:
        """Returns where a new copy of the stores goes."""

    @abstractmethod
    def has_copy(self, copy: StoresCopy) -> bool:
        """Returns whether a copy is stored completely."""

    @abstractmethod
    def stored_shards(self, copy: StoresCopy) -> set[int]:
        """Returns the shards of which a copy has a store."""

    @abstractmethod
    def copied_run_shards(self, copy: StoresCopy) -> int:
        """Returns the number of run shards that the server had at the time of a copy."""

    @abstractmethod
    def store_size(self, copy: StoresCopy, shard: int) -> int:
        """Returns the bytes of one store of a copy."""

    @abstractmethod
    def fetch_store(self, copy: StoresCopy, shard: int, target: Path) -> None:
        """Writes one store of a copy to a new directory."""

    @abstractmethod
    def delete_unlisted(self) -> None:
        """Deletes copies of the stores whose writing or deletion a crash has interrupted."""

    @abstractmethod
    def delete_copy(self, copy: StoresCopy) -> None:
        """Deletes a copy that the manifest does not name, if it exists."""

    @abstractmethod
    def delete_log_before(self, sequence: int) -> None:
        """Deletes the segments with lower numbers."""

    @abstractmethod
    def delete(self) -> None:
        """Deletes the whole part. Servers that share the archive may do so at the same time."""


class Archive(Protocol):
    """The place of the parts. Methods raise OSError and CopyError, and ValueError for a damaged manifest."""

    address: str

    def prepare(self, data_dir: Path) -> None:
        """Makes sure that the server with this data directory can use the place."""

    def parts(self) -> list[Part]:
        """Returns all parts, those of each server oldest first."""

    def read(self, name: str) -> Part | None:
        """Returns a part; None if it does not exist."""

    def create(self, manifest: Manifest, now_ms: int) -> Part:
        """Begins a part."""

    def has_lost(self, part: Part) -> bool:
        """Returns whether a part was deleted."""


def part_name(manifest: Manifest, now_ms: int) -> str:
    """Returns the name of a new part."""
    return f"server-{manifest.server}-{moment_name(now_ms)}"


def segment_name(sequence: int) -> str:
    """Returns the file name of a log segment, as in the data directory."""
    return f"log-{sequence:016}.seg"


def moment_name(ms: int) -> str:
    """Returns a moment as part of a file name."""
    return datetime.fromtimestamp(ms / 1000, UTC).strftime("%Y%m%dT%H%M%S.%fZ").replace("000Z", "Z")
