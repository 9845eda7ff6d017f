"""`lh` and the server tell their version and their commit."""

import runpy
import shutil
import subprocess
from importlib.metadata import version
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse._process import own_version
from littlehorse.testing import Server
from tests.cli.conftest import restored_logging

__all__ = ["restored_logging"]


def test_lh_and_the_server_name_the_commit(
    repository: Path, lh_server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    """In a checkout, it is the one that git knows."""
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=repository, text=True)[:8]
    for command in (["version"], ["cluster", "status"]):
        assert main(command) == 0
        assert f"{version('littlehorse-engine').removesuffix('+server')} (commit {commit})" in capsys.readouterr().out


@pytest.mark.parametrize("built_from", ["", "1a2b3c4d"])
def test_the_repository_of_an_application_is_ignored(repository: Path, tmp_path: Path, built_from: str) -> None:
    """`pip install --target vendor` puts the package as deep into it as the source is in a checkout."""
    (tmp_path / ".git").symlink_to(repository / ".git")
    package = tmp_path / "vendor" / "littlehorse"
    (package / "_process").mkdir(parents=True)
    if built_from:
        (package / "commit.txt").write_text(built_from)
    installed = runpy.run_path(shutil.copy(own_version.__file__, package / "_process"))
    assert installed["own_commit"]() == built_from
