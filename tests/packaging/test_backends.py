"""The build backends give installers metadata that they may cache, and say what to do without Rust."""

import importlib
import subprocess
import sys
from email import message_from_bytes
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.packaging.environment import checked


def requirements_of(wheel: Path) -> set[str]:
    """Returns the requirements in the metadata of a wheel."""
    with ZipFile(wheel) as archive:
        (name,) = (name for name in archive.namelist() if name.endswith(".dist-info/METADATA"))
        return set(message_from_bytes(archive.read(name)).get_all("Requires-Dist", []))


@pytest.mark.parametrize(
    ("grpcio", "protobuf", "added"),
    [("1.86.0", "7.35.1", []), ("1.99.0", "7.99.0", ["grpcio>=1.99.0", "protobuf>=7.99.0"])],
)
def test_a_newer_generator_does_not_affect_older_pythons(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, grpcio: str, protobuf: str, added: list[str]
) -> None:
    """An installer that has cached the build of one Python takes its requirements, and maybe its wheel, for others."""
    monkeypatch.syspath_prepend(repository / "sdk")
    backend = importlib.import_module("sdk_backend")
    ordinary = tmp_path / backend.build_wheel(str(tmp_path))
    assert ordinary.name.endswith("-py3-none-any.whl")

    generated = {
        "littlehorse/model/service_pb2_grpc.py": f"GRPC_GENERATED_VERSION = '{grpcio}'".encode(),
        "littlehorse/model/service_pb2.py": f"# Protobuf Python Version: {protobuf}".encode(),
    }
    monkeypatch.setattr(backend, "_modules", lambda omitted: generated)
    newer = tmp_path / backend.build_wheel(str(tmp_path))
    minor = sys.version_info.minor
    assert newer.name.endswith(f"-py3{minor}-none-any.whl")
    only_here = {f"{bound}; python_version >= '3.{minor}'" for bound in added}
    assert requirements_of(newer) == requirements_of(ordinary) | only_here


@pytest.mark.parametrize("hook", ["prepare_metadata_for_build_wheel", "build_wheel"])
def test_without_rust_the_build_names_the_sdk(repository: Path, tmp_path: Path, hook: str) -> None:
    """Installers differ in the hook that they call first."""
    clone = tmp_path / "clone"  # the build writes into its source
    subprocess.run(["git", "clone", "--quiet", str(repository), str(clone)], check=True)
    (tmp_path / "maturin").symlink_to(Path(sys.executable).parent / "maturin")
    variables = {"PATH": str(tmp_path), "PYTHONPATH": str(clone / "tools" / "backend"), "MATURIN_NO_INSTALL_RUST": "1"}
    command = [sys.executable, "-c", f"import sys, engine_backend; engine_backend.{hook}(sys.argv[1])", str(tmp_path)]
    failure = checked(command, clone, variables, exit_code=1)
    assert "add `#subdirectory=sdk` to the git URL" in failure
    assert "Traceback" not in failure
