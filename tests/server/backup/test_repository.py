"""Backups in a bucket are incremental, and either complete or absent."""

import errno
import logging
import os
import random
import re
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._server.backup import repository as repository_module
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.repository import Repository, find_backup
from littlehorse._server.errors import CopyError
from tests.support.s3 import KEY_ID, SECRET, FaultyProxy

OWNER = "ab-1"
Files = dict[str, bytes]
FILES = {"meta/1.sst": random.Random(1).randbytes(2500), "meta/empty": b"", "IDENTITY": b"one"}


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes small files consist of several chunks."""
    monkeypatch.setattr(repository_module, "CHUNK_BYTES", 1000)


def save(address: str, files: Files, now_ms: int, kept_until_ms: int = 0, owner: str = OWNER) -> str:
    """Makes a backup of these files and deletes expired ones; returns its address."""
    repository = Repository(Bucket(address))
    with tempfile.TemporaryDirectory() as folder:
        for name, content in files.items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_bytes(content)
        manifest = repository.save(Path(folder), owner, now_ms, kept_until_ms)
    repository.delete_expired(manifest)
    return repository.address_of(manifest.name)


def fetch(address: str) -> Files:
    """Returns the files of a backup."""
    repository, manifest = find_backup(address)
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, "copy")
        repository.fetch(manifest, copy)
        return {str(path.relative_to(copy)): path.read_bytes() for path in copy.rglob("*") if path.is_file()}


def test_unchanged_tables_are_not_written_again(address: str, proxy: FaultyProxy) -> None:
    """A table with the same name and size but other content is written, as after a replica was copied again."""
    first = save(address, FILES, 1)
    proxy.requests.clear()
    changed = FILES | {"IDENTITY": b"two"}
    save(address + "/", changed, 2)
    assert [method for method, _ in proxy.requests].count("PUT") == 2, "one chunk and the manifest"
    assert (fetch(first), fetch(address)) == (FILES, changed)


def test_retention_keeps_exactly_what_kept_backups_need(address: str) -> None:
    """Backups share random tables, and expire in another order than they were made."""
    numbers = random.Random(2)
    foreign = save(address, FILES, 1, 2, owner="ab-11")
    kept: dict[str, tuple[int, Files]] = {}
    for now_ms in range(10, 70, 10):
        files = {f"{number}.sst": bytes([number]) * 10 for number in numbers.sample(range(12), 3)}
        until_ms = now_ms + numbers.choice([5, 15, 45])
        kept = {name: it for name, it in kept.items() if it[0] >= now_ms}
        kept[save(address, files, now_ms, until_ms)] = until_ms, files
        tables = {content for _, files in kept.values() for content in files.values()}
        assert len(Bucket(address).sizes(f"chunks/{OWNER}")) == len(tables)
    assert len(Repository(Bucket(address)).names()) == len(kept) + 1
    assert {name: fetch(name) for name in kept} == {name: files for name, (_, files) in kept.items()}
    assert fetch(foreign) == FILES


@pytest.mark.parametrize(("fault", "place"), [("refuse", "/chunks/"), ("garble", "/chunks/"), ("refuse", ".json")])
def test_a_failed_upload_is_no_backup(address: str, proxy: FaultyProxy, fault: str, place: str) -> None:
    """It deletes nothing, not even an expired backup, and the next one succeeds."""
    save(address, FILES, 1, 2)
    changed = FILES | {"meta/2.sst": b"new"}
    proxy.fault = lambda method, path: fault if method == "PUT" and place in path else None
    with pytest.raises(CopyError, match="cannot be written"):
        save(address, changed, 3)
    assert fetch(address) == FILES
    proxy.fault = lambda _method, _path: None
    save(address, changed, 4)
    assert fetch(address) == changed


def test_lost_and_cut_replies_are_repeated(address: str, proxy: FaultyProxy) -> None:
    """The first upload and the first download of one chunk fail."""
    faults = {"PUT": "drop", "GET": "cut"}
    proxy.fault = lambda method, path: faults.pop(method, None) if "/chunks/" in path else None
    save(address, FILES, 1)
    assert (fetch(address), faults) == (FILES, {})


def test_a_cancelled_upload_is_no_backup(address: str, proxy: FaultyProxy, tmp_path: Path) -> None:
    """The server stops after the first chunk."""

    def check_cancelled() -> None:
        if any(method == "PUT" for method, _ in proxy.requests):
            raise CopyError("shutting down")

    (tmp_path / "1.sst").write_bytes(FILES["meta/1.sst"])
    with pytest.raises(CopyError, match="shutting down"):
        Repository(Bucket(address, check_cancelled)).save(tmp_path, OWNER, 1, 0)
    with pytest.raises(CopyError, match="no complete backup"):
        fetch(address)


def test_damage_is_found(address: str) -> None:
    """In a chunk and in a manifest. No chunk is deleted while a manifest is damaged."""
    first, bucket = save(address, FILES, 1), Bucket(address)
    chunk, size = min(bucket.sizes(f"chunks/{OWNER}").items())
    bucket.put(f"chunks/{OWNER}/{chunk}", bytes(size))
    with pytest.raises(CopyError, match=f"{chunk}, a part of .* is damaged"):
        fetch(address)
    bucket.delete(f"chunks/{OWNER}/{chunk}")
    with pytest.raises(CopyError, match="is missing"):
        fetch(address)
    save(address, FILES, 2, 3)
    assert fetch(first) == FILES, "the next backup has written the chunk again"
    key = first.removeprefix(address + "/")
    intact = bucket.get(key) or b""
    bucket.put(key, intact.replace(b"1.sst", b"7.sst"))
    with pytest.raises(CopyError, match="json is damaged"):
        fetch(first)
    save(address, {"other": b"other"}, 4)
    bucket.put(key, intact)
    assert fetch(first) == FILES


def test_no_chunk_is_deleted_while_the_new_backup_is_not_listed(
    address: str, proxy: FaultyProxy, caplog: pytest.LogCaptureFixture
) -> None:
    """Listings of some servers lag behind, and still claim to be complete."""
    proxy.rewrite = lambda page: re.sub(rb"\.json</Key>", b".hidden</Key>", page)
    assert fetch(save(address, FILES, 1)) == FILES
    assert "so no chunks are deleted" in caplog.text


def test_a_folder_that_cannot_be_listed_fails_the_backup(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is not stored as an empty one. Permissions would not apply to root, so the calls fail instead."""

    def refusing(function: Callable[..., object]) -> Callable[..., object]:
        def call(path: object = ".") -> object:
            if str(path).rstrip("/").endswith("/meta"):
                raise PermissionError(errno.EACCES, "refused", str(path))
            return function(path)

        return call

    monkeypatch.setattr(os, "listdir", refusing(os.listdir))
    monkeypatch.setattr(os, "scandir", refusing(os.scandir))
    with pytest.raises(PermissionError, match="meta"):
        save(address, FILES, 1)


def test_the_latest_of_several_clusters_is_not_guessed(address: str) -> None:
    """Two clusters may write to the same path by mistake."""
    save(address, FILES, 1)
    save(address, FILES, 2, owner="cd-1")
    with pytest.raises(CopyError, match="several clusters"):
        fetch(address)


def test_errors_and_logs_have_no_credentials(
    address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Also at the most detailed level."""
    caplog.set_level(logging.DEBUG)
    errors = []
    for wrong, words in {
        f"s3://{KEY_ID}:{SECRET}@backups/a": "s3://BUCKET/PATH",
        "s3://absent": "no complete|create",
    }.items():
        with pytest.raises(CopyError, match=words) as raised:
            fetch(wrong)
        errors.append(str(raised.value))
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET + "-wrong")
    with pytest.raises(CopyError, match="check the AWS credentials") as raised:
        save(address, FILES, 1)
    text = " ".join([*errors, str(raised.value), caplog.text])
    assert [secret for secret in (KEY_ID, SECRET, "Signature=") if secret in text] == []


def test_a_missing_extra_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """The message has the command that installs it."""
    monkeypatch.setitem(sys.modules, "botocore.config", None)
    with pytest.raises(CopyError, match=r"littlehorse-engine\[s3\]"):
        Bucket("s3://backups/a")
