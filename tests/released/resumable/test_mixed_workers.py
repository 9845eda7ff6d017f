"""The workers of 0.3.0 or the latest release, and those of this build, serve the same runs (03/E-5150)."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.released.copies import PINNED_RELEASES
from tests.released.resumable import worker_upgrade
from tests.support.driver import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

# The workers of 0.3.0 are the last that load a worker-supplied global as a copy.
VERSIONS = sorted({"0.3.0", [*PINNED_RELEASES][-1]})


@pytest.fixture(scope="module", params=VERSIONS)
def released_python(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A command that runs Python with the SDK of a release, from the repository's history."""
    folder = tmp_path_factory.mktemp("release")
    commit = PINNED_RELEASES[request.param]
    source = subprocess.check_output(["git", "archive", commit, "python", "proto"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=source, check=True)
    subprocess.run([sys.executable, folder / "proto" / "generate.py"], check=True)
    command = shlex.join(["env", f"PYTHONPATH={folder / 'python'}", sys.executable])
    python = tmp_path_factory.mktemp("bin") / "python"
    python.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    python.chmod(0o755)
    location = subprocess.check_output([python, "-c", "import littlehorse; print(littlehorse.__file__)"], text=True)
    assert location.startswith(str(folder))
    return python


def serve_with(python: Path, scene: str) -> str:
    command = [sys.executable, "-m", worker_upgrade.__name__, python.with_name("lh"), "--only", scene]
    return subprocess.check_output(command, cwd=ROOT, text=True)


@pytest.mark.parametrize("scene", worker_upgrade.SHARED_RUNS_MIN)
def test_with_a_release(released_python: Path, scene: str) -> None:
    assert "all runs have ended correctly" in serve_with(released_python, scene)


def test_two_processes_of_this_build_give_pythons_results() -> None:
    assert "all runs have ended correctly" in serve_with(Path(sys.executable), "in-turn")
