"""The continuous archive of the log: any moment can be restored, also after crashes of the server."""

import asyncio
from pathlib import Path

import pytest

from tests.faults.backups import lh, run_lh
from tests.faults.data_dirs import server_on
from tests.faults.script import Script
from tests.server.archive.moments import restore_moments

RESTORES = 3


@pytest.mark.timeout(300)
def test_moments_are_restored_as_they_were(tmp_path: Path) -> None:
    """As `python -m tests.server.archive.moments`, with a few moments and one crash."""
    assert asyncio.run(restore_moments(tmp_path, RESTORES, kills=1, seconds=4)) > 0


@pytest.mark.slow
def test_mistakes_are_refused_in_words(tmp_path: Path) -> None:
    """Each message names the mistake, and a refused restore leaves no files."""
    server, script = server_on(tmp_path / "data"), Script()
    script.connect(server.start())
    script.define()
    archive = tmp_path / "archive"
    try:
        for arguments, words in {
            ("backups", "create", "--follow"): "needs a directory",
            ("backups", "create", tmp_path / "data" / "archive", "--follow"): "is inside the data directory",
            ("backups", "restore", tmp_path, tmp_path / "new", "--until", "1m"): "not an archive",
        }.items():
            failed = lh(*arguments, address=server.address)
            assert failed.returncode != 0
            assert words in failed.stderr, failed.stderr
        run_lh("backups", "create", archive, "--follow", "--keep", "7d", address=server.address)
        assert str(archive) in run_lh("backups", "create", address=server.address)
        for arguments, words in {
            ("backups", "restore", archive, tmp_path / "new"): "--until TIME",
            (
                "backups",
                "restore",
                archive,
                tmp_path / "new",
                "--until",
                "2020-01-01",
            ): "It can restore any moment from",
        }.items():
            failed = lh(*arguments)
            assert (failed.returncode, words in failed.stderr) == (1, True), failed.stderr
        run_lh("backups", "create", "--no-follow", address=server.address)
        shown = run_lh("backups", "create", address=server.address)
        assert "not being archived" in shown
        assert str(archive) in shown, "its files still have the data"
    finally:
        server.kill()
        script.close()
    assert not (tmp_path / "new").exists()
