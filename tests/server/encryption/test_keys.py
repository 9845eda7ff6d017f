"""Servers and commands with missing, wrong and rotated keys (10/E-9311, E-9315, E-9316)."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._values.readers.timestamps import from_milliseconds
from tests.faults.backups import lh, run_lh
from tests.faults.disks import contains
from tests.server.archive.ledger import SECONDS, Ledger, Servers
from tests.server.archive.moments import archived_until
from tests.server.encryption.contents import entries_in
from tests.server.encryption.keys import Key, encrypted
from tests.support.driver import ServerProcess, eventually

Give = Callable[..., None]
ANN, BOB = "ann-4711-f3a9c2d8e1b07a6594d3c2e81", "bob-0815-7b6e5d4c3a2f19e8d70c6b5a4"


def shop(servers: Servers, ledger: Ledger, key: Key, *arguments: str) -> ServerProcess:
    server = servers.start("first", "--shards", "2", *arguments)
    ledger.connect(server)
    ledger.deploy()
    ledger.start(ANN)
    encrypted(server.address, key)
    return server


def digests(folder: Path, pattern: str = "*") -> dict[Path, bytes]:
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in folder.rglob(pattern) if path.is_file()}


def refusal(*arguments: str | Path) -> str:
    outcome = lh(*arguments)
    assert outcome.returncode, outcome.stdout
    assert "Traceback" not in outcome.stderr
    return outcome.stdout + outcome.stderr


def test_without_its_key_nothing_is_changed(servers: Servers, ledger: Ledger, give: Give) -> None:
    give(key := Key())
    server, backup, restored = shop(servers, ledger, key), servers.folder / "backup", servers.folder / "restored"
    run_lh("backups", "create", backup, address=server.address)
    assert (backup / "KEY").read_text() == f"{key.id}\n"
    server.kill()
    before = digests(server.data_dir)
    for keys, remedy in [((), "set LHS_ENCRYPTION_KEY_FILE"), ((Key(),), "add it as a further line")]:
        give(*keys)
        for command in (
            ("server", "start", "--data-dir", server.data_dir, "--listen", "127.0.0.1:0"),
            ("doctor", server.data_dir),
            ("doctor", backup),
            ("backups", "restore", backup, restored),
            ("backups", "create", "--data-dir", server.data_dir, restored),
        ):
            text = refusal(*command)
            assert f"is encrypted with key {key.id}" in text
            assert remedy in text
            assert "damage" not in text
    assert digests(server.data_dir) == before
    assert not restored.exists()


def test_a_server_without_the_key_does_not_become_a_member(servers: Servers, ledger: Ledger, give: Give) -> None:
    key, second = Key(), servers.folder / "second"
    server = shop(servers, ledger, key, "--encryption-key-command", f"echo {key.line}")
    with pytest.raises(AssertionError, match=f"is encrypted with key {key.id}"):
        servers.start("second", "--join", server.address)
    assert not (second / "meta").exists()
    give(key)
    servers.start("second", "--join", server.address)
    assert len(encrypted(server.address, key)) == 2


def test_a_rotation_rewrites_no_data(servers: Servers, ledger: Ledger, give: Give) -> None:
    old, new, folder = Key(), Key(), servers.folder
    give(old)
    server = shop(servers, ledger, old)
    run_lh("backups", "create", folder / "old", address=server.address)
    # RocksDB may merge its tables at any time, but a value that is encrypted again gets another nonce.
    server.terminate()
    ciphertexts = {entry for entry in entries_in(server.data_dir) if ANN.encode() in entry[0] and entry[1]}
    server.start()
    ledger.connect(server)
    give(new)
    eventually(lambda: f"lacks key {old.id}" in lh("encryption", address=server.address).stdout, "it refuses", SECONDS)
    give(new, old)
    encrypted(server.address, new)
    ledger.start(BOB)
    server.kill()
    assert ciphertexts
    assert ciphertexts <= set(entries_in(server.data_dir))
    give(new)
    run_lh("backups", "create", "--data-dir", server.data_dir, folder / "new")
    assert not contains(folder / "new", [ANN, BOB])
    run_lh("backups", "restore", folder / "new", folder / "from-new")
    ledger.connect(servers.start("from-new"))
    assert ledger.runs() == {ANN, BOB}
    assert f"key {old.id}" in refusal("backups", "restore", folder / "old", folder / "from-old")
    give(new, old)
    run_lh("backups", "restore", folder / "old", folder / "from-old")
    give(new)
    ledger.connect(servers.start("from-old"))
    ledger.finish([ANN])
    assert ledger.shipped == {ANN: 1}


def test_a_changed_byte_of_a_backup_is_found(servers: Servers, ledger: Ledger, give: Give) -> None:
    key, backup = Key(), servers.folder / "backup"
    server = shop(servers, ledger, key, "--encryption-key-command", f"echo {key.line}")
    assert key.line not in server.log()
    run_lh("backups", "create", backup, address=server.address)
    give(key)
    run_lh("doctor", backup)
    table = max(backup.rglob("*.sst"))
    table.write_bytes((content := table.read_bytes())[:200] + bytes([content[200] ^ 1]) + content[201:])
    assert f"{table.name} has changed" in refusal("doctor", backup)
    assert f"{table.name} has changed" in refusal("backups", "restore", backup, servers.folder / "restored")


@pytest.mark.parametrize("is_bucket", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_an_archive_spans_a_rotation_and_an_erasure(
    servers: Servers, ledger: Ledger, give: Give, request: pytest.FixtureRequest, is_bucket: bool
) -> None:
    archive = request.getfixturevalue("address") if is_bucket else servers.folder / "backups" / "archive"
    give(old := Key())
    server = shop(servers, ledger, old)
    run_lh("backups", "create", archive, "--follow", address=server.address)
    archived_until(server.address, time.time_ns() // 1_000_000)
    give(new := Key(), old)
    encrypted(server.address, new)
    ledger.start(BOB)
    archived_until(server.address, moment := time.time_ns() // 1_000_000)
    run_lh("erase", "--where", f"key={ANN}", "--run", ANN, address=server.address)
    server.kill()
    until = "--until", from_milliseconds(moment).ToJsonString()
    give(new)
    assert f"key {old.id}" in refusal("backups", "restore", archive, servers.folder / "restored", *until)
    give(old)
    text = refusal("backups", "restore", archive, servers.folder / "restored", *until)
    assert f"key {new.id}" in text
    assert "damaged" not in text
    give(new, old)
    run_lh("backups", "restore", archive, servers.folder / "restored", *until)
    give(new)
    ledger.connect(servers.start("restored"))
    assert ledger.runs() == {BOB}


@pytest.mark.slow
def test_a_bucket_has_nothing_readable_and_shares_chunks(
    servers: Servers, ledger: Ledger, give: Give, address: str
) -> None:
    from littlehorse._server.backup.bucket import Bucket

    give(key := Key())
    server, bucket = shop(servers, ledger, key), Bucket(address)
    run_lh("backups", "create", address, address=server.address)
    first = bucket.sizes("chunks")
    run_lh("backups", "create", address, address=server.address)
    assert len(bucket.sizes("chunks")) < 2 * len(first)
    assert not any(ANN.encode() in (bucket.get(name) or b"") for name in bucket.sizes(""))
    assert f"Key {key.id} is needed for 2 of the backups" in lh("backups", "list", address).stdout
    server.kill()
    run_lh("backups", "create", "--data-dir", server.data_dir, address)
    give()
    assert f"key {key.id}" in refusal("backups", "restore", address, servers.folder / "restored")
    give(key)
    run_lh("backups", "restore", address, servers.folder / "restored")
    ledger.connect(servers.start("restored"))
    assert ledger.runs() == {ANN}
