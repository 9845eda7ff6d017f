"""Backups of a running server: whole, checked, or not there at all; and what is made of them is another server."""

import asyncio
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse.model import LHStatus, ScheduledTask
from littlehorse.workflow import Workflow, WorkflowThread
from tests.faults.backups import lh, make_backups, run_lh
from tests.faults.data_dirs import doctor, flip, make_older, segments, server_on, tables
from tests.faults.script import Script, attempt_key, success_report
from tests.support.driver import eventually

BACKUPS = 2


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_backups_under_load_hold_everything_once(tmp_path: Path) -> None:
    """I1 to I4: as `python -m tests.faults.backups`, with a few of them."""
    found = asyncio.run(make_backups(tmp_path, BACKUPS, pause_seconds=0))
    assert len(found) == BACKUPS
    assert sum(one.live for one in found), "some runs were in the middle of their steps"


@pytest.fixture
def scripted(tmp_path: Path) -> "Iterator[ScriptedServer]":
    """A running server with a run."""
    scripted = ScriptedServer(tmp_path)
    yield scripted
    scripted.server.kill()
    scripted.script.close()


class ScriptedServer:
    """A server and the script that uses it."""

    def __init__(self, folder: Path) -> None:
        self.server, self.script = server_on(folder / "data"), Script()
        self.script.connect(self.server.start())
        self.script.define()
        self.script.start("count")


@pytest.mark.slow
def test_a_backup_is_refused_in_words(scripted: ScriptedServer, tmp_path: Path) -> None:
    """What exists is never overwritten, and a refusal leaves nothing behind."""
    address = scripted.server.address
    (tmp_path / "there").mkdir()
    (tmp_path / "file").write_text("")
    before = set(tmp_path.iterdir())
    for directory, words in {
        tmp_path / "there": "already exists",
        tmp_path / "file" / "x": "Not a directory",
        tmp_path / "data" / "backup": "is inside the data directory",
    }.items():
        failed = lh("backups", "create", directory, address=address)
        assert failed.returncode == 1
        assert words in failed.stderr, failed.stderr
        assert str(directory.parent) in failed.stderr, "it names the place"
        assert "Traceback" not in failed.stderr
    assert set(tmp_path.iterdir()) == before
    assert scripted.server.terminate() == 0


def test_missing_parents_are_created(scripted: ScriptedServer, tmp_path: Path) -> None:
    """Both for a backup and for the data directory that is restored from it."""
    backup, restored = tmp_path / "backups/daily/monday", tmp_path / "new/disk/data"
    run_lh("backups", "create", backup, address=scripted.server.address)
    run_lh("backups", "restore", backup, restored, address=scripted.server.address)
    assert doctor(restored).returncode == 0


def test_a_backup_is_no_data_directory(scripted: ScriptedServer, tmp_path: Path) -> None:
    """No server starts on a backup and spoils it; the refusal says how to use it. The doctor looks at backups, too."""
    output = run_lh("backups", "create", tmp_path / "backup", address=scripted.server.address)
    assert str(tmp_path / "backup") in output
    assert scripted.server.terminate() == 0
    assert doctor(tmp_path / "backup").returncode == 0
    server = server_on(tmp_path / "backup")
    with pytest.raises(AssertionError, match="ended with 78"):
        server.start()
    assert "lh backups restore" in server.log()
    assert doctor(tmp_path / "backup").returncode == 0


def test_a_stopped_server_is_backed_up_by_its_directory(scripted: ScriptedServer, tmp_path: Path) -> None:
    """`--data-dir` needs no server, and refuses the directory of one that runs."""
    backup = ("backups", "create", "--data-dir", tmp_path / "data", tmp_path / "backup")
    failed = lh(*backup)
    assert failed.returncode == 1
    assert "in use by another server process" in failed.stderr
    assert scripted.server.terminate() == 0
    (tmp_path / "data").chmod(0o700)
    run_lh(*backup)
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "restored")
    modes = [(tmp_path / name).stat().st_mode & 0o777 for name in ("backup", "restored")]
    assert modes == [0o700, 0o700], "nobody else may read copies"
    server = server_on(tmp_path / "restored")
    scripted.script.connect(server.start())
    scripted.script.check()
    assert server.terminate() == 0


def test_a_damaged_backup_is_not_restored(scripted: ScriptedServer, tmp_path: Path) -> None:
    """The damage is reported, and no partial data directory is left on which a server could start."""
    run_lh("backups", "create", tmp_path / "backup", address=scripted.server.address)
    assert scripted.server.terminate() == 0
    for number, damaged in enumerate([segments(tmp_path / "backup")[0], tables(tmp_path / "backup")[-1]]):
        copy = tmp_path / f"damaged-{number}"
        shutil.copytree(tmp_path / "backup", copy)
        flip(copy / damaged.relative_to(tmp_path / "backup"), 200)
        failed = lh("backups", "restore", copy, tmp_path / "restored")
        assert failed.returncode == 1
        assert re.search("damaged|has lost the end", failed.stderr), failed.stderr
        assert not (tmp_path / "restored").exists()


def test_a_restore_overwrites_nothing(scripted: ScriptedServer, tmp_path: Path) -> None:
    """The target may be an empty directory, such as the mount point of a new disk; other directories are unchanged."""
    run_lh("backups", "create", tmp_path / "backup", address=scripted.server.address)
    assert scripted.server.terminate() == 0
    failed = lh("backups", "restore", tmp_path / "backup", tmp_path / "data")
    assert failed.returncode == 1
    assert "is not empty" in failed.stderr
    (tmp_path / "disk" / "lost+found").mkdir(parents=True)
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "disk")
    assert doctor(tmp_path / "disk").returncode == 0
    failed = lh("backups", "restore", tmp_path, tmp_path / "other")
    assert "neither a backup nor the data directory" in failed.stderr


def two_steps(thread: WorkflowThread) -> None:
    """Two tasks with a time-out longer than a backup takes."""
    for _ in range(2):
        thread.execute("add-one", 0, timeout_seconds=3600)


def take_task_of(script: Script, wf_run_id: str) -> ScheduledTask:
    """Polls until a task of this run arrives; completes tasks of other runs."""
    while (task := script.take()).task_run_id.wf_run_id.id != wf_run_id:
        script.report(task)
    return task


def start_run_with_task(script: Script) -> tuple[str, ScheduledTask]:
    """Starts a run of two steps; returns it with its first task, which a worker has taken."""
    script.call(lambda: script.stub.PutWfSpec(Workflow("patient", two_steps).compile()))
    script.start("patient")
    run = f"patient-{script.next_number - 1}"
    return run, take_task_of(script, run)


def check_independence(script: Script, copy: Path, run: str, old: ScheduledTask) -> None:
    """Starts a server on a copy beside the original, which `script` uses. A worker had the task `old` during the copy.

    A report of the original's workers completes no task that the copy has scheduled since.
    """
    server, other = server_on(copy), Script(first=1000)
    try:
        other.connect(server.start())
        # Both servers know the attempt that was running during the copy, and accept its report.
        script.report(old)
        other.report(old)
        late, new = take_task_of(script, run), take_task_of(other, run)
        assert attempt_key(new) != attempt_key(late), "both hand out the same task, the second one of the run"
        with pytest.raises(grpc.RpcError, match="does not exist"):
            other.stub.ReportTask(success_report(late))
        other.report(new)
        eventually(lambda: other.wf_run(run).status == LHStatus.COMPLETED, "the copy goes on")
        assert script.wf_run(run).status == LHStatus.RUNNING
    finally:
        other.close()
        server.kill()


def test_a_restored_server_is_independent_of_its_original(scripted: ScriptedServer, tmp_path: Path) -> None:
    """Both continue, each with its own identity."""
    run, old = start_run_with_task(scripted.script)
    run_lh("backups", "create", tmp_path / "backup", address=scripted.server.address)
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "restored")
    identities = [(tmp_path / name / "IDENTITY").read_text() for name in ("data", "restored")]
    clusters = [re.findall(r"^cluster (\w+)$", text, re.MULTILINE) for text in identities]
    assert clusters[0] != clusters[1]
    assert f"copy_of {clusters[0][0]}" in identities[1]
    check_independence(scripted.script, tmp_path / "restored", run, old)


@pytest.mark.slow
def test_a_copied_directory_is_independent_of_its_original(scripted: ScriptedServer, tmp_path: Path) -> None:
    """The directory of a stopped server was copied without `lh`."""
    run, old = start_run_with_task(scripted.script)
    assert scripted.server.terminate() == 0
    copy = tmp_path / "copy"
    shutil.copytree(tmp_path / "data", copy)
    make_older(copy)
    scripted.script.connect(scripted.server.start())
    check_independence(scripted.script, copy, run, old)
    assert f"the files in {copy} were copied there at " in server_on(copy).log()
    assert "were copied" not in scripted.server.log()


@pytest.mark.slow
def test_a_stopping_server_cancels_its_backup(scripted: ScriptedServer, tmp_path: Path) -> None:
    """No partial backup is left, and the backup does not delay the stop."""
    unfinished = tmp_path / "backup.unfinished"
    with ThreadPoolExecutor() as threads:
        backup = threads.submit(lh, "backups", "create", tmp_path / "backup", address=scripted.server.address)
        eventually(unfinished.exists, "the backup has begun")
        assert scripted.server.terminate() == 0
        assert (backup.result().returncode == 0) == (tmp_path / "backup").exists()
    assert not unfinished.exists()
    assert not (tmp_path / "data" / "checkpoint").exists()
