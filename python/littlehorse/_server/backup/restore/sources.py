"""Describes where the stores of shards are, and the logs that continue them."""

from __future__ import annotations

import contextlib
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from littlehorse._server.backup.archive_files import Part, StoresCopy
from littlehorse._server.backup.repository import BackupManifest, Repository
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.engine_values import LogExtent
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.record_pb2 import AppliedRecord, SlotTable
from littlehorse._server.storage.data_copy import copy_store, size_of
from littlehorse._server.storage.stored_state import write_applied
from littlehorse.shard.store import Store, StoreMemory

END_OF_LOG_MS = 1 << 62
"""A moment after all entries."""

# The layout of rust/lh_core/src/shard/log/format.rs, as far as it is needed to find the end of a segment.
_SEGMENT_HEADER = struct.Struct("<8s24xI28x")
_RECORD_HEADER = struct.Struct("<I4xII4xH26x")
_ALIGNMENT = 8


@dataclass(frozen=True, slots=True)
class LogRange:
    """Segments in a local directory, and the used bytes of the last one."""

    directory: Path
    first: int
    last: int
    end: int


class Source(Protocol):
    """Stores of shards, and one log that continues them. Methods raise OSError and CopyError."""

    def size(self, shard: int) -> int:
        """Returns the bytes of a store."""

    def fetch(self, shard: int, target: Path) -> None:
        """Writes a store to a new directory."""

    def log(self, scratch: Path) -> LogRange:
        """Returns the log. It may create `scratch` for that."""

    @property
    def run_shards(self) -> int:
        """The number of run shards that the server had when the stores were copied."""


@dataclass(frozen=True, slots=True)
class Origin:
    """A backup, or a moment of an archive."""

    address: str
    """Names this backup even after later ones were made."""
    cluster: bytes
    """Identity in the logs."""
    original: bytes
    """Identity of the cluster that had the data."""
    run_shards: int
    until_ms: int
    sources: dict[int, Source]

    @property
    def shards(self) -> list[int]:
        """All shards, in the order of `DataDir.stores`."""
        return [*range(self.run_shards), METADATA_SHARD]


@dataclass(frozen=True, slots=True, eq=False)
class ArchivedCopy:
    """A copy of stores in an archive. See `Source`."""

    part: Part
    copy: StoresCopy

    def position(self, shard: int) -> int:
        """Returns the position of a shard in the part."""
        return self.part.manifest.run_shards if shard == METADATA_SHARD else shard

    def shards(self) -> set[int]:
        """Returns the shards of which it has a store."""
        metadata = self.position(METADATA_SHARD)
        return {METADATA_SHARD if it == metadata else it for it in self.part.shards_of(self.copy)}

    def size(self, shard: int) -> int:
        """See `Source`."""
        return self.part.store_size(self.copy, self.position(shard)) if self.copy.empty_shard is None else 0

    def fetch(self, shard: int, target: Path) -> None:
        """See `Source`."""
        if self.copy.empty_shard is None:
            self.part.fetch_store(self.copy, self.position(shard), target)
            return
        with contextlib.closing(Store(target, StoreMemory.share(0, 1))) as store:
            write_applied(store, AppliedRecord(counts_runs=True, slot_table=SlotTable(shards=shard)))

    def log(self, scratch: Path) -> LogRange:
        """See `Source`."""
        first, manifest = self.copy.log_from, self.part.manifest
        return LogRange(self.part.local_log(first, scratch), first, manifest.last, manifest.end)

    @property
    def run_shards(self) -> int:
        """See `Source`."""
        # Shards are added in order, so the number of a new shard is also the count of the shards before it.
        return self.copy.empty_shard or self.part.copied_run_shards(self.copy)


@dataclass(frozen=True, slots=True, eq=False)
class BackupDirectory:
    """A backup in a directory, or one server's piece of it. See `Source`."""

    path: Path
    run_shards: int
    extent: LogExtent | None = None
    """The log as it was written, if that is known."""

    def size(self, shard: int) -> int:
        """See `Source`."""
        return size_of(self.path / store_folder(shard))

    def fetch(self, shard: int, target: Path) -> None:
        """See `Source`."""
        copy_store(self.path / store_folder(shard), target, lambda: None)

    def log(self, scratch: Path) -> LogRange:
        """See `Source`."""
        return LogRange(self.path / "log", *(self.extent or log_extent(self.path / "log")))


@dataclass(frozen=True, slots=True, eq=False)
class BackupObjects:
    """A backup in a bucket, or one server's piece of it, where every chunk has a checksum. See `Source`."""

    repository: Repository
    manifest: BackupManifest
    run_shards: int

    def size(self, shard: int) -> int:
        """See `Source`."""
        return self.manifest.below(store_folder(shard)).size

    def fetch(self, shard: int, target: Path) -> None:
        """See `Source`."""
        target.parent.mkdir(parents=True, exist_ok=True)
        self.repository.fetch(self.manifest.below(store_folder(shard)), target)

    def log(self, scratch: Path) -> LogRange:
        """See `Source`."""
        scratch.parent.mkdir(parents=True, exist_ok=True)
        self.repository.fetch(self.manifest.below("log"), scratch)
        return LogRange(scratch, *log_extent(scratch))


def store_folder(shard: int) -> str:
    """Returns the path of a store within a data directory."""
    return "meta" if shard == METADATA_SHARD else f"shards/{shard}"


def log_extent(directory: Path) -> LogExtent:
    """Returns the first and the last segment of a backup's log, and where its records end. A replay checks them."""
    segments = {int(path.stem.removeprefix("log-")): path for path in directory.glob("log-*.seg")}
    for sequence in sorted(segments, reverse=True):
        with segments[sequence].open("rb") as file:
            magic, chain = _SEGMENT_HEADER.unpack(file.read(_SEGMENT_HEADER.size).ljust(_SEGMENT_HEADER.size, b"\0"))
            end = _SEGMENT_HEADER.size
            while any(magic) and len(header := file.read(_RECORD_HEADER.size)) == _RECORD_HEADER.size:
                checksum, previous, length, kind = _RECORD_HEADER.unpack(header)
                if not kind or previous != chain:
                    break
                chain, end = checksum, file.seek(length + -length % _ALIGNMENT, 1)
        if end > _SEGMENT_HEADER.size:
            return LogExtent(min(segments), sequence, end)
    raise CopyError(f"{directory} has no log.")
