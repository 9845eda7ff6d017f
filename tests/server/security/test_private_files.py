"""Only the owner can read the data of a server, its backups and its logs, whatever the umask is."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.faults.backups import run_lh
from tests.support.driver import ServerProcess


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    """Lets programs create files that all users can read, unless they set other permissions."""
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def visible_to_others(*paths: Path) -> list[str]:
    """Returns the files and directories that other users can read, write or enter."""
    all_paths = [each for path in paths for each in (path, *path.rglob("*"))]
    return [f"{path} {stat.filemode(path.stat().st_mode)}" for path in all_paths if path.stat().st_mode & 0o077]


def test_files_belong_to_their_owner(tmp_path: Path) -> None:
    """Also a data directory that an earlier release has opened to other users."""
    data, log, audit = tmp_path / "data", tmp_path / "server.log", tmp_path / "audit.log"
    data.mkdir(mode=0o755)
    data.chmod(0o755)
    server = ServerProcess(data, "--audit-log", str(audit), "--log-file", str(log))
    server.start()
    run_lh("backups", "create", tmp_path / "backup", address=server.address)
    assert server.terminate() == 0
    run_lh("backups", "create", "--data-dir", data, tmp_path / "offline")
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "restored")
    assert not visible_to_others(data, log, audit, *(tmp_path / name for name in ("backup", "offline", "restored")))
