"""Provides the packages of a clean clone. Each pytest process builds its own, so run this folder in one process.

The wheel with the server reuses the output of `make build`. That hides no missing file: cargo compiles a crate again
unless it finds all of its sources in the unpacked sdist.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.packaging.environment import checked

# Profile and features of `make build`, and the tag of `make wheel`.
QUICK = "--profile dev --features tokio/test-util,extension-module --compatibility pypi"
PIP_WHEEL = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-cache-dir"]


@pytest.fixture(scope="session")
def outside(repository: Path) -> dict[str, str]:
    """Environment variables that do not refer to the checkout."""
    own = ("LHC_", "LHW_", "LHS_", "PYTHON", "VIRTUAL_ENV", "PYO3_", "MAKE")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(own)}
    path = [part for part in kept["PATH"].split(os.pathsep) if not Path(part).is_relative_to(repository)]
    return kept | {"PATH": os.pathsep.join(path), "PIP_DISABLE_PIP_VERSION_CHECK": "1"}


@pytest.fixture(scope="session")
def clone(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clean clone of the last commit."""
    folder = tmp_path_factory.mktemp("clean") / "clone"
    subprocess.run(["git", "clone", "--quiet", str(repository), str(folder)], check=True)
    return folder


@pytest.fixture(scope="session")
def commit(clone: Path) -> str:
    """The first digits of the clone's commit."""
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=clone, text=True)[:8]


@pytest.fixture(scope="session")
def sdist(clone: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source distribution of the clone."""
    folder = tmp_path_factory.mktemp("sdist")
    build = "import sys, engine_backend; engine_backend.build_sdist(sys.argv[1])"
    tools = os.pathsep.join([str(Path(sys.executable).parent), outside["PATH"]])
    variables = outside | {"PYTHONPATH": str(clone / "tools" / "backend"), "PATH": tools}
    checked([sys.executable, "-c", build, str(folder)], clone, variables)
    return next(folder.glob("*.tar.gz"))


@pytest.fixture(scope="session")
def wheel(sdist: Path, repository: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel that pip builds from the sdist."""
    folder = tmp_path_factory.mktemp("wheel")
    with tarfile.open(sdist) as archive:
        archive.extractall(folder)
    (source,) = folder.iterdir()
    copy_times(repository, source)
    copy_compiled(repository / "target" / "debug", source / "target" / "debug")
    # pyo3 is compiled again if the path of this file changes.
    pyo3 = f"--config 'env.PYO3_CONFIG_FILE.value=\"{repository / '.cargo' / 'pyo3.txt'}\"'"
    variables = outside | {"MATURIN_PEP517_ARGS": f"{QUICK} {pyo3}"}
    try:
        print(checked([*PIP_WHEEL, "--verbose", str(source)], folder, variables))  # `-rP` shows what was compiled
    finally:
        shutil.rmtree(source)  # pytest retains the directories of its last runs, and this one has a gigabyte
    return next(folder.glob("*.whl"))


def copy_times(checkout: Path, source: Path) -> None:
    """Gives unchanged files the times that they have in the checkout, and others the present: cargo compares times."""
    for path in source.rglob("*"):
        original = checkout / path.relative_to(source)
        if original.exists() and (path.is_dir() or path.read_bytes() == original.read_bytes()):
            shutil.copystat(original, path)
        else:
            path.touch()


def copy_compiled(compiled: Path, destination: Path) -> None:
    """Copies the part of a target directory that lets cargo skip a compilation, without the programs of tests."""

    def left_out(folder: str, names: list[str]) -> list[str]:
        kept = (".rlib", ".rmeta", ".so", ".dylib", ".d")
        return [name for name in names if Path(folder).name == "deps" and not name.endswith(kept)]

    if not compiled.is_dir():
        return
    with (compiled / ".cargo-lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # cargo may be compiling the Rust tests
        for part in (".fingerprint", "build", "deps"):
            if (compiled / part).is_dir():
                shutil.copytree(compiled / part, destination / part, ignore=left_out)


@pytest.fixture(scope="session")
def sdk_wheel(clone: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel without the server, which pip builds from the clone's git URL with no other program than git."""
    folder, programs = tmp_path_factory.mktemp("sdk"), tmp_path_factory.mktemp("programs")
    (programs / "git").symlink_to(shutil.which("git") or "git")
    checked([*PIP_WHEEL, f"git+{clone.as_uri()}#subdirectory=sdk"], folder, outside | {"PATH": str(programs)})
    return next(folder.glob("*.whl"))


@pytest.fixture(scope="session")
def index_wheel(clone: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel without the server as a release has it."""
    folder = tmp_path_factory.mktemp("index")
    checked([*PIP_WHEEL, "--config-settings", "for-index=true", str(clone / "sdk")], folder, outside)
    return next(folder.glob("*.whl"))
