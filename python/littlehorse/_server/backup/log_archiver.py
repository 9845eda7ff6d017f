"""Archives the log of this server continuously, and copies its stores once a day, so that any moment can be restored.

```text
every two seconds: copy what was appended to the log ──► sync ──► archive.json ──► the engine may delete these segments
every day:         back up the stores and delete what is older than wanted
a new replica:     back up its store
a new shard:       note that it began empty, so that the moments before its copy can be restored
```

A part of the archive is a stretch of this server's log without gaps, together with copies of the stores to which that
log can be applied (see `archive_files.py`).

The engine retains all segments that the archive lacks, also during a restart: a file in the data directory names the
first of them. When the disk gets short of space, they are deleted nevertheless, and a new part begins.

A *copy* is a backup of stores inside a part. A full copy has all replicas of this server, and a partial copy has the
new replicas. An empty copy has no files, and only records that a new shard began empty. One copy at a time is written
on a separate thread (`_copying`), and a later step lists it in the manifest. `part.manifest` is the manifest that is
being updated, and `part.written` is the manifest as it was last stored.

`engine.retain_log(n)` keeps the segments from number `n` on. It returns the *extent* of the log: its first segment, its
last segment, and the end of the data in that last segment.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Protocol

from littlehorse._connection.admin.admin_pb2 import ServerArchive
from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.archive_files import (
    EMPTY_COPY,
    FULL_COPY,
    PARTIAL_COPY,
    Archive,
    CopyTarget,
    Manifest,
    Part,
    StoresCopy,
    moment_name,
    segment_name,
)
from littlehorse._server.backup.archive_targets import open_archive
from littlehorse._server.engine_values import Identity, LogExtent
from littlehorse._server.errors import CopyError, RpcError
from littlehorse._server.monitoring.metric_samples import MetricSamples, Sample
from littlehorse._server.storage import log_key
from littlehorse._server.storage.data_copy import describe_error
from littlehorse.shard import keyring

logger = logger_of(__name__)

INTERVAL_SECONDS = 2.0
# Delay after a failure: the directory may be on another machine that restarts.
RETRY_SECONDS = 10.0
# Interval between copies of the stores. A restore applies the log of this time at most.
COPY_INTERVAL_MS = 24 * 3600 * 1000
# An archive that is kept for less than a day gets its copies more often, but only this often.
COPY_INTERVAL_MS_MIN = 60_000
# Entries get their time before they are written, and the clocks of servers differ a little.
CLOCK_MARGIN_MS = 1_000
# A clock that goes back by more than this ends a part. After a smaller step, the times of entries do not go back.
SET_BACK_MS_MIN = 10_000
# A follower notices after two seconds that it gets nothing from its leader any more.
ELECTION_MS = 2_000
# Lag after which the archive is reported as a problem.
LAG_MAX_MS = 60_000
# Interval at which the other parts are listed for the status, if no retention needs them more often.
PARTS_INTERVAL_MS = 60_000
# File of the data directory with the part that this server continues.
STATE_FILE = "archive.json"
# Bytes that are compared to recognise a log.
COMPARED_BYTES = 4096


@dataclass(frozen=True, slots=True)
class ArchiveSettings:
    """Where the servers archive their logs, and for how long."""

    directory: str
    kept_seconds: int = 0
    """0 = for ever."""
    cluster: str = ""
    """Identity of the cluster. The metadata of a restored server have the original's settings, which are ignored."""

    @property
    def copy_interval_ms(self) -> int:
        """Interval between copies of the stores. Data are deleted by copy, so they stay for up to this much longer."""
        return min(max(self.kept_seconds * 1000 or COPY_INTERVAL_MS, COPY_INTERVAL_MS_MIN), COPY_INTERVAL_MS)


@dataclass(frozen=True, slots=True)
class _RunningCopy:
    """A copy of stores that is being written. The result of `moment_ms` is a time after all its entries."""

    part: Part
    copy: StoresCopy
    shards: set[int]
    moment_ms: Future[int]


class ArchivedEngine(Protocol):
    """Methods of `littlehorse._core.Engine` that are used here."""

    def retain_log(self, first: int | None, /) -> LogExtent | None: ...

    def metrics(self, /) -> list[Sample]: ...


def retained_from(data_dir: Path) -> int | None:
    """Returns the first log segment that the archive lacks; None if the log is not archived."""
    state = _read_state(data_dir)
    return None if state is None else state.last_segment


class _State(NamedTuple):
    """What a data directory has stored about its archive."""

    part_address: str
    last_segment: int
    copied_ms: int | None
    """That of the directory that has written the state."""


def _read_state(data_dir: Path) -> _State | None:
    try:
        content = json.loads((data_dir / STATE_FILE).read_text("utf-8"))
        return _State(str(content["part"]), int(content["last"]), content.get("copied_ms"))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        logger.warning("%s cannot be read, so the archive begins a new part: %s", data_dir / STATE_FILE, error)
        return None


def _is_in(archive: Archive, part_address: str) -> bool:
    return part_address.rpartition("/")[0] == archive.address.rstrip("/")


def _describe(manifest: Manifest, size: int) -> ServerArchive:
    status = ServerArchive(server=manifest.server, bytes=size)
    first_ms = next((copy.first_ms for copy in manifest.copies if copy.empty_shard is None), None)
    if first_ms is not None and first_ms <= manifest.last_ms:
        status.first_ms, status.last_ms = first_ms, manifest.last_ms
    return status


class LogArchiver:
    """Archives the log of one server. `step` is called by a thread of its own, all other methods by any."""

    def __init__(
        self,
        data_dir: Path,
        engine: ArchivedEngine,
        identity: Identity,
        *,
        settings: Callable[[], ArchiveSettings | None],
        back_up: Callable[[CopyTarget, set[int]], int],
        clock_ms: Callable[[], int],
        has_everything: Callable[[], list[bool]],
        replicas: Callable[[], set[int]],
        check_cancelled: Callable[[], None] = lambda: None,
        copied_ms: int | None = None,
        began_here: Callable[[int], bool] = lambda _shard: False,
        expire_log: Callable[[int], int] = lambda _last: 0,
    ) -> None:
        """Shards are given as positions in `DataDir.stores`.

        * `settings` returns the archive settings of the cluster.
        * `back_up` copies the stores of some run shards and the metadata, and returns a time after all copied entries.
        * `has_everything` returns for each shard whether this server gets all acknowledged entries.
        * `replicas` returns the shards to archive.
        * `check_cancelled` may raise CopyError before a request to a bucket.
        * `copied_ms` is when `data_dir` was copied to its place, if it was.
        * `began_here` returns whether the log has had a shard since that shard's creation.
        * `expire_log` makes the engine delete the segments up to a number, and returns the first segment that is left.
        """
        self._began_here = began_here
        self._expire_log = expire_log
        # This process has deleted the part's segments before this number.
        self._log_from = 0
        # When `other_parts` was last read.
        self._parts_read_ms = 0
        self.other_parts: list[ServerArchive] = []
        """The moments of the cluster's other parts, including the earlier ones of this server."""
        self._copied_ms = copied_ms
        self._data_dir = data_dir
        self._engine = engine
        self._identity = identity
        self._settings = settings
        self._back_up = back_up
        self._clock_ms = clock_ms
        self._has_everything = has_everything
        self._replicas = replicas
        # Keeps the connections to a bucket between steps.
        self._open = functools.lru_cache(maxsize=1)(lambda address: open_archive(address, check_cancelled))
        self._part: Part | None = None
        self._copying: _RunningCopy | None = None
        self._copier = ThreadPoolExecutor(max_workers=1, thread_name_prefix="archive-stores")
        self._problem = ""
        # When this process has first found that the log should be archived; None = it should not.
        self._wanted_since_ms: int | None = None

    @property
    def problems(self) -> list[str]:
        """Problems that need attention."""
        if self._problem:
            return [f"the log is not archived: {self._problem.rstrip('.')}"]
        # A step that hangs raises no error.
        lag = self.lag_seconds() or 0
        return [f"the archive of the log is {lag:,.0f} s behind"] if lag * 1000 > LAG_MAX_MS else []

    def lag_seconds(self) -> float | None:
        """Returns the age of the last archived moment, or of the first attempt; None if the log is not archived."""
        part, since_ms = self._part, self._wanted_since_ms
        if since_ms is None:
            return None
        return max(self._clock_ms() - ((part and part.written.last_ms) or since_ms), 0) / 1000

    @property
    def run_shards(self) -> int:
        """Number of the run shards that are archived."""
        return self._identity.run_shards

    def status(self) -> ServerArchive | None:
        """Returns how far the archive of this server is; None if the log is not archived."""
        part = self._part
        if self._settings() is None:
            return None
        status = ServerArchive(server=self._identity.server) if part is None else _describe(part.written, part.size())
        status.problem = self._problem
        return status

    def set_run_shards(self, run_shards: int) -> None:
        """Sets the number of run shards, between two steps. A part can only grow."""
        self._identity = self._identity._replace(run_shards=run_shards)
        if self._part is not None and run_shards < self._part.manifest.run_shards:
            self._part = None

    def end_part(self) -> None:
        """Makes the next step begin a part, because a store gets changes that the log lacks."""
        (self._data_dir / STATE_FILE).unlink(missing_ok=True)
        self._part = None

    def step(self) -> float | None:
        """Archives what is new; returns the seconds to pause, or None if the log is not archived."""
        settings = self._settings()
        if settings is None:
            self._wanted_since_ms = None
            self._end()
            return None
        self._wanted_since_ms = self._wanted_since_ms or self._clock_ms()
        try:
            self._archive(settings)
        except (OSError, CopyError, RpcError) as error:
            text = describe_error(error) if isinstance(error, OSError) else str(error)
            if text != self._problem:
                logger.warning("the log is not archived: %s", text)
            self._problem = text
            # The disk is short of space, so the log must not be retained for an archive that fails.
            if MetricSamples(self._engine.metrics()).total("lh_disk_space") > 0:
                self._end()
            return RETRY_SECONDS
        if self._problem:
            logger.info("the log is archived again")
        self._problem = ""
        return INTERVAL_SECONDS

    def stop(self, run_shards: Callable[[], int], *, is_alone: bool) -> None:
        """Archives the rest of the log, after the last step. Waits for a copy of the stores in progress, which the
        caller has cancelled. `is_alone`: the log of this server has everything that was acknowledged until now."""
        self._copier.shutdown()
        if self._part is None:
            return
        try:
            if run_shards() == self._part.manifest.run_shards == self.run_shards and self._settings() is not None:
                self._copy_log(self._part, 0 if is_alone else CLOCK_MARGIN_MS + ELECTION_MS)
        except (OSError, CopyError, RpcError) as error:
            logger.warning("the end of the log is archived after the next start: %s", error)

    def _archive(self, settings: ArchiveSettings) -> None:
        archive = self._open(settings.directory)
        part = self._part
        if part is None or not _is_in(archive, part.address) or archive.has_lost(part):
            part = self._part = self._continued_part(archive) or self._new_part(archive)
            self._log_from = self._parts_read_ms = 0
        if part is None:
            return
        if self._ends_by_clock(part):
            self.end_part()
            return
        self._add_shards(part)
        self._copy_log(part, CLOCK_MARGIN_MS + ELECTION_MS)
        self._copy_stores(part, settings)
        now_ms = self._clock_ms()
        before_ms = now_ms - settings.kept_seconds * 1000 if settings.kept_seconds else None
        if before_ms is not None:
            self._delete_old(part, before_ms)
        if before_ms is not None or now_ms - self._parts_read_ms >= PARTS_INTERVAL_MS:
            self._visit_other_parts(archive, part, before_ms)
            self._parts_read_ms = now_ms

    def _ends_by_clock(self, part: Part) -> bool:
        """Returns whether the clock was set back to a time that the part has already, and notes that in the part."""
        manifest, now_ms = part.manifest, self._clock_ms()
        if manifest.set_back_ms is None and manifest.last_ms - now_ms > SET_BACK_MS_MIN:
            logger.warning("the clock was set back, so the archive begins a new part")
            manifest.set_back_ms = now_ms
        if manifest.set_back_ms != part.written.set_back_ms:
            part.write()
        return manifest.set_back_ms is not None

    def _add_shards(self, part: Part) -> None:
        """Adds the shards that have come into use since the last step, which was after the part's last moment."""
        manifest, copying = part.manifest, self._copying
        for shard in range(manifest.run_shards, self.run_shards):
            copies = list(manifest.copies)
            if copying is not None and copying.part is part:
                copies.append(copying.copy)
                # When the copy began, this position stood for the metadata, which come after the run shards.
                copying.shards.discard(shard)
            if manifest.shards_ms:
                manifest.shards_ms.insert(shard, manifest.last_ms)
            if copies and self._began_here(shard):
                name = f"{EMPTY_COPY}{shard}-{moment_name(self._clock_ms())}"
                manifest.copies.append(StoresCopy(name, manifest.last_ms, min(copy.log_from for copy in copies)))
            manifest.run_shards = shard + 1

    def _continued_part(self, archive: Archive) -> Part | None:
        """Returns the part that this server wrote before its restart, if the server's log continues the part.

        A copy of the data directory leaves the part to the original, which may still be in use.
        """
        state = _read_state(self._data_dir)
        if state is None or not _is_in(archive, state.part_address) or state.copied_ms != self._copied_ms:
            return None
        extent = self._engine.retain_log(state.last_segment)
        try:
            part = archive.read(state.part_address.rpartition("/")[2])
        except ValueError as error:
            logger.warning("%s is damaged, so the archive begins a new part: %s", state.part_address, error)
            return None
        if part is None:
            return None
        manifest = part.manifest
        is_own = (manifest.cluster, manifest.server) == (self._identity.cluster.hex(), self._identity.server)
        if extent is None or not is_own or manifest.run_shards > self.run_shards:
            return None
        # The log must still have the part's last segment, reach at least as far as the part, and have the same bytes.
        if extent.first_segment > manifest.last or (extent.last_segment, extent.end) < (manifest.last, manifest.end):
            return None
        name, length = segment_name(manifest.last), min(manifest.end, COMPARED_BYTES)
        with (self._data_dir / "log" / name).open("rb") as log:
            return part if log.read(length) == part.log_start(manifest.last, length) else None

    def _new_part(self, archive: Archive) -> Part | None:
        """Begins a part with the oldest segment that a store may need; None while the log is empty or readable."""
        if log_key.awaits_encryption(self._data_dir):
            self._engine.retain_log(None)
            return None
        extent = self._engine.retain_log(0)
        if extent is None:
            return None
        archive.prepare(self._data_dir)
        identity = self._identity
        manifest = Manifest(identity.cluster.hex(), identity.server, identity.run_shards, last=extent.first_segment)
        part = archive.create(manifest, self._clock_ms())
        logger.info("the log is archived in %s", part.address)
        self._write_state(part)
        return part

    def _copy_log(self, part: Part, margin_ms: int) -> None:
        """Copies what was appended. Entries of the last `margin_ms` may not have reached this server."""
        manifest = part.manifest
        now_ms, has_everything = self._clock_ms(), self._has_everything()
        # After a failed write, a restart would continue from the stored manifest.
        stored_last = part.written.last
        extent = self._engine.retain_log(stored_last)
        if extent is None:
            return
        last, end = extent.last_segment, extent.end
        for sequence in range(manifest.last, last + 1):
            name = segment_name(sequence)
            start = manifest.end if sequence == manifest.last else 0
            part.append_log(self._data_dir / "log" / name, start, end if sequence == last else None)
        manifest.last, manifest.end = last, end
        keys = [*(manifest.keys or ()), log_key.read(self._data_dir), keyring.current_id()]
        manifest.keys = list(dict.fromkeys(filter(None, keys))) or None
        self._update_times(part, now_ms - margin_ms, has_everything)
        part.write()
        if last != stored_last:
            self._write_state(part)
        if manifest.last_ms and now_ms - manifest.last_ms > LAG_MAX_MS:
            raise CopyError("this server does not get everything from the other servers")

    def _update_times(self, part: Part, until_ms: int, has_everything: list[bool]) -> None:
        """Records until when the log has everything, by shard; and for shards that this server has no more, until when
        copies of the stores can be used."""
        manifest, replicas = part.manifest, self._replicas()
        before = manifest.shards_ms or [0] * len(has_everything)
        copies = [(copy, self._shards_of(part, copy)) for copy in manifest.copies]
        if self._copying is not None and self._copying.part is part:
            copies.append((self._copying.copy, self._copying.shards))
        for copy, shards in copies:
            for shard in shards - replicas:
                copy.ends.setdefault(str(shard), before[shard])
        # A new replica neither holds back the others nor has a moment before its store is copied.
        archived = replicas & self._continued_shards(part) or replicas
        manifest.shards_ms = [
            max(ms, until_ms) if is_whole and shard in archived else ms
            for shard, (ms, is_whole) in enumerate(zip(before, has_everything, strict=True))
        ]
        # Other servers delete a part by this time, so it never goes back.
        manifest.last_ms = max(manifest.last_ms, min(manifest.shards_ms[shard] for shard in archived))

    def _write_state(self, part: Part) -> None:
        """Stores where the archive continues after a restart."""
        unfinished = self._data_dir / f"{STATE_FILE}.unfinished"
        state = {"part": part.address, "last": part.manifest.last, "copied_ms": self._copied_ms}
        unfinished.write_text(json.dumps(state), "utf-8")
        unfinished.rename(self._data_dir / STATE_FILE)

    def _copy_stores(self, part: Part, settings: ArchiveSettings) -> None:
        """Starts a full copy if the latest is old, or else a copy of new replicas. Lists a copy that has finished."""
        if self._copying is None:
            replicas, now_ms, interval_ms = self._replicas(), self._clock_ms(), settings.copy_interval_ms
            if not any(copy.is_full and now_ms - copy.first_ms <= interval_ms for copy in part.manifest.copies):
                self._start_copy(part, FULL_COPY, replicas, expires_log=bool(settings.kept_seconds))
            elif new := replicas - self._continued_shards(part, with_empty=False):
                self._start_copy(part, PARTIAL_COPY, new)
        elif self._copying.moment_ms.done():
            finished, self._copying = self._copying, None
            copy = finished.copy
            copy.first_ms = finished.moment_ms.result() + CLOCK_MARGIN_MS
            if finished.part.address != part.address:
                # A new part has begun meanwhile. The copy may have more shards than the old part, so it is dropped.
                finished.part.delete_copy(copy)
            elif part.has_copy(copy):
                part.manifest.copies.append(copy)
                part.write()

    def _start_copy(self, part: Part, kind: str, shards: set[int], *, expires_log: bool = False) -> None:
        """`expires_log`: the copy should need no segment with earlier entries, which may be months old."""
        part.delete_unlisted()
        extent = self._engine.retain_log(part.manifest.last)
        log_from = part.manifest.last if extent is None else extent.first_segment
        copy = StoresCopy(f"{kind}-{moment_name(self._clock_ms())}", 0, log_from)
        run_shards, last = shards - {self.run_shards}, part.manifest.last

        def back_up() -> int:
            if expires_log:
                copy.log_from = max(log_from, self._expire_log(last))
            return self._back_up(part.copy_target(copy), run_shards)

        self._copying = _RunningCopy(part, copy, shards, self._copier.submit(back_up))

    def _shards_of(self, part: Part, copy: StoresCopy) -> set[int]:
        """Returns the shards of which a copy has a store that the log still continues."""
        return {shard for shard in part.shards_of(copy) if str(shard) not in copy.ends}

    def _continued_shards(self, part: Part, *, with_empty: bool = True) -> set[int]:
        """Returns the shards that the log still continues, from the last full copy and all later copies."""
        shards: set[int] = set()
        for copy in reversed(part.manifest.copies):
            if with_empty or copy.empty_shard is None:
                shards |= self._shards_of(part, copy)
            if copy.is_full:
                break
        return shards

    def _delete_old(self, part: Part, before_ms: int) -> None:
        """Deletes what only moments before `before_ms` need."""
        copies = part.manifest.copies
        while any(copy.is_full and copy.first_ms <= before_ms for copy in copies[1:]):
            old = copies.pop(0)
            part.write()
            if old.empty_shard is None:
                part.delete_copy(old)
        needed = [*copies, *([self._copying.copy] if self._copying is not None else [])]
        if copies and (log_from := min(copy.log_from for copy in needed)) > self._log_from:
            part.delete_log_before(log_from)
            self._log_from = log_from

    def _visit_other_parts(self, archive: Archive, part: Part, before_ms: int | None) -> None:
        """Deletes the parts that end before `before_ms`, and lists the others."""
        try:
            others = [other for other in archive.parts() if other.address != part.address]
        except ValueError as error:
            if before_ms is not None:
                raise CopyError(f"old parts of {archive.address} cannot be deleted: {error}") from error
            logger.warning("the other parts of %s cannot be listed: %s", archive.address, error)
            return
        kept = []
        for other in others:
            # The directory may have parts of servers that have left the cluster. The new part of another server has no
            # moment yet.
            is_own = other.manifest.server == part.manifest.server
            is_old = other.manifest.last_ms < (before_ms or 0) and (is_own or other.manifest.last_ms > 0)
            if other.manifest.cluster == part.manifest.cluster:
                other.delete() if is_old else kept.append(other)
        # The sizes are given as 0, because they would need a listing of all files of these parts.
        self.other_parts = [it for other in kept if (it := _describe(other.written, 0)).first_ms]

    def _end(self) -> None:
        """Lets the engine delete its log files again."""
        if self._part is not None or (self._data_dir / STATE_FILE).exists():
            (self._data_dir / STATE_FILE).unlink(missing_ok=True)
            self._engine.retain_log(None)
            logger.info("the archive of the log has ended")
        self._part = None
