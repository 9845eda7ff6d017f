"""Stores an archive in a bucket. Objects cannot grow, so the log is stored in pieces.

A part is the log of one server without gaps, together with copies of its stores (see `archive_files.py`).

```text
PART/
    archive.json                   how far the part is; written after everything that it names
    log/log-….seg/START-END        a range of a segment, with gzip and its checksum; `-last` marks the segment's end
    backups/, chunks/              the copies of the stores, in the format of `repository.py`
```
"""

from __future__ import annotations

import gzip
import os
import re
import threading
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import datetime
from pathlib import Path, PurePosixPath

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.archive_files import (
    MANIFEST,
    CopyTarget,
    Manifest,
    Part,
    StoresCopy,
    part_name,
    segment_name,
)
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.repository import CHUNK_BYTES, BackupManifest, Repository, seal, unseal
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_dir import DataDir

logger = logger_of(__name__)

# Pieces that a restore downloads at a time: a busy server writes one every two seconds.
DOWNLOADS = 8
# Other programs may add objects, such as empty ones that stand for folders.
_PIECE_NAME = re.compile(r"\d{12}-\d{12}(-last)?")

# Held while a copy of the stores is uploaded: no manifest names its chunks yet, so none may be deleted.
_uploading = threading.Lock()


class BucketArchive:
    """An archive below one address. See `Archive`."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self.address = bucket.address

    def prepare(self, data_dir: Path) -> None:
        """Lists the bucket, which finds wrong names and credentials."""
        self._bucket.folders()

    def parts(self) -> list[Part]:
        """See `Archive`."""
        parts = [self.read(name) for name in self._bucket.folders() if name.startswith("server-")]
        # If there are no folders of parts, the address may be that of a single part.
        return [part for part in parts or [_read_part(self._bucket)] if part is not None]

    def read(self, name: str) -> Part | None:
        """See `Archive`."""
        return _read_part(self._bucket.below(name))

    def create(self, manifest: Manifest, now_ms: int) -> Part:
        """See `Archive`."""
        part = BucketPart(self._bucket.below(part_name(manifest, now_ms)), manifest)
        part.write()
        return part

    def has_lost(self, part: Part) -> bool:
        """See `Archive`."""
        return self._bucket.get(f"{part.name}/{MANIFEST}") is None


class BucketPart(Part):
    """A part in a bucket."""

    def __init__(self, bucket: Bucket, manifest: Manifest) -> None:
        super().__init__(bucket.address, manifest)
        self._bucket = bucket
        self._repository = Repository(bucket)
        self._owner = f"{manifest.cluster}-{manifest.server}"
        self._backups: dict[str, BackupManifest] = {}
        # Backups that were uploaded here. The part's manifest names one only after the next step.
        self._uploaded: set[str] = set()
        self._size = 0
        self._is_measured = False

    def size(self) -> int:
        """Returns the bytes as of the last write, so that a probe never waits for the bucket."""
        return self._size

    def _store(self, manifest: Manifest) -> None:
        self._bucket.put(MANIFEST, seal(manifest.to_fields()))
        if not self._is_measured:
            self._size, self._is_measured = sum(self._bucket.sizes("").values()), True

    def append_log(self, segment: Path, start: int, end: int | None) -> None:
        """Uploads a range as new pieces. After a failure, a longer piece may overlap an earlier piece."""
        with segment.open("rb") as file:
            limit = os.fstat(file.fileno()).st_size if end is None else end
            file.seek(start)
            # A complete segment without new bytes still needs an empty piece, which carries the mark `-last`.
            starts = range(start, limit, CHUNK_BYTES) or ([start] if end is None else [])
            for first in starts:
                last = min(first + CHUNK_BYTES, limit)
                content = file.read(last - first)
                if len(content) != last - first:
                    raise OSError(0, "the log file is shorter than expected", str(segment))
                mark = "-last" if end is None and last == limit else ""
                piece = gzip.compress(content, compresslevel=1)
                self._bucket.put(f"log/{segment.name}/{first:012}-{last:012}{mark}", piece)
                self._size += len(piece)

    def log_start(self, sequence: int, length: int) -> bytes:
        """See `Part`."""
        try:
            return b"".join(self._read_log(sequence, length))
        except _DamagedLog:
            return b""

    def local_log(self, first: int, scratch: Path) -> Path:
        """See `Part`."""
        scratch.mkdir(parents=True)
        for sequence in range(first, self.manifest.last + 1):
            end = self.manifest.end if sequence == self.manifest.last else None
            with (scratch / segment_name(sequence)).open("xb") as file:
                file.writelines(self._read_log(sequence, end))
        return scratch

    def _read_log(self, sequence: int, end: int | None) -> Iterator[bytes]:
        """Yields a segment up to `end`; None = up to its end."""
        folder = f"log/{segment_name(sequence)}"
        names = sorted(filter(_PIECE_NAME.fullmatch, self._bucket.sizes(folder)))
        if end is None:
            end = next((_range_of(name)[1] for name in names if name.endswith("-last")), None)
        names = [name for name in names if end is not None and _range_of(name)[0] < end]
        position = 0
        with ThreadPoolExecutor(DOWNLOADS) as pool:
            for index in range(0, len(names), DOWNLOADS):
                batch = names[index : index + DOWNLOADS]
                for name, content in zip(batch, pool.map(lambda it: self._piece(folder, it), batch), strict=True):
                    first, last = _range_of(name)
                    if first <= position < last:
                        last = min(last, end or 0)
                        yield content[position - first : last - first]
                        position = last
        if position != end:
            raise _DamagedLog(f"{self.address}/{folder} is damaged: a piece of it is missing.")

    def _piece(self, folder: str, name: str) -> bytes:
        first, last = _range_of(name)
        problem = _DamagedLog(f"{self.address}/{folder}/{name} is damaged.")
        try:
            content = gzip.decompress(self._bucket.get(f"{folder}/{name}") or b"")
        except (OSError, EOFError, zlib.error) as error:
            raise problem from error
        if len(content) != last - first:
            raise problem
        return content

    def copy_target(self, copy: StoresCopy) -> CopyTarget:
        """Returns a function that uploads the copy. The copies of one part share their chunks."""

        def upload(directory: Path) -> None:
            created_ms = round(datetime.fromisoformat(_moment_of(copy)).timestamp() * 1000)
            with _uploading:
                self._uploaded.add(self._repository.save(directory, self._owner, created_ms, 0).name)
                self._delete_unused_chunks()
            self._is_measured = False

        return upload

    def has_copy(self, copy: StoresCopy) -> bool:
        """See `Part`."""
        return self._bucket.get(f"backups/{self._backup_name(copy)}") is not None

    def stored_shards(self, copy: StoresCopy) -> set[int]:
        """See `Part`."""
        directories = self._backup(copy).directories
        return {shard for shard, folder in enumerate(self._folders()) if folder in directories}

    def copied_run_shards(self, copy: StoresCopy) -> int:
        """See `Part`."""
        backup = self._backup(copy)
        paths = map(PurePosixPath, [*backup.directories, *backup.files])
        return len({path.stem for path in paths if path.parent.name == "shards"})

    def store_size(self, copy: StoresCopy, shard: int) -> int:
        """See `Part`."""
        return self._backup(copy).below(self._folders()[shard]).size

    def fetch_store(self, copy: StoresCopy, shard: int, target: Path) -> None:
        """See `Part`."""
        target.parent.mkdir(parents=True, exist_ok=True)
        self._repository.fetch(self._backup(copy).below(self._folders()[shard]), target)

    def delete_unlisted(self) -> None:
        """See `Part`."""
        listed = {self._backup_name(copy) for copy in self.manifest.copies}
        self._delete_backups([name for name in self._repository.names() if name not in listed])

    def delete_copy(self, copy: StoresCopy) -> None:
        """See `Part`."""
        self._backups.pop(copy.name, None)
        self._delete_backups([self._backup_name(copy)])

    def _delete_backups(self, names: list[str]) -> None:
        for name in names:
            self._uploaded.discard(name)
            self._bucket.delete(f"backups/{name}")
        # An upload in progress deletes the unused chunks at its end.
        if names and _uploading.acquire(blocking=False):
            try:
                self._delete_unused_chunks()
            finally:
                _uploading.release()
        self._is_measured = False

    def _delete_unused_chunks(self) -> None:
        """Deletes the chunks that no copy needs. A failure is logged, and the next copy continues the cleanup."""
        listed = {self._backup_name(copy) for copy in list(self.manifest.copies) if copy.empty_shard is None}
        try:
            self._repository.delete_unused_chunks(self._owner, listed | self._uploaded)
        except CopyError as error:
            logger.warning("unused chunks may remain in the archive: %s", error)

    def delete_log_before(self, sequence: int) -> None:
        """See `Part`."""
        for name in self._bucket.sizes("log"):
            if name < segment_name(sequence):
                self._bucket.delete(f"log/{name}")

    def delete(self) -> None:
        """Deletes all objects of the part.

        The manifest first loses its list of copies, so that no restore chooses the part. It is deleted last, so that
        an interrupted deletion is noticed and continued.
        """
        self._bucket.put(MANIFEST, seal(replace(self.manifest, copies=[]).to_fields()))
        for name in sorted(self._bucket.sizes(""), key=MANIFEST.__eq__):
            self._bucket.delete(name)

    def _backup_name(self, copy: StoresCopy) -> str:
        return f"{_moment_of(copy)}-{self._owner}.json"

    def _backup(self, copy: StoresCopy) -> BackupManifest:
        if copy.name not in self._backups:
            self._backups[copy.name] = self._repository.read(self._backup_name(copy))
        return self._backups[copy.name]

    def _folders(self) -> list[str]:
        return [path.as_posix() for path in DataDir(Path(), self.manifest.run_shards).stores]


class _DamagedLog(CopyError):
    """A piece of the log is missing or has changed."""


def _moment_of(copy: StoresCopy) -> str:
    return copy.name.partition("-")[2]


def _read_part(bucket: Bucket) -> Part | None:
    content = bucket.get(MANIFEST)
    return None if content is None else BucketPart(bucket, Manifest.from_fields(unseal(content), bucket.address))


def _range_of(piece: str) -> tuple[int, int]:
    first, last, *_ = piece.split("-")
    return int(first), int(last)
