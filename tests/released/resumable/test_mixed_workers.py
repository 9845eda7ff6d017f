"""The workers of the latest release and those of this build serve the same runs (03/E-5150)."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.released.resumable import worker_upgrade
from tests.released.sdk import LAST_RELEASE, python_of_release
from tests.support.driver import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def released_python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A command that runs Python with the SDK of a release, from the repository's history."""
    return python_of_release(LAST_RELEASE, tmp_path_factory.mktemp("release"))


def serve_with(python: Path, scene: str) -> str:
    command = [sys.executable, "-m", worker_upgrade.__name__, python.with_name("lh"), "--only", scene]
    return subprocess.check_output(command, cwd=ROOT, text=True)


@pytest.mark.parametrize("scene", worker_upgrade.SHARED_RUNS_MIN)
def test_with_a_release(released_python: Path, scene: str) -> None:
    assert "all runs have ended correctly" in serve_with(released_python, scene)


def test_two_processes_of_this_build_give_pythons_results() -> None:
    assert "all runs have ended correctly" in serve_with(Path(sys.executable), "in-turn")
