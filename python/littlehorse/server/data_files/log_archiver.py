"""Archives the log of this server continuously, and copies its stores once a day, so that any moment can be restored.

```text
every two seconds: copy what was appended to the log ──► sync ──► archive.json ──► the engine may delete these segments
every day:         back up the stores and delete what is older than wanted
```

The engine retains all segments that the archive lacks, also during a restart: a file in the data directory names the
first one. When the disk gets short of space, they are deleted nevertheless, and a new part of the archive begins.
"""

from __future__ import annotations

import contextlib
import errno
import json
import logging
import os
import shutil
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from littlehorse.admin.admin_pb2 import ServerArchive
from littlehorse.server.data_files.archive_files import (
    ArchivePart,
    Manifest,
    StoresCopy,
    moment_name,
    parts_of,
    segment_name,
)
from littlehorse.server.data_files.data_copy import CHUNK_BYTES, describe_error, size_of
from littlehorse.server.data_files.data_dir import DataDir
from littlehorse.server.engine import Identity
from littlehorse.server.errors import CopyError, RpcError
from littlehorse.server.monitoring.metric_samples import MetricSamples, Sample
from littlehorse.shard.durable import sync, sync_file

logger = logging.getLogger(__name__)

INTERVAL_SECONDS = 2.0
# Delay after a failure: the directory may be on another machine that restarts.
RETRY_SECONDS = 10.0
# Interval between copies of the stores. A restore applies the log of this time at most.
COPY_INTERVAL_MS = 24 * 3600 * 1000
# An archive that is kept for less than a day gets its copies more often, but only this often.
COPY_INTERVAL_MS_MIN = 60_000
# Entries get their time before they are written, and the clocks of servers differ a little.
CLOCK_MARGIN_MS = 1_000
# A follower notices after two seconds that it gets nothing from its leader any more.
ELECTION_MS = 2_000
# Lag after which the archive is reported as a problem.
LAG_MAX_MS = 60_000
# File of the data directory with the part that this server continues.
STATE_FILE = "archive.json"
# Bytes that are compared to recognise a log.
COMPARED_BYTES = 4096

_ZEROS = bytes(CHUNK_BYTES)


@dataclass(frozen=True, slots=True)
class ArchiveSettings:
    """Where the servers archive their logs, and for how long."""

    directory: str
    kept_seconds: int = 0
    """0 = for ever."""
    cluster: str = ""
    """Identity of the cluster. The metadata of a restored server have those of the original, which it must ignore."""

    @property
    def copy_interval_ms(self) -> int:
        """Interval between copies of the stores. Data are deleted by copy, so they stay for up to this much longer."""
        return min(max(self.kept_seconds * 1000 or COPY_INTERVAL_MS, COPY_INTERVAL_MS_MIN), COPY_INTERVAL_MS)


class ArchivedEngine(Protocol):
    """Methods of `littlehorse._core.Engine` that are used here."""

    def retain_log(self, first: int | None, /) -> tuple[int, int, int] | None: ...

    def metrics(self, /) -> list[Sample]: ...


def retained_from(data_dir: Path) -> int | None:
    """Returns the first log segment that the archive lacks; None if the log is not archived."""
    state = _read_state(data_dir)
    return None if state is None else state[1]


def _read_state(data_dir: Path) -> tuple[str, int] | None:
    try:
        content = json.loads((data_dir / STATE_FILE).read_text("utf-8"))
        return str(content["part"]), int(content["last"])
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        logger.warning("%s cannot be read, so the archive begins a new part: %s", data_dir / STATE_FILE, error)
        return None


class LogArchiver:
    """Archives the log of one server. `step` is called by a thread of its own, all other methods by any."""

    def __init__(
        self,
        data_dir: Path,
        engine: ArchivedEngine,
        identity: Identity,
        *,
        settings: Callable[[], ArchiveSettings | None],
        back_up: Callable[[Path], int],
        clock_ms: Callable[[], int],
        has_everything: Callable[[], list[bool]],
    ) -> None:
        """`settings` returns those of the cluster. `back_up` copies the stores, and returns a moment after which the
        copy has nothing. `has_everything` returns for each shard, run shards in order, then metadata, whether this
        server gets all acknowledged entries."""
        self._data_dir = data_dir
        self._engine = engine
        self._identity = identity
        self._settings = settings
        self._back_up = back_up
        self._clock_ms = clock_ms
        self._has_everything = has_everything
        self._part: ArchivePart | None = None
        self._copying: tuple[ArchivePart, Future[StoresCopy]] | None = None
        self._copier = ThreadPoolExecutor(max_workers=1, thread_name_prefix="archive-stores")
        self._problem = ""
        # Whether this server had the store of each shard in the previous step.
        self._replicas: list[bool] = []

    @property
    def problems(self) -> list[str]:
        """Problems that need attention."""
        return [f"the log is not archived: {self._problem.rstrip('.')}"] if self._problem else []

    def status(self) -> ServerArchive | None:
        """Returns how far the archive of this server is; None if the log is not archived."""
        part = self._part
        if self._settings() is None:
            return None
        status = ServerArchive(server=self._identity.server, problem=self._problem)
        if part is not None:
            copies, last_ms = part.manifest.copies, part.manifest.last_ms
            if copies and copies[0].first_ms <= last_ms:
                status.first_ms, status.last_ms = copies[0].first_ms, last_ms
            status.bytes = size_of(part.path)
        return status

    def set_run_shards(self, run_shards: int) -> None:
        """Sets the number of run shards, between two steps. A part has one number, so another number begins a part."""
        if run_shards != self._identity.run_shards:
            self._identity, self._part = replace(self._identity, run_shards=run_shards), None

    def step(self) -> float | None:
        """Archives what is new; returns the seconds to pause, or None if the log is not archived."""
        settings = self._settings()
        if settings is None:
            self._end()
            return None
        try:
            self._archive(settings)
        except (OSError, CopyError, RpcError) as error:
            text = describe_error(error) if isinstance(error, OSError) else str(error)
            if text != self._problem:
                logger.warning("the log is not archived: %s", text)
            self._problem = text
            if MetricSamples(self._engine.metrics()).total("lh_disk_space") > 0:
                self._end()
            return RETRY_SECONDS
        if self._problem:
            logger.info("the log is archived again")
        self._problem = ""
        return INTERVAL_SECONDS

    def stop(self) -> None:
        """Waits for a copy of the stores in progress, which the caller has cancelled."""
        self._copier.shutdown()

    def _archive(self, settings: ArchiveSettings) -> None:
        archive = Path(settings.directory)
        part = self._part
        # A missing `archive` may be a disk that is not mounted, on which the part continues later.
        if part is None or part.path.parent != archive or (archive.is_dir() and not part.path.exists()):
            part = self._part = self._continued_part(archive) or self._new_part(archive)
        if part is None:
            return
        self._copy_log(part)
        self._copy_stores(part, settings.copy_interval_ms)
        if settings.kept_seconds:
            self._delete_old(part, self._clock_ms() - settings.kept_seconds * 1000)

    def _continued_part(self, archive: Path) -> ArchivePart | None:
        """Returns the part that this server wrote before its restart, if its log continues that one."""
        state = _read_state(self._data_dir)
        if state is None or Path(state[0]).parent != archive:
            return None
        extent = self._engine.retain_log(state[1])
        try:
            part = ArchivePart.read(Path(state[0]))
        except FileNotFoundError:
            return None
        except ValueError as error:
            logger.warning("%s is damaged, so the archive begins a new part: %s", state[0], error)
            return None
        manifest = part.manifest
        owner = (manifest.cluster, manifest.server, manifest.run_shards)
        if extent is None or owner != (self._identity.cluster.hex(), self._identity.server, self._identity.run_shards):
            return None
        first, *end = extent
        if not first <= manifest.last or end < [manifest.last, manifest.end]:
            return None
        name, length = segment_name(manifest.last), min(manifest.end, COMPARED_BYTES)
        with (self._data_dir / "log" / name).open("rb") as log, (part.log / name).open("rb") as archived:
            return part if log.read(length) == archived.read(length) else None

    def _new_part(self, archive: Path) -> ArchivePart | None:
        """Begins a part with the oldest segment that a store may need; None while the log is empty."""
        extent = self._engine.retain_log(0)
        if extent is None:
            return None
        if archive.resolve().is_relative_to(self._data_dir.resolve()):
            raise CopyError(f"{archive} is inside the data directory and would be lost with it: choose another place.")
        identity = self._identity
        manifest = Manifest(identity.cluster.hex(), identity.server, identity.run_shards, last=extent[0])
        archive.mkdir(mode=0o700, parents=True, exist_ok=True)
        part = ArchivePart.create(archive, manifest, self._clock_ms())
        logger.info("the log is archived in %s", part.path)
        self._write_state(part)
        return part

    def _copy_log(self, part: ArchivePart) -> None:
        manifest = part.manifest
        now_ms, has_everything = self._clock_ms(), self._has_everything()
        extent = self._engine.retain_log(manifest.last)
        if extent is None:
            return
        _, last, end = extent
        for sequence in range(manifest.last, last + 1):
            name = segment_name(sequence)
            start = manifest.end if sequence == manifest.last else 0
            _copy_bytes(self._data_dir / "log" / name, part.log / name, start, end if sequence == last else None)
        has_new_segment = last != manifest.last
        if has_new_segment or not manifest.end:
            sync(part.log)
        manifest.last, manifest.end = last, end
        self._update_times(part, now_ms - CLOCK_MARGIN_MS - ELECTION_MS, has_everything)
        part.write()
        if has_new_segment:
            self._write_state(part)
        if manifest.last_ms and now_ms - manifest.last_ms > LAG_MAX_MS:
            raise CopyError("this server does not get everything from the other servers")

    def _update_times(self, part: ArchivePart, until_ms: int, has_everything: list[bool]) -> None:
        """Records until when the log has everything, by shard; and for shards that this server has no more, until when
        copies of the stores can be used."""
        manifest, replicas = part.manifest, self._stored(self._data_dir)
        before = manifest.shards_ms or [0] * len(has_everything)
        if replicas != self._replicas:
            for copy in manifest.copies:
                for shard, had_replica in enumerate(self._stored(part.path / copy.name)):
                    if had_replica and not replicas[shard]:
                        copy.ends.setdefault(str(shard), before[shard])
            self._replicas = replicas
        times = zip(before, has_everything, replicas, strict=True)
        manifest.shards_ms = [until_ms if is_whole and has_replica else ms for ms, is_whole, has_replica in times]
        manifest.last_ms = min(ms for ms, has_replica in zip(manifest.shards_ms, replicas, strict=True) if has_replica)

    def _write_state(self, part: ArchivePart) -> None:
        """Stores where the archive continues after a restart."""
        unfinished = self._data_dir / f"{STATE_FILE}.unfinished"
        unfinished.write_text(json.dumps({"part": str(part.path), "last": part.manifest.last}), "utf-8")
        unfinished.rename(self._data_dir / STATE_FILE)

    def _copy_stores(self, part: ArchivePart, interval_ms: int) -> None:
        """Starts a copy of the stores if the latest one is old, and adds one that is complete."""
        copies = part.manifest.copies
        if self._copying is None:
            is_old = not copies or self._clock_ms() - copies[-1].first_ms > interval_ms
            # This server may have got or lost the replica of a shard.
            if is_old or self._stored(part.path / copies[-1].name) != self._stored(self._data_dir):
                _delete_unlisted(part)
                extent = self._engine.retain_log(part.manifest.last)
                first = part.manifest.last if extent is None else extent[0]
                self._copying = part, self._copier.submit(self._write_stores, part, first)
        elif self._copying[1].done():
            (owner, finished), self._copying = self._copying, None
            copy = finished.result()
            if owner.path != part.path:
                # The copy may have more shards than that part.
                shutil.rmtree(owner.path / copy.name, ignore_errors=True)
            elif (part.path / copy.name).exists():
                copies.append(copy)
                part.write()

    def _stored(self, directory: Path) -> list[bool]:
        """Returns whether a data directory or backup has the store of each shard."""
        return [path is not None for path in DataDir(directory, self._identity.run_shards).own_stores]

    def _write_stores(self, part: ArchivePart, log_from: int) -> StoresCopy:
        name = f"stores-{moment_name(self._clock_ms())}"
        return StoresCopy(name, self._back_up(part.path / name) + CLOCK_MARGIN_MS, log_from)

    def _delete_old(self, part: ArchivePart, before_ms: int) -> None:
        """Deletes what only moments before `before_ms` need."""
        copies = part.manifest.copies
        while len(copies) > 1 and copies[1].first_ms <= before_ms:
            old = copies.pop(0)
            part.write()
            shutil.rmtree(part.path / old.name)
            for path in part.log.iterdir():
                if path.name < segment_name(copies[0].log_from):
                    path.unlink()
        try:
            others = [other for other in parts_of(part.path.parent) if other.path != part.path]
        except ValueError as error:
            raise CopyError(f"old parts of {part.path.parent} cannot be deleted: {error}") from error
        for other in others:
            # The directory may have parts of servers that have left the cluster. The new part of another server has no
            # moment yet.
            is_own = other.manifest.server == part.manifest.server
            is_old = other.manifest.last_ms < before_ms and (is_own or other.manifest.last_ms > 0)
            if is_old and other.manifest.cluster == part.manifest.cluster:
                # Servers that share the directory delete the same part.
                with contextlib.suppress(FileNotFoundError):
                    shutil.rmtree(other.path)

    def _end(self) -> None:
        """Lets the engine delete its log files again."""
        if self._part is not None or (self._data_dir / STATE_FILE).exists():
            (self._data_dir / STATE_FILE).unlink(missing_ok=True)
            self._engine.retain_log(None)
            logger.info("the archive of the log has ended")
        self._part = None


def _delete_unlisted(part: ArchivePart) -> None:
    """Deletes copies of the stores whose writing or deletion a crash has interrupted."""
    listed = {part.log.name, *(copy.name for copy in part.manifest.copies)}
    for path in part.path.iterdir():
        if path.is_dir() and path.name not in listed:
            shutil.rmtree(path)


def _copy_bytes(source: Path, target: Path, start: int, end: int | None) -> None:
    """Copies a range of a file durably; `end` None = the end of the file. Unused parts get no disk space."""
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
