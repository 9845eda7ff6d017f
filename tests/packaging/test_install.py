"""Packages built from a clean clone can be installed in an empty environment and run a workflow with a worker there."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tarfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from email import message_from_bytes
from itertools import product
from pathlib import Path
from zipfile import ZipFile

import pytest
from packaging.metadata import Metadata
from packaging.utils import parse_wheel_filename

from tests.docs.readme import following_readme
from tests.packaging.environment import Environment, checked, read_line
from tests.support.driver import ROOT
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.demo import follow_suggestions, running_demo

# Installs all dependencies, and compiles what differs from the last `make build`.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]


@pytest.fixture(scope="module")
def installed(wheel: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Environment:
    """An environment with the wheel and its dependencies."""
    return Environment.create(tmp_path_factory.mktemp("environment"), outside, str(wheel))


@contextmanager
def serving(environment: Environment) -> Iterator[Environment]:
    """Runs the server of an environment; provides the environment with its address."""
    ports = ("--listen", "127.0.0.1:0", "--dashboard", "off", "--health", "off")
    with environment.running("lh", "server", "start", "--data-dir", "data", *ports) as server:
        ready = read_line(server, r"^ready (\S+):(\d+)$")
        yield environment.with_variables(LHC_API_HOST=ready[1], LHC_API_PORT=ready[2])


def files_of(wheel: Path) -> dict[str, bytes]:
    """Returns the files of a wheel by their paths, in which the name of the package and its version are left out."""
    stem = "-".join(wheel.name.split("-")[:2])
    with ZipFile(wheel) as archive:
        return {
            name.removeprefix(stem).removeprefix(".data/purelib/"): archive.read(name) for name in archive.namelist()
        }


def test_an_sdist_is_the_commit(sdist: Path, clone: Path, commit: str) -> None:
    """Its files equal those of the commit, so that building it gives the same result as building the git URL."""
    tracked = subprocess.run(["git", "ls-files", "-z"], cwd=clone, check=True, capture_output=True, text=True).stdout
    expected = {name: (clone / name).read_bytes() for name in tracked.split("\0") if name}
    packed = {}
    with tarfile.open(sdist) as archive:
        for member in archive:
            if (file := archive.extractfile(member)) is not None:
                packed[member.name.partition("/")[2]] = file.read()
    assert packed.pop("PKG-INFO")
    assert packed.pop("python/littlehorse/commit.txt").decode() == commit
    assert packed.keys() == expected.keys()
    assert [name for name, content in expected.items() if packed[name] != content] == []


def test_a_workflow_runs_where_it_was_installed(installed: Environment, wheel: Path) -> None:
    """`pip install` of the wheel of the sdist, in an empty environment without Rust; then a run completes."""
    assert ("-cp314-abi3-manylinux_" if sys.platform == "linux" else "-cp314-abi3-macosx_") in wheel.name
    with serving(installed) as client:
        client.run("lh", "deploy", "cafe.py")
        with client.running("python", "cafe.py"):
            assert "cup = a cup of tea" in client.order("first")


def test_the_readme_leads_to_a_run_in_the_dashboard(installed: Environment, repository: Path, tmp_path: Path) -> None:
    """Its first command has installed the wheel; the other two run in an empty directory."""
    with following_readme(repository, tmp_path, installed.folder / "bin") as reader:
        reader.type("command -v lh")
        assert reader.printed.strip() == installed.command("lh")[0]


def test_the_demo_can_be_followed_in_a_browser(installed: Environment, tmp_path: Path) -> None:
    """08/E-6810. The environment has no extra."""
    with chromium() as browser, running_demo(installed.command("lh"), tmp_path, installed.variables) as demo:
        follow_suggestions(demo, browser.new_page())


def test_a_job_without_annotations_has_a_result(installed: Environment) -> None:
    """03/E-3320."""
    (installed.folder / "sums.py").write_text(
        "from littlehorse.durable import task\n@task\ndef add(x, y): return x + y\n"
    )
    job = "import sums; from littlehorse.client import Client; print(Client().run_task(sums.add, 2, y=3).result())"
    with serving(installed) as client:
        client.run("lh", "deploy", "sums.py")
        with client.running("lh", "work", "sums.py"):
            assert client.run("python", "-c", job).strip() == "5"


def test_the_sdk_is_the_package_without_the_server(wheel: Path, sdk_wheel: Path) -> None:
    """Its backend writes the same modules and metadata as maturin."""
    whole, sdk = files_of(wheel), files_of(sdk_wheel)
    of_server = ("littlehorse/_server/", "littlehorse/shard/", "littlehorse/_core.abi3.so", ".dist-info/sboms/")
    assert [name for name in whole.keys() - sdk.keys() if not name.startswith(of_server)] == []
    different = {name.removeprefix(".dist-info/") for name in sdk if sdk[name] != whole.get(name)}
    assert different == {"littlehorse/_server/__init__.py", "METADATA", "RECORD", "WHEEL", "entry_points.txt"}
    assert set(sdk[".dist-info/entry_points.txt"].replace(b" ", b"").split()) == set(
        whole[".dist-info/entry_points.txt"].split()
    )
    ours, theirs = (message_from_bytes(files[".dist-info/METADATA"]) for files in (sdk, whole))
    assert set(ours) == set(theirs)
    own = {"Classifier", "Provides-Extra", "Requires-Dist", "Summary", "Version"}
    assert {name for name in ours if ours.get_all(name) != theirs.get_all(name)} - {"Description-Content-Type"} == own


def test_a_release_has_one_version_and_one_set_of_requirements(wheel: Path, index_wheel: Path, sdist: Path) -> None:
    """PyPI refuses local versions and plain `linux` tags, and lock files read the metadata of any one wheel."""
    assert sdist.name == f"littlehorse_engine-{VERSION}.tar.gz"
    for file in (wheel, index_wheel):
        _, version, _, tags = parse_wheel_filename(file.name)
        assert (str(version), version.local, [it for it in tags if it.platform.startswith("linux")]) == (
            VERSION,
            None,
            [],
        )
    whole, sdk = (Metadata.from_email(files_of(file)[".dist-info/METADATA"]) for file in (wheel, index_wheel))
    assert (whole.requires_python, set(whole.provides_extra or ())) == (
        sdk.requires_python,
        set(sdk.provides_extra or ()),
    )
    for python, system, extra in product(("3.14", "3.15"), ("linux", "darwin", "win32"), ("", "s3", "dev")):
        environment = {
            "python_version": python,
            "python_full_version": f"{python}.0",
            "sys_platform": system,
            "extra": extra,
        }
        assert _needed(whole, environment) == _needed(sdk, environment)
        assert ("rocksdict" in _needed(sdk, environment)) == (python == "3.14" and system != "win32")


def _needed(metadata: Metadata, environment: dict[str, str]) -> dict[str, str]:
    applying = (it for it in metadata.requires_dist or () if it.marker is None or it.marker.evaluate(environment))
    return {it.name: str(it.specifier) for it in applying}


@pytest.mark.parametrize(
    ("target", "has_server"),
    [
        ("", True),
        ("--python-version=3.14", True),
        ("--platform=win_amd64", False),
        ("--platform=musllinux_1_2_x86_64", False),
        ("--platform=win_amd64 --python-version=3.15", False),
    ],
)
def test_pip_takes_the_server_wherever_it_fits(
    wheel: Path, index_wheel: Path, sdist: Path, outside: dict[str, str], tmp_path: Path, target: str, has_server: bool
) -> None:
    """A folder with the files of a release is the index."""
    project = tmp_path / "index" / "littlehorse-engine"
    project.mkdir(parents=True)
    names = [Path(shutil.copy(file, project)).name for file in (wheel, index_wheel, sdist)]
    (project / "index.html").write_text("<!DOCTYPE html>" + "".join(f'<a href="{it}">{it}</a>' for it in names))
    options = ["--isolated", "--no-deps", f"--index-url={project.parent.as_uri()}", "--dest=chosen", *target.split()]
    checked([sys.executable, "-m", "pip", "download", *options, "littlehorse-engine"], tmp_path, outside)
    assert [file.name for file in (tmp_path / "chosen").iterdir()] == [(wheel if has_server else index_wheel).name]


def test_one_package_replaces_the_other(installed: Environment, wheel: Path, sdk_wheel: Path, commit: str) -> None:
    """No file of the replaced one stays behind, and neither needs --force-reinstall."""
    installed.pip("install", "--no-compile", str(sdk_wheel))
    assert installed.run("lh", "--version") == f"lh {VERSION}+sdk (commit {commit})\n"
    assert "only the SDK" in installed.run("lh", "server", "start", "--help", exit_code=1)
    assert list(installed.folder.glob("lib/*/site-packages/littlehorse/_core*.so")) == []

    installed.pip("install", "--no-compile", str(wheel))
    assert installed.run("lh", "--version") == f"lh {VERSION} (commit {commit})\n"
    assert "--data-dir" in installed.run("lh", "server", "start", "--help")


def test_the_published_client_in_the_same_environment(
    installed: Environment, wheel: Path, repository: Path, commit: str
) -> None:
    """Both have a folder `littlehorse`: the last installation wins; removing it removes the folder. `lh` reports it."""
    environment = installed
    assert environment.run("lh", "--version") == f"lh {VERSION} (commit {commit})\n"

    locked = (repository / "requirements" / "wire.txt").read_text("utf-8")
    published = next(line for line in locked.splitlines() if line.startswith("littlehorse-client=="))
    environment.pip("install", "--no-deps", "--no-compile", "--ignore-requires-python", published)
    explanation = environment.run("lh", "--version", exit_code=1)
    assert "uninstall littlehorse-client" in explanation
    assert explanation.count("\n") == 1

    environment.pip("uninstall", "--yes", "littlehorse-client")
    assert environment.run("lh", "get", "wf-run", "--help", exit_code=1) == explanation

    environment.pip("install", "--no-deps", "--no-compile", "--force-reinstall", str(wheel))
    assert environment.run("lh", "--version") == f"lh {VERSION} (commit {commit})\n"
