"""Damaged, lost and older files: a start fails with instructions, and `lh doctor` finds the damage."""

import contextlib
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import grpc
import pytest

from littlehorse._server.storage.doctor import examine, problems
from tests.faults.backups import lh
from tests.faults.data_dirs import (
    DataDirs,
    doctor,
    flip,
    forget_tables,
    make_older,
    segments,
    server_on,
    table_list,
    tables,
)
from tests.faults.script import LAST_RUN, SPECS, Script
from tests.server.cluster.live.growth.servers import status_at
from tests.support.driver import LH


def replace(data_dir: Path, part: str, other: Path) -> None:
    """Replaces a part of the data directory by that of another one."""
    shutil.rmtree(data_dir / part)
    shutil.copytree(other / part, data_dir / part)


# Changes to a copy of `late` (the second argument is `early`), and a pattern that the error must match.
Damage = Callable[[Path, Path], object]
DAMAGES: dict[str, tuple[Damage, str]] = {
    "bit in the log": (lambda late, _: flip(segments(late)[0], 200), r"log-\d+\.seg is damaged at offset"),
    "bit in a header": (lambda late, _: flip(segments(late)[0], 20), r"header of this segment is damaged"),
    "a segment lost": (lambda late, _: segments(late)[1].unlink(), r"log-\d+\.seg is missing"),
    "all segments lost": (lambda late, _: [one.unlink() for one in (late / "log").iterdir()], r"has lost its log"),
    "log lost": (lambda late, _: shutil.rmtree(late / "log"), r"has lost its log"),
    "older log": (lambda late, early: replace(late, "log", early), r"is at entry \d+, but the log ends"),
    "identity lost": (lambda late, _: (late / "IDENTITY").unlink(), r"has a log but no IDENTITY"),
    "identity damaged": (lambda late, _: flip(late / "IDENTITY", 4), r"IDENTITY is damaged"),
    "older store": (lambda late, early: replace(late, "shards/0", early), r"the store is older than its log"),
    "store lost": (lambda late, _: shutil.rmtree(late / "shards"), r"the store is older than its log or was lost"),
    "metadata lost": (
        lambda late, _: shutil.rmtree(late / "meta"),
        r"shard metadata .* the store is older than its log or was lost",
    ),
    "list of tables damaged": (lambda late, _: flip(table_list(late / "shards/0"), 20), r"store in .* is damaged"),
    "list of tables lost": (lambda late, _: table_list(late / "shards/0").unlink(), r"store in .* is damaged"),
    # RocksDB deletes tables that are not in its list, although they could be salvaged.
    "list of tables cut short": (lambda late, _: forget_tables(late / "shards/0"), r"the store is older than its log"),
    "name of the list lost": (lambda late, _: (late / "shards/0/CURRENT").unlink(), r"CURRENT is missing"),
    "a table lost": (lambda late, _: tables(late)[-1].unlink(), r"store in .* is damaged"),
    "end of a table damaged": (lambda late, _: flip(tables(late)[-1], -5), r"store in .* is damaged"),
}


def digests(data_dir: Path) -> dict[str, str]:
    """Returns digests of the log's files and of all tables."""
    files = [*data_dir.rglob("*.seg"), *data_dir.rglob("*.sst")]
    return {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in sorted(files)}


@pytest.mark.slow
@pytest.mark.parametrize("name", DAMAGES)
def test_damage_is_refused_and_reported(name: str, data_dirs: DataDirs, tmp_path: Path) -> None:
    """I1, I21: one sentence, exit code 1, no file changed; `lh doctor` finds the damage, too."""
    damage, words = DAMAGES[name]
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)
    damage(data_dir, data_dirs["early"])
    before = digests(data_dir)

    result = doctor(data_dir)
    assert result.returncode == 1, result.stdout
    assert "BAD " in result.stdout
    assert not result.stderr
    assert digests(data_dir) == before

    server = server_on(data_dir)
    with pytest.raises(AssertionError, match="ended with 78 before it was ready"):
        server.start()
    log = server.log()
    assert re.search(words, log), log
    assert re.search(r"[Rr]estore", log), f"it says what to do: {log}"
    assert "Traceback" not in log
    assert digests(data_dir) == before


def test_files_after_a_stop_or_kill_are_sound(data_dirs: DataDirs) -> None:
    """`lh doctor` finds no problems after a stop and after a kill, and lists what it checked."""
    for name, data_dir in data_dirs.items():
        result = doctor(data_dir)
        assert result.returncode == 0, f"{name}: {result.stdout}"
        assert "No problems found." in result.stdout
        assert re.search(r"shard 0 .* \d+ runs", result.stdout)
        assert re.search(r"definitions .*known to every shard", result.stdout)


def test_a_folder_without_segments_is_not_compared(data_dirs: DataDirs, tmp_path: Path) -> None:
    """A mistake in `--whole-log` must not make sound data look damaged, nor create the folder."""
    mistyped = tmp_path / "mistyped"
    [finding] = examine(data_dirs["late"], mistyped)
    assert (finding.is_sound, finding.text) == (False, f"{mistyped} has no segments of a log (log-*.seg)")
    assert not mistyped.exists()


def test_a_log_without_its_start_is_not_compared(data_dirs: DataDirs) -> None:
    """A shard without entries in the remaining segments would seem to have records that the replay lacks."""
    log = data_dirs["late"] / "log"
    assert problems(examine(data_dirs["late"], log)) == [
        f"whole log: {log} lacks the start of the log (log-0000000000000001.seg), so nothing was compared"
    ]


def test_rocksdbs_own_log_is_bounded(data_dirs: DataDirs) -> None:
    """Without a limit it grew by 0.1 to 0.7 GB a day, until a restart."""
    for log in data_dirs["late"].rglob("LOG"):
        limits = re.findall(r"Options\.max_log_file_size: (\d+)", log.read_text())
        assert 0 < int(limits[0]) <= 8 << 20


def test_a_running_server_is_not_examined(data_dirs: DataDirs, tmp_path: Path) -> None:
    """Files that change cannot be checked: `lh doctor` refuses, and the server continues."""
    shutil.copytree(data_dirs["late"], tmp_path / "data")
    server = server_on(tmp_path / "data")
    server.start()
    result = doctor(tmp_path / "data")
    assert result.returncode == 1
    assert "in use by another server process" in result.stdout
    assert server.terminate() == 0


def test_a_deleted_lock_file_permits_no_second_server(data_dirs: DataDirs, tmp_path: Path) -> None:
    """Both would accept writes, and destroy each other's files."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)
    server, script = server_on(data_dir), Script(first=LAST_RUN + 2)
    script.connect(server.start())
    lock = (data_dir / "LOCK").read_text()
    for path in data_dir.rglob("LOCK"):
        path.unlink()
    second = server_on(data_dir)
    try:
        with pytest.raises(AssertionError, match="ended with 1 before it was ready"):
            second.start()
    finally:
        second.kill()
    assert str(server.process.pid) in lock, "the file said what it was for"
    assert "in use by another server process" in second.log()
    script.start("count")
    assert server.terminate() == 0
    assert doctor(data_dir).returncode == 0
    script.close()


def test_a_copy_of_a_running_server_is_detected(tmp_path: Path) -> None:
    """The files of such a copy are inconsistent. The error says so, and how to make a backup."""
    data_dir, copy = tmp_path / "data", tmp_path / "copy"
    server, script = server_on(data_dir), Script()
    script.connect(server.start())
    # The log is copied first, the stores much later, as in a slow copy.
    (copy / "log").mkdir(parents=True)
    shutil.copytree(data_dir / "log", copy / "log", dirs_exist_ok=True)
    script.run(data_dir / "log")
    shutil.copytree(data_dir, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("log"))
    make_older(copy)
    result = doctor(copy)
    assert result.returncode == 1
    assert "probably a copy that was made while the server ran" in result.stdout
    second = server_on(copy)
    with pytest.raises(AssertionError, match="ended with 78"):
        second.start()
    assert "`lh backups create`" in second.log()
    assert server.terminate() == 0
    script.close()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a directory")
def test_a_read_only_disk_is_examined(data_dirs: DataDirs) -> None:
    """`lh doctor` writes nothing."""
    data_dir = str(data_dirs["late"])
    script = 'mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" && exec "$2" doctor "$1"'
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", data_dir, LH], capture_output=True, text=True
    )
    if result.returncode != 0 and ("unshare" in result.stderr or "mount" in result.stderr):
        pytest.skip(f"nothing can be mounted here: {result.stderr.strip()}")
    assert result.returncode == 0, result.stdout
    assert "the disk is read-only" in result.stdout
    assert "No problems found." in result.stdout


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_files_of_another_owner_are_found(data_dirs: DataDirs, tmp_path: Path) -> None:
    """A directory copied by root is sound, but the server cannot use it: `lh doctor` names a file."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["late"], data_dir)
    os.chown(data_dir, 1234, 1234)
    result = doctor(data_dir)
    assert result.returncode == 1
    assert re.search(
        rf"BAD  rights .*{data_dir}/\S+ belongs to user 0, but the data directory to user 1234", result.stdout
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_volume_may_belong_to_root(data_dirs: DataDirs, tmp_path: Path) -> None:
    """Kubernetes mounts it so, and lets the group of the server write there. All files must still have one owner."""
    volume = tmp_path / "data"
    shutil.copytree(data_dirs["late"], volume)
    for path in volume.rglob("*"):
        os.chown(path, 1234, 1234)
    os.chown(volume, 0, 1234)
    volume.chmod(0o2775)
    result = doctor(volume)
    assert result.returncode == 0, result.stdout
    os.chown(volume / "log", 0, 0)
    assert f"{volume}/log belongs to user 0" in doctor(volume).stdout


def test_lost_stores_are_rebuilt_from_a_complete_log(tmp_path: Path) -> None:
    """Until the log is compacted for the first time, the stores can be rebuilt from it."""
    data_dir = tmp_path / "data"
    server, script = server_on(data_dir), Script()
    script.connect(server.start())
    script.define()
    script.start("count")
    script.work()
    server.kill()
    shutil.rmtree(data_dir / "shards")
    shutil.rmtree(data_dir / "meta")
    script.connect(server.start())
    script.check()
    assert server.terminate() == 0
    assert doctor(data_dir).returncode == 0
    script.close()


def test_a_torn_last_write_is_truncated(data_dirs: DataDirs, tmp_path: Path) -> None:
    """A part of the last write is missing. The whole write is dropped; everything before it is there."""
    data_dir = tmp_path / "data"
    shutil.copytree(data_dirs["killed"], data_dir)
    last = segments(data_dir)[-1]
    content = bytearray(last.read_bytes())
    torn = content.rindex(b"xxxx") - 2048
    content[torn : torn + 512] = bytes(512)
    last.write_bytes(content)
    result = doctor(data_dir)
    assert result.returncode == 0, result.stdout
    server, script = server_on(data_dir), Script(first=1000)
    script.connect(server.start())
    script.started = {"count-1": "count", "sleeper-4": "sleeper"}
    script.check()
    assert server.terminate() == 0
    assert doctor(data_dir).returncode == 0
    script.close()


def read_all(script: Script) -> dict[str, object]:
    """Returns the results of both searches and every run that waits for a worker, without failed reads."""
    got: dict[str, object] = {}
    for spec in SPECS:
        with contextlib.suppress(grpc.RpcError):
            got[spec] = sorted(wf_run_id.id for wf_run_id in script.search(spec))
    for number in range(1, script.next_number):
        with contextlib.suppress(grpc.RpcError):
            got[f"count-{number}"] = script.wf_run(f"count-{number}").SerializeToString(deterministic=True)
    return got


def test_damage_that_a_backup_meets_is_recorded(data_dirs: DataDirs, tmp_path: Path) -> None:
    """03/E-1780: otherwise all backups of a cluster fail until the daily pass finds it."""
    server = server_on(tmp_path / "data")
    server.arguments += ("--scrub", "off")
    shutil.copytree(data_dirs["late"], server.data_dir)
    try:
        server.start()
        table = tables(server.data_dir)[-1]
        flip(table, table.stat().st_size // 10)
        assert "is damaged" in lh("backups", "create", tmp_path / "backup", address=server.address).stderr
        status = status_at(server.address)
        assert status.is_damaged
        assert f"the store in {table.parent} is damaged" in "".join(status.health.problems)
    finally:
        server.kill()


def test_a_damaged_table_is_never_served(data_dirs: DataDirs, tmp_path: Path) -> None:
    """Damage that a start does not read: `lh doctor` finds it; clients get correct data or errors."""
    script = Script(first=LAST_RUN + 2)
    shutil.copytree(data_dirs["late"], tmp_path / "whole")
    server = server_on(tmp_path / "whole")
    script.connect(server.start())
    expected = read_all(script)
    server.kill()
    size = tables(data_dirs["late"])[-1].stat().st_size
    detected = 0
    for position in range(size // 10, size * 3 // 4, size // 5):
        data_dir = tmp_path / str(position)
        shutil.copytree(data_dirs["late"], data_dir)
        flip(tables(data_dir)[-1], position)
        result = doctor(data_dir)
        assert result.returncode == 1, f"at {position}: {result.stdout}"
        assert "is damaged" in result.stdout
        server = server_on(data_dir)
        try:
            script.connect(server.start())
        except AssertionError:
            assert re.search(r"store .* is damaged.*[Rr]estore", server.log()), server.log()
            detected += 1
            continue
        got = read_all(script)
        server.kill()
        assert {name: value for name, value in got.items() if expected[name] != value} == {}
        detected += got != expected
    script.close()
    assert detected, "at least one of these places is read"
