"""PEP 517 backend: generates the messages of proto/, then calls maturin.

`pip install`, `pip wheel` and `python -m build` call these functions, in an environment with the packages that
pyproject.toml lists under `build-system`. The messages are git-ignored, so a clean clone and an sdist have none.
"""

import os
import runpy
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import maturin
from maturin import (
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    get_requires_for_build_wheel,
)

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_editable",
    "prepare_metadata_for_build_wheel",
]

ROOT = Path(__file__).resolve().parents[2]
Settings = Mapping[str, Any] | None
NO_RUST = (
    "The server of littlehorse-engine needs Rust and a C compiler, and `cargo` is not on the PATH.\n"
    "Install Rust (https://rustup.rs), or a wheel with the server.\n"
    "The SDK alone needs neither: add `#subdirectory=sdk` to the git URL, or install the folder `sdk` of a checkout."
)


@contextmanager
def _explaining_missing_rust() -> Iterator[None]:
    """Adds the alternatives to a failure. It does not check first, because maturin may succeed in downloading Rust."""
    try:
        yield
    except (Exception, SystemExit) as error:
        if shutil.which("cargo") is not None:
            raise
        cause = "" if isinstance(error, SystemExit) else f"{type(error).__name__}: {error}\n"
        raise SystemExit(f"{cause}\n{NO_RUST}") from error


@contextmanager
def _with_commit_file() -> Iterator[None]:
    """Puts the commit into the package for the time of a build. An unpacked sdist keeps its own file."""
    module = runpy.run_path(str(ROOT / "python" / "littlehorse" / "_process" / "own_version.py"))
    file: Path = module["COMMIT_FILE"]
    was_present = file.exists()
    file.write_text(module["own_commit"](), "ascii")
    try:
        yield
    finally:
        if not was_present:
            file.unlink()


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> str:
    """Builds the source distribution; returns its file name."""
    with _with_commit_file():
        return str(maturin.build_sdist(sdist_directory, config_settings))


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: Settings = None) -> str:
    """Writes the metadata; returns the name of its folder. This is the first step in which pip needs Rust."""
    with _explaining_missing_rust():
        return str(maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings))


prepare_metadata_for_build_editable = prepare_metadata_for_build_wheel


def build_wheel(wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None) -> str:
    """Builds the wheel; returns its file name."""
    with _with_commit_file():
        return _build(maturin.build_wheel, wheel_directory, config_settings, metadata_directory)


def build_editable(
    wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None
) -> str:
    """Builds the wheel of `pip install --editable`; returns its file name."""
    return _build(maturin.build_editable, wheel_directory, config_settings, metadata_directory)


def _build(build: Callable[..., str], *arguments: Any) -> str:
    """Generates the messages and the synchronous client, then builds with maturin and this environment's protoc.

    Without PROTOC cargo calls rust/protoc.sh, which prefers `.venv`: maybe another environment without grpcio-tools.
    """
    subprocess.run([sys.executable, str(ROOT / "proto" / "generate.py")], check=True)
    runpy.run_path(str(ROOT / "tools" / "backend" / "synchronous_client.py"))["main"]()
    with TemporaryDirectory() as folder:
        protoc = Path(folder) / "protoc"
        protoc.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m grpc_tools.protoc "$@"\n', "utf-8")
        protoc.chmod(0o755)
        os.environ["PROTOC"] = str(protoc)
        with _explaining_missing_rust():
            return build(*arguments)
