"""Stores an archive in a directory, with the layout that `archive_files` shows."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import shutil
from pathlib import Path

from littlehorse._server.backup.archive_files import (
    MANIFEST,
    CopyTarget,
    Manifest,
    Part,
    StoresCopy,
    part_name,
    segment_name,
)
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_copy import copy_store, size_of
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.shard.durable import sync, sync_file
from littlehorse.shard.encrypted_files import CHUNK_BYTES

_ZEROS = bytes(CHUNK_BYTES)


class DirectoryArchive:
    """An archive in a directory. See `Archive`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.address = str(path)

    def prepare(self, data_dir: Path) -> None:
        """Creates the directory."""
        if self._path.resolve().is_relative_to(data_dir.resolve()):
            raise CopyError(f"{self._path} is inside the data directory and would be lost with it: choose another one.")
        self._path.mkdir(mode=0o700, parents=True, exist_ok=True)

    def parts(self) -> list[Part]:
        """See `Archive`."""
        return [*parts_of(self._path)]

    def read(self, name: str) -> Part | None:
        """See `Archive`."""
        try:
            return ArchivePart.read(self._path / name)
        except FileNotFoundError:
            return None

    def create(self, manifest: Manifest, now_ms: int) -> Part:
        """See `Archive`."""
        return ArchivePart.create(self._path, manifest, now_ms)

    def has_lost(self, part: Part) -> bool:
        """Returns whether a part was deleted. If the whole archive is missing, its disk may only be unmounted."""
        return self._path.is_dir() and not (self._path / part.name).exists()


class ArchivePart(Part):
    """A part in a directory."""

    def __init__(self, path: Path, manifest: Manifest) -> None:
        super().__init__(str(path), manifest)
        self.path = path
        self.log = path / "log"

    @classmethod
    def create(cls, archive: Path, manifest: Manifest, now_ms: int) -> ArchivePart:
        """Creates the directory of a new part. Raises OSError."""
        part = cls(archive / part_name(manifest, now_ms), manifest)
        part.log.mkdir(mode=0o700, parents=True)
        part.write()
        sync(archive)
        return part

    @classmethod
    def read(cls, path: Path) -> ArchivePart:
        """Reads the state of a part. Raises OSError, and ValueError if the file is damaged."""
        return cls(path, Manifest.from_fields(json.loads((path / MANIFEST).read_text("utf-8")), str(path)))

    def _store(self, manifest: Manifest) -> None:
        unfinished = self.path / f"{MANIFEST}.unfinished"
        with unfinished.open("w", encoding="utf-8") as file:
            json.dump(manifest.to_fields(), file)
            file.flush()
            sync_file(file.fileno())
        unfinished.rename(self.path / MANIFEST)
        sync(self.path)

    def size(self) -> int:
        """See `Part`."""
        return size_of(self.path)

    def append_log(self, segment: Path, start: int, end: int | None) -> None:
        """See `Part`."""
        _copy_bytes(segment, self.log / segment.name, start, end)
        if not start:
            sync(self.log)

    def log_start(self, sequence: int, length: int) -> bytes:
        """See `Part`."""
        with (self.log / segment_name(sequence)).open("rb") as file:
            return file.read(length)

    def local_log(self, first: int, scratch: Path) -> Path:
        """See `Part`."""
        return self.log

    def copy_target(self, copy: StoresCopy) -> CopyTarget:
        """See `Part`."""
        return self.path / copy.name

    def has_copy(self, copy: StoresCopy) -> bool:
        """See `Part`."""
        return (self.path / copy.name).exists()

    def stored_shards(self, copy: StoresCopy) -> set[int]:
        """See `Part`."""
        return {shard for shard, path in enumerate(self._directory(copy).own_stores) if path and path.exists()}

    def copied_run_shards(self, copy: StoresCopy) -> int:
        """See `Part`."""
        return len({path.stem for path in (self.path / copy.name / "shards").iterdir()})

    def store_size(self, copy: StoresCopy, shard: int) -> int:
        """See `Part`."""
        return size_of(self._directory(copy).stores[shard])

    def fetch_store(self, copy: StoresCopy, shard: int, target: Path) -> None:
        """See `Part`."""
        copy_store(self._directory(copy).stores[shard], target, lambda: None)

    def delete_unlisted(self) -> None:
        """See `Part`."""
        listed = {self.log.name, *(copy.name for copy in self.manifest.copies)}
        for path in self.path.iterdir():
            if path.is_dir() and path.name not in listed:
                shutil.rmtree(path)

    def delete_copy(self, copy: StoresCopy) -> None:
        """See `Part`."""
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.path / copy.name)

    def delete_log_before(self, sequence: int) -> None:
        """See `Part`."""
        for path in self.log.iterdir():
            if path.name < segment_name(sequence):
                path.unlink()

    def delete(self) -> None:
        """See `Part`."""
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.path)

    def _directory(self, copy: StoresCopy) -> DataDir:
        return DataDir(self.path / copy.name, self.manifest.run_shards)


def parts_of(archive: Path) -> list[ArchivePart]:
    """Returns the parts of an archive, oldest first. Raises OSError and ValueError.

    `archive` may also be the directory of a single part.
    """
    if (archive / MANIFEST).exists():
        return [ArchivePart.read(archive)]
    parts = []
    for path in sorted(archive.iterdir()) if archive.is_dir() else []:
        # A part that cannot be read is an error, unlike other folders, such as `lost+found`.
        if path.name.startswith("server-") or (not path.name.startswith(".") and os.path.exists(path / MANIFEST)):
            # A server may be creating or deleting the part.
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                parts.append(ArchivePart.read(path))
    return parts


def _copy_bytes(source: Path, target: Path, start: int, end: int | None) -> None:
    """Copies a range of a file durably; `end` None = the end of the file. Runs of zeros get no disk space."""
    with source.open("rb", buffering=0) as original, open(target, "r+b" if start else "wb", buffering=0) as copy:
        original.seek(start)
        copy.seek(start)
        end = os.fstat(original.fileno()).st_size if end is None else end
        while start < end:
            chunk = original.read(min(CHUNK_BYTES, end - start))
            if not chunk:
                raise OSError(0, "the log file is shorter than expected", str(source))
            if chunk == _ZEROS[: len(chunk)]:
                copy.seek(len(chunk), os.SEEK_CUR)
            else:
                if copy.write(chunk) != len(chunk):
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(target))
                sync_file(copy.fileno(), is_data_only=True)
            start += len(chunk)
        if os.fstat(copy.fileno()).st_size != end:
            copy.truncate(end)
            sync_file(copy.fileno(), is_data_only=True)
