"""Every flipped bit in the small files of a data directory is noticed or harmless."""

from __future__ import annotations

import contextlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse._server import engine
from littlehorse._server.backup.backup_list import BackupEntry, BackupList
from littlehorse._server.backup.log_archiver import retained_from
from littlehorse._server.cluster.membership.expulsion import record_expulsion, require_no_expulsion
from littlehorse._server.cluster.membership.peer_address import PeerListenConfig
from littlehorse._server.errors import StartError
from littlehorse._server.storage import damage, doctor, panics
from littlehorse._server.storage.data_dir import DataDir, require_shard_count, unclean_holder
from littlehorse.shard.store_errors import DataDamaged
from tests.server.cluster.live.servers import wait_expelled
from tests.support.driver import ServerProcess


def flips(file: Path, text: str | None = None) -> Iterator[None]:
    """Inverts each bit of a file in turn, and then restores it."""
    sound = file.read_bytes() if text is None else text.encode()
    for bit in range(8 * len(sound)):
        # A file that is truncated is written to the disk at once.
        file.unlink(missing_ok=True)
        file.write_bytes((int.from_bytes(sound) ^ 1 << bit).to_bytes(len(sound)))
        yield
    file.write_bytes(sound)


def shards_of(data_dir: Path) -> int | None:
    """Returns the number of shards with which a server would start; None if it notices damage."""
    try:
        shards = engine.stored_run_shards(str(data_dir))
        require_shard_count(DataDir(data_dir, shards or 0))
    except DataDamaged:
        return None
    return shards


def test_the_identity_and_the_number_of_shards(tmp_path: Path) -> None:
    """03/E-1848, E-1849."""
    server = ServerProcess(data_dir := tmp_path / "data", "--shards", "3", "--dashboard", "off")
    server.start()
    assert server.terminate() == 0
    identity, member = data_dir / "IDENTITY", engine.stored_member(str(data_dir))
    for _ in flips(identity):
        assert (shards_of(data_dir), engine.stored_member(str(data_dir))) == (None, member)

    # Earlier releases write no checksum, and refuse other keys.
    assert set(re.findall(r"(?m)^\S+", identity.read_text())) == {"cluster", "created_ms", "run_shards"}
    earlier = identity.read_text().partition("\n")[2]
    for _ in flips(identity, earlier):
        assert shards_of(data_dir) in (None, 3)
    identity.write_text(earlier.replace("run_shards 3", "run_shards 1"))
    for _ in flips(data_dir / "SHARDS", "3\n"):
        assert shards_of(data_dir) in (None, 3)
    assert shards_of(data_dir) == 3

    (data_dir / "SHARDS").write_text("7\n")
    assert "SHARDS is damaged (it counts 7" in "".join(doctor.problems(doctor.examine(data_dir)))
    with pytest.raises(AssertionError, match="ended with 78"):
        server.start()
    assert re.search("SHARDS is damaged .* restore the whole", server.log())
    assert not (data_dir / "shards/3").exists()


def test_the_other_files(tmp_path: Path) -> None:
    """03/E-1849: none of them ends a start with an unexpected error."""
    peers = PeerListenConfig(tmp_path / "PEERS", "127.0.0.1:2023", None, None, None, is_plain=False)
    for _ in flips(peers.file, "127.0.0.1:45678\n"):
        host, _, port = peers.listen_address(peers.stored_address()).partition(":")
        assert (host, int(port) >> 16, damage.is_member(tmp_path)) == ("127.0.0.1", 0, True)
    for _ in flips(tmp_path / "LOCK", "Process 12 uses this directory"):
        unclean_holder(tmp_path)
        engine.lock(str(tmp_path)).release()
    for _ in flips(tmp_path / damage.MEMBERS, "a:1\nb:1\n"):
        assert damage.is_member(tmp_path)
    for _ in flips(tmp_path / damage.MARKER, "lost\n"):
        assert damage.recorded(tmp_path)
    for _ in flips(tmp_path / panics.MARKER, "a\nb\n\n"):
        panics.record(tmp_path, "b")
    for _ in flips(tmp_path / "archive.json", '{"part": "a", "last": 1}'):
        retained_from(tmp_path)
    record_expulsion(tmp_path, "Removed.")
    for _ in flips(tmp_path / "EXPELLED"):
        with pytest.raises(StartError):
            require_no_expulsion(tmp_path)
    backups, entry = BackupList(tmp_path), BackupEntry("s3://b", 2)
    backups.add(BackupEntry("s3://a", 1))
    for _ in flips(tmp_path / "backups.json"):
        with contextlib.suppress(ValueError):  # the metrics do without it
            backups.samples(3)
        backups.add(entry)
        assert entry in backups.existing()


@pytest.mark.slow
def test_a_deleted_directory_is_not_begun_again(tmp_path: Path) -> None:
    """03/E-1852: a supervisor would restart it as an empty cluster."""
    server = ServerProcess(tmp_path / "data", "--dashboard", "off")
    try:
        server.start()
        shutil.rmtree(server.data_dir)
        server.process.terminate()
        wait_expelled(server)
        assert "have disappeared. Do not start it there again" in server.log()
    finally:
        server.kill()
