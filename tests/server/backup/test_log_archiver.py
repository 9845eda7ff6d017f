"""The archive of a log: what it copies, where it continues after a restart, and what it deletes."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from littlehorse._server.backup.archive_directory import ArchivePart, parts_of
from littlehorse._server.backup.archive_files import Manifest, segment_name
from littlehorse._server.backup.archive_moments import copies_at, listed_copies
from littlehorse._server.backup.log_archiver import (
    COPY_INTERVAL_MS,
    STATE_FILE,
    ArchiveSettings,
    LogArchiver,
    retained_from,
)
from littlehorse._server.backup.recovery.restored import _archived
from littlehorse._server.backup.restore.single import restore
from littlehorse._server.backup.restore.sources import ArchivedCopy
from littlehorse._server.engine_values import Identity, LogExtent
from littlehorse._server.errors import CopyError
from littlehorse._server.monitoring.metric_samples import Sample
from tests.support.driver import eventually

SEGMENT = 100
HOUR_MS = 3600 * 1000
DAY_MS = 24 * HOUR_MS


class FakeLog:
    """A log in files of `SEGMENT` bytes, as the engine writes it."""

    def __init__(self, data_dir: Path, begin: bytes = b"") -> None:
        self.directory = data_dir / "log"
        self.directory.mkdir(parents=True, exist_ok=True)
        self.first, self.last, self.end = 1, 0, SEGMENT
        self.retained: int | None = None
        self.free_space = 0
        self.append(begin or b"first")

    def append(self, content: bytes) -> None:
        """Writes to the last segment, or to a new one if it is full."""
        if self.end + len(content) > SEGMENT:
            self.last, self.end = self.last + 1, 0
            (self.directory / segment_name(self.last)).write_bytes(bytes(SEGMENT))
        with (self.directory / segment_name(self.last)).open("r+b") as file:
            file.seek(self.end)
            file.write(content)
        self.end += len(content)

    def compact(self) -> None:
        """Deletes all segments but the last one, as far as they need not be retained."""
        limit = self.last if self.retained is None else min(self.retained, self.last)
        for number in range(self.first, limit):
            (self.directory / segment_name(number)).unlink()
        self.first = max(self.first, limit)

    def retain_log(self, first: int | None, /) -> LogExtent | None:
        """See `littlehorse._core.Engine`."""
        self.retained = first
        return LogExtent(self.first, self.last, self.end)

    def metrics(self, /) -> list[Sample]:
        """See `littlehorse._core.Engine`."""
        return [("lh_disk_space", [], float(self.free_space))]


class BlockingCopier(ThreadPoolExecutor):
    """Ends each copy of the stores within the step that starts it, so that none writes while a test changes files."""

    def submit(self, function: Callable[..., int], /, *arguments: object) -> Future[int]:
        """See `Executor`."""
        copy = super().submit(function, *arguments)
        wait([copy])
        return copy


class Fixture:
    """A server with a log and an archive."""

    def __init__(self, folder: Path) -> None:
        self.data_dir, self.archive = folder / "data", folder / "archive"
        self.log = FakeLog(self.data_dir)
        self.now_ms = 1_000_000_000_000
        self.failure: CopyError | None = None
        self.replicas = {0, 1}
        self.has_everything = [True, True]
        self.settings: ArchiveSettings | None = ArchiveSettings(str(self.archive), 2 * 24 * 3600)
        self.start()

    def start(self, cluster: bytes = b"c" * 16, copied_ms: int | None = None) -> None:
        """Starts the server, perhaps again."""
        identity = Identity(False, 1, 0, cluster, 1, None)
        self.archiver = LogArchiver(
            self.data_dir,
            self.log,
            identity,
            settings=lambda: self.settings,
            back_up=self.back_up,
            clock_ms=lambda: self.now_ms,
            has_everything=lambda: self.has_everything,
            replicas=lambda: set(self.replicas),
            copied_ms=copied_ms,
        )
        self.archiver._copier = BlockingCopier()

    def back_up(self, target: Path, shards: set[int]) -> int:
        """Writes a backup with the markers of replicas on other servers, or fails."""
        if self.failure is not None:
            raise self.failure
        (target / "shards").mkdir(parents=True)
        (target / "meta").mkdir()
        (target / "shards" / "0").mkdir() if 0 in shards else (target / "shards" / "0.remote").touch()
        return self.now_ms

    def archived(self) -> bytes:
        """Returns the content of the latest part, without the unused ends of segments."""
        part = parts_of(self.archive)[-1]
        return b"".join(path.read_bytes().rstrip(b"\0") for path in sorted(part.log.iterdir()))

    def await_copies(self, copies: int) -> ArchivePart:
        """Archives until there are so many copies of the stores."""

        def find() -> ArchivePart | None:
            self.archiver.step()
            part = parts_of(self.archive)[-1]
            return part if len(part.manifest.copies) >= copies else None

        return eventually(find, "the stores are copied")


@pytest.fixture
def fixture(tmp_path: Path) -> Fixture:
    """A server whose log is archived."""
    return Fixture(tmp_path)


def test_the_archive_follows_the_log(fixture: Fixture) -> None:
    """Each step copies what was appended, also across segments. The log may delete what is archived."""
    expected = b"first"
    for number in range(50):
        fixture.archiver.step()
        text = b"entry-%d," % number
        fixture.log.append(text)
        fixture.log.compact()
        expected += text
    fixture.archiver.step()
    assert fixture.archived() == expected
    assert fixture.log.retained == fixture.log.last


def test_it_continues_after_a_restart(fixture: Fixture) -> None:
    """The log retains what the archive lacks, although the server stopped before it was copied."""
    fixture.archiver.step()
    assert retained_from(fixture.data_dir) == 1
    for _ in range(9):
        fixture.log.append(b"x" * 30)
    fixture.log.compact()
    fixture.start()
    fixture.archiver.step()
    assert len(parts_of(fixture.archive)) == 1
    assert fixture.archived() == b"first" + 270 * b"x"


def test_another_log_gets_another_part(fixture: Fixture) -> None:
    """A server that got a copy of the data from another one has a new log, whose segments have the same names."""
    fixture.archiver.step()
    fixture.log = FakeLog(fixture.data_dir, b"other")
    fixture.now_ms += 1
    fixture.start()
    fixture.archiver.step()
    assert [part.manifest.last for part in parts_of(fixture.archive)] == [1, 1]
    assert fixture.archived() == b"other"


@pytest.mark.parametrize(("cluster", "copied_ms"), [(b"r" * 16, None), (b"c" * 16, 7)], ids=["restored", "copied"])
def test_a_moment_of_two_histories_is_refused(
    fixture: Fixture, tmp_path: Path, cluster: bytes, copied_ms: int | None
) -> None:
    """A restored or copied server writes a part of its own, also after a restart. A restore does not guess."""
    fixture.await_copies(1)
    other = Fixture(tmp_path / "other")
    shutil.copy(fixture.data_dir / "archive.json", other.data_dir)
    other.archive, other.settings = fixture.archive, fixture.settings
    other.now_ms += 10_000
    other.start(cluster, copied_ms)
    other.await_copies(1)
    other.start(cluster, copied_ms)
    for server in (fixture, other):
        server.now_ms += 60_000
        server.archiver.step()
    first, second = parts_of(fixture.archive)
    with pytest.raises(CopyError, match=f"{first.name} .*{second.name} .*Use the address"):
        restore(fixture.archive, tmp_path / "restored", fixture.now_ms - 20_000)


def test_old_copies_are_deleted(fixture: Fixture) -> None:
    """Each moment of the last two days can be restored, and older ones are gone with their segments."""
    for copies in range(1, 6):
        fixture.log.append(b"x" * 90)
        part = fixture.await_copies(min(copies, 3))
        fixture.now_ms += COPY_INTERVAL_MS + 10_000
    first = part.manifest.copies[0]
    assert fixture.now_ms - 4 * DAY_MS < first.first_ms < fixture.now_ms - 2 * DAY_MS
    names = {path.name for path in part.path.iterdir()}
    assert names == {"log", "archive.json", *(copy.name for copy in part.manifest.copies)}
    assert min(path.name for path in part.log.iterdir()) == segment_name(first.log_from)


def test_a_short_retention_needs_no_whole_day(fixture: Fixture) -> None:
    """Data can only be deleted with a copy of the stores, so an archive of one hour gets a copy every hour."""
    fixture.settings = ArchiveSettings(str(fixture.archive), 3600)
    first = fixture.await_copies(1).manifest.copies[0]
    fixture.now_ms += HOUR_MS + 10_000
    fixture.await_copies(2)
    fixture.now_ms += HOUR_MS + 10_000
    fixture.archiver.step()
    assert not (parts_of(fixture.archive)[0].path / first.name).exists()


def test_old_parts_of_servers_that_have_left_are_deleted(fixture: Fixture) -> None:
    """Recent parts stay, and so do new ones without a moment, and those of another cluster."""
    own = fixture.await_copies(1).manifest
    old_ms, recent_ms = fixture.now_ms - 3 * DAY_MS, fixture.now_ms - DAY_MS
    others = {2: (own.cluster, old_ms), 3: (own.cluster, recent_ms), 4: (own.cluster, 0), 5: ("other", old_ms)}
    for server, (cluster, last_ms) in others.items():
        ArchivePart.create(fixture.archive, Manifest(cluster, server, 1, last=1, last_ms=last_ms), old_ms)
    fixture.archiver.step()
    assert {part.manifest.server for part in parts_of(fixture.archive)} == {own.server, 3, 4, 5}


def test_a_part_that_cannot_be_read_is_not_skipped(fixture: Fixture) -> None:
    """A restore would use the others without a word. Links in a loop fail like a bad disk, even for root."""
    fixture.await_copies(1)
    (fixture.archive / "lost+found").symlink_to("lost+found")
    assert len(listed_copies(fixture.archive)) == 1
    (fixture.archive / "server-2").symlink_to("server-2")
    with pytest.raises(CopyError, match="server-2"):
        listed_copies(fixture.archive)


def test_an_interrupted_copy_is_deleted(fixture: Fixture) -> None:
    """The manifest does not list it, so its age would never delete it."""
    interrupted = fixture.await_copies(1).path / "stores-20010909T000000.000Z"
    interrupted.mkdir()
    fixture.now_ms += COPY_INTERVAL_MS + 10_000
    fixture.await_copies(2)
    assert not interrupted.exists()


def test_the_lag_grows_while_a_step_hangs(fixture: Fixture) -> None:
    """03/E-1517: no error reports that."""
    fixture.await_copies(1)
    fixture.archiver.step()
    lag = fixture.archiver.lag_seconds()
    assert lag is not None
    assert not fixture.archiver.problems
    fixture.now_ms += 100_000
    assert fixture.archiver.problems == [f"the archive of the log is {lag + 100:.0f} s behind"]
    fixture.settings = None
    fixture.archiver.step()
    assert (fixture.archiver.lag_seconds(), fixture.archiver.problems) == (None, [])


def test_a_deleted_archive_begins_again(fixture: Fixture) -> None:
    """A missing directory is a problem. Once `lh backups create --follow` has created it again, it gets a new part."""
    fixture.await_copies(1)
    shutil.rmtree(fixture.archive)
    fixture.archiver.step()
    assert fixture.archiver.problems
    fixture.archive.mkdir()
    fixture.await_copies(1)
    assert (fixture.archiver.problems, fixture.archived()) == ([], b"first")


def test_shards_end_with_their_replica(fixture: Fixture) -> None:
    """The log has no later entries of a shard whose replica has left the server, so an earlier copy is of no use."""
    fixture.await_copies(1)
    last_ms = parts_of(fixture.archive)[0].manifest.shards_ms[0]
    for replicas in ({1}, {1}, {0, 1}):
        fixture.replicas = replicas
        fixture.now_ms += 10_000
        fixture.archiver.step()
    part = fixture.await_copies(2)
    assert [(copy.is_full, copy.ends) for copy in part.manifest.copies] == [(True, {"0": last_ms}), (False, {})]


def test_a_new_replica_does_not_set_the_part_back(fixture: Fixture) -> None:
    """Other servers delete a part whose last moment is old."""
    fixture.replicas = {1}
    last_ms = fixture.await_copies(1).manifest.last_ms
    fixture.replicas, fixture.has_everything = {0, 1}, [False, True]
    fixture.now_ms += 10_000
    fixture.await_copies(2)
    fixture.archiver.step()
    assert parts_of(fixture.archive)[0].manifest.last_ms == last_ms + 10_000


def test_a_partial_copy_replaces_no_full_one(fixture: Fixture) -> None:
    """The other shards still need the earlier copy, however old the partial one is."""
    fixture.settings = ArchiveSettings(str(fixture.archive), 10)
    fixture.replicas = {1}
    fixture.await_copies(1)
    fixture.replicas = {0, 1}
    fixture.await_copies(2)
    fixture.now_ms += 30_000
    fixture.archiver.step()
    assert [copy.is_full for copy in parts_of(fixture.archive)[0].manifest.copies] == [True, False]


def test_a_stop_archives_the_rest(fixture: Fixture) -> None:
    """The archive of a single server reaches the moment of its stop."""
    fixture.await_copies(1)
    fixture.log.append(b",last")
    fixture.archiver.stop(lambda: 1, is_alone=True)
    assert (fixture.archived(), parts_of(fixture.archive)[0].manifest.last_ms) == (b"first,last", fixture.now_ms)


def test_a_full_disk_ends_the_retention(fixture: Fixture) -> None:
    """A server whose archive cannot be written goes on working: it deletes its log before its disk is full."""
    fixture.archiver.step()
    fixture.archive.rename(fixture.archive.with_name("away"))
    fixture.archive.write_text("no directory")
    fixture.archiver.step()
    assert fixture.archiver.problems
    assert fixture.log.retained == 1
    fixture.log.free_space = 2
    fixture.archiver.step()
    assert fixture.log.retained is None
    assert not (fixture.data_dir / STATE_FILE).exists()


def test_a_failed_copy_is_reported_and_repeated(fixture: Fixture) -> None:
    """The status names the problem until the next copy succeeds."""
    fixture.failure = CopyError("The disk is full.")
    eventually(lambda: fixture.archiver.step() and fixture.archiver.problems, "the problem is reported")
    status = fixture.archiver.status()
    assert status is not None
    assert (status.first_ms, status.problem) == (0, "The disk is full.")
    fixture.failure = None
    fixture.await_copies(1)
    assert not fixture.archiver.problems


def test_the_end_of_the_archive(fixture: Fixture) -> None:
    """The log is deleted as usual again, and the files of the archive stay."""
    fixture.await_copies(1)
    fixture.settings = None
    assert fixture.archiver.step() is None
    assert (fixture.log.retained, retained_from(fixture.data_dir), fixture.archiver.status()) == (None, None, None)
    assert json.loads((parts_of(fixture.archive)[0].path / "archive.json").read_text())["copies"]


def set_clock_ahead_and_back(fixture: Fixture, *, restarts: bool) -> tuple[int, int]:
    """Archives for a while before and after an hour's error of the clock; returns a moment of each period."""
    fixture.await_copies(1)
    before_ms = fixture.now_ms + 10_000
    fixture.now_ms += 60_000 + HOUR_MS
    fixture.archiver.step()
    fixture.now_ms -= HOUR_MS
    if restarts:
        fixture.start()
    fixture.archiver.step()
    fixture.archiver.step()
    fixture.await_copies(1)
    fixture.now_ms += 60_000
    fixture.archiver.step()
    return before_ms, fixture.now_ms - 10_000


@pytest.mark.parametrize("restarts", [False, True])
def test_a_clock_that_is_set_back_begins_a_part(fixture: Fixture, restarts: bool) -> None:
    """A replay ends at the first entry after its moment, so it would miss everything since the clock's error."""
    before_ms, after_ms = set_clock_ahead_and_back(fixture, restarts=restarts)
    earlier, later = parts_of(fixture.archive)
    assert [part.name for part, _ in copies_at(fixture.archive, before_ms)] == [earlier.name]
    assert [part.name for part, _ in copies_at(later.path, after_ms)] == [later.name]
    assert [part.name for part, _ in copies_at(earlier.path, after_ms)] == [earlier.name]
    assert fixture.archiver.lag_seconds() == 3
    # The second moment is one that the later part lacks.
    for moment_ms in (after_ms, fixture.now_ms + 60_000):
        with pytest.raises(CopyError, match=f"clock of server 1 was set back.*{earlier.name}.*{later.name}"):
            copies_at(fixture.archive, moment_ms)


def test_a_lost_shard_comes_from_the_part_after_a_set_back(fixture: Fixture) -> None:
    """The earlier part has later times, but the later part has more of the log."""
    set_clock_ahead_and_back(fixture, restarts=False)
    copies = [ArchivedCopy(part, copy) for part, copy in listed_copies(fixture.archive)]
    origin = _archived(str(fixture.archive), b"c" * 16, copies, 0)
    assert origin is not None
    assert origin.sources[0] is copies[1]


def test_a_small_correction_of_the_clock_continues_the_part(fixture: Fixture) -> None:
    """Its manifest also remains readable for earlier releases, which refuse unknown fields."""
    fixture.await_copies(1)
    fixture.now_ms -= 9_000
    fixture.archiver.step()
    [part] = parts_of(fixture.archive)
    assert "set_back_ms" not in json.loads((part.path / "archive.json").read_text())
