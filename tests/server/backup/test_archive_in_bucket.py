"""The archive of the log in a bucket, with a fake log and clock."""

import random
import tempfile
from pathlib import Path

import pytest

from littlehorse._server.backup.archive_files import CopyTarget, Part, StoresCopy
from littlehorse._server.backup.archive_targets import open_archive
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.log_archiver import ArchiveSettings
from littlehorse._server.errors import CopyError
from tests.server.backup.test_log_archiver import HOUR_MS, Fixture
from tests.support.driver import eventually
from tests.support.s3 import KEY_ID, SECRET, WAIT_SECONDS, FaultyProxy


class BucketFixture(Fixture):
    """A server whose archive of one hour is in a bucket."""

    def __init__(self, folder: Path, address: str) -> None:
        super().__init__(folder)
        self.address = address
        self.settings = ArchiveSettings(address, 3600)
        self.table = b"first table"

    def back_up(self, target: CopyTarget, shards: set[int]) -> int:
        """Uploads a store that never changes, and one that has `table`."""
        assert callable(target)
        with tempfile.TemporaryDirectory() as folder:
            for name, content in {"shards/0": b"constant", "meta": self.table}.items():
                Path(folder, name).mkdir(parents=True)
                Path(folder, name, "1.sst").write_bytes(content)
            target(Path(folder))
        return self.now_ms

    def part(self) -> Part:
        """Returns the only part."""
        [part] = open_archive(self.address).parts()
        return part

    def archived(self) -> bytes:
        """Downloads the log; returns it without the unused ends of segments."""
        with tempfile.TemporaryDirectory() as folder:
            log = self.part().local_log(1, Path(folder, "log"))
            return b"".join(path.read_bytes().rstrip(b"\0") for path in sorted(log.iterdir()))

    def await_copy(self) -> None:
        """Archives until a copy of the present time is listed."""

        def is_listed() -> bool:
            self.archiver.step()
            return any(copy.first_ms > self.now_ms for copy in self.part().manifest.copies)

        eventually(is_listed, "the stores are copied", WAIT_SECONDS)


@pytest.mark.slow
def test_failed_uploads_and_restarts_leave_no_gap(tmp_path: Path, address: str, proxy: FaultyProxy) -> None:
    """The status never names a moment that the bucket lacks. Missing and changed pieces are found."""
    fixture, numbers, expected = BucketFixture(tmp_path, address), random.Random(3), b"first"
    fixture.await_copy()
    for place in ["/log/", "archive.json", "none"] * 2:
        for _ in range(2):
            text = b"%d," % numbers.getrandbits(150)
            fixture.log.append(text)
            expected += text
        fixture.now_ms += 5000
        proxy.fault = lambda method, path, place=place: "garble" if method == "PUT" and place in path else None
        fixture.archiver.step()
        fixture.log.compact()
        status = fixture.archiver.status()
        assert status is not None
        assert bool(status.problem) == (place != "none")
        assert status.last_ms <= fixture.part().manifest.last_ms
        if numbers.random() < 0.5:
            fixture.start()
    assert fixture.archived() == expected

    bucket = Bucket(fixture.part().address)
    last = min(f"log/{name}" for name in bucket.sizes("log") if name.endswith("-last"))
    bucket.put(last, (bucket.get(last) or b"")[:-5] + b"wrong")
    with pytest.raises(CopyError, match="last is damaged"):
        fixture.archived()
    bucket.delete(last)
    with pytest.raises(CopyError, match="a piece of it is missing"):
        fixture.archived()


def test_copies_share_tables_and_old_ones_are_deleted(tmp_path: Path, address: str, proxy: FaultyProxy) -> None:
    """The table that the deleted copy shares with the kept one stays."""
    fixture = BucketFixture(tmp_path, address)
    fixture.await_copy()
    fixture.table = b"second table"
    fixture.log.append(b"x" * 99)
    fixture.archiver.step()
    fixture.archiver.step()
    fixture.log.compact()
    fixture.now_ms += HOUR_MS + 10_000
    fixture.await_copy()
    assert sum(method == "PUT" and "/chunks/" in path for method, path in proxy.requests) == 3
    fixture.settings = ArchiveSettings(address, 1)
    fixture.now_ms += 10_000
    fixture.archiver.step()
    part = fixture.part()
    [copy], bucket = part.manifest.copies, Bucket(part.address)
    assert (len(bucket.sizes("backups")), len(bucket.sizes("chunks"))) == (1, 2)
    assert {name.partition("/")[0] for name in bucket.sizes("log")} == {"log-0000000000000002.seg"}
    part.fetch_store(copy, 0, tmp_path / "store")
    assert (tmp_path / "store" / "1.sst").read_bytes() == b"constant"
    part.delete()
    assert not bucket.sizes("")


def test_a_copy_that_is_not_listed_keeps_its_chunks(tmp_path: Path, address: str, proxy: FaultyProxy) -> None:
    """Both after its own upload, and when a server that has restarted deletes another copy."""
    proxy.rewrite = lambda page: page.replace(b".json</Key>", b".hidden</Key>")
    fixture = BucketFixture(tmp_path, address)
    fixture.await_copy()
    part = fixture.part()
    part.delete_copy(StoresCopy("stores-20200101T000000.000Z", 0, 0))
    part.fetch_store(part.manifest.copies[0], 0, tmp_path / "store")
    assert (tmp_path / "store" / "1.sst").read_bytes() == b"constant"


@pytest.mark.parametrize("earlier", ["", "aws_access_key_id=revoked\naws_secret_access_key=revoked"])
def test_the_archive_continues_with_a_new_key(
    tmp_path: Path, address: str, monkeypatch: pytest.MonkeyPatch, earlier: str
) -> None:
    """The credentials file has no key at first, or one that S3 refuses."""
    credentials = tmp_path / "credentials"
    credentials.write_text(f"[default]\n{earlier}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(credentials))
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    fixture = BucketFixture(tmp_path, address)
    fixture.archiver.step()
    assert fixture.archiver.problems
    credentials.write_text(f"[default]\naws_access_key_id={KEY_ID}\naws_secret_access_key={SECRET}\n")
    fixture.archiver.step()
    assert not fixture.archiver.problems
    fixture.await_copy()
    assert fixture.archived() == b"first"


def test_a_part_is_read_by_its_address_and_among_other_objects(tmp_path: Path, address: str) -> None:
    """A console adds empty objects for folders, and an operator may add a copy of a piece."""
    fixture = BucketFixture(tmp_path, address)
    fixture.await_copy()
    part = fixture.part()
    for name in ("", "000000000000-000000000002.old", "notes"):
        Bucket(part.address).put(f"log/log-0000000000000001.seg/{name}", b"")
    assert fixture.archived() == b"first"
    assert [found.address for found in open_archive(part.address).parts()] == [part.address]
