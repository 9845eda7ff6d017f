"""pytest loads the fixtures wherever this package is installed, and only once if a project names them as well."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

USER = "def test_it(lh_server):\n    assert lh_server.address\n"


@pytest.fixture
def installed(tmp_path: Path, repository: Path) -> Path:
    """A folder with the metadata of an installation of this package: the entry points of pyproject.toml."""
    project = tomllib.loads((repository / "pyproject.toml").read_text("utf-8"))["project"]
    metadata = tmp_path / "packages" / "installed_for_test-1.dist-info"
    metadata.mkdir(parents=True)
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: installed-for-test\nVersion: 1\n")
    points = "\n".join(f"{name}={place}" for name, place in project["entry-points"]["pytest11"].items())
    (metadata / "entry_points.txt").write_text(f"[pytest11]\n{points}\n")
    return metadata.parent


@pytest.mark.parametrize(
    "conftest",
    [
        "",
        "from littlehorse.testing.plugin import lh_server, lh_server_of_session\n"
        'pytest_plugins = ["littlehorse.testing.plugin"]\n',
    ],
    ids=["nothing", "what it needed before"],
)
def test_a_project_finds_the_fixture(conftest: str, installed: Path, tmp_path: Path, repository: Path) -> None:
    """With any content of its conftest.py."""
    project = tmp_path / "project"
    project.mkdir()
    (project / "conftest.py").write_text(conftest)
    (project / "test_it.py").write_text(USER)
    path = os.pathsep.join([str(installed), str(repository / "python")])
    command = [sys.executable, "-m", "pytest", "-q", "--rootdir", str(project), str(project)]
    command += ["-p", "no:schemathesis", "-p", "no:hypothesispytest"]  # they take seconds to load
    environment = os.environ | {"PYTHONPATH": path}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
