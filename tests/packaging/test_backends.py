"""The build backends give installers metadata that they may cache, and say what to do without Rust."""

import importlib
import re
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


def test_the_sdk_requires_what_its_generated_code_demands(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Generated code refuses a runtime that is older than its generator."""
    monkeypatch.syspath_prepend(repository / "sdk")
    wheel = tmp_path / importlib.import_module("sdk_backend").build_wheel(str(tmp_path))
    with ZipFile(wheel) as archive:
        service, messages = (archive.read(f"littlehorse/model/service_pb2{it}.py").decode() for it in ("_grpc", ""))
    (grpcio,) = re.findall(r"GRPC_GENERATED_VERSION = '(.+)'", service)
    (protobuf,) = re.findall(r"Protobuf Python Version: (.+)", messages)
    assert {f"grpcio>={grpcio}", f"protobuf>={protobuf}"} <= {it.split(",")[0] for it in requirements_of(wheel)}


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
