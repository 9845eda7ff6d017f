"""The package without the server works where there is no compiler, also on a simulated Windows."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.testing.server import Server
from tests.packaging.environment import CAFE, Environment, checked, read_line

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

IMPORT_ALL = """
import importlib, pkgutil, littlehorse
for module in pkgutil.walk_packages(littlehorse.__path__, "littlehorse.", onerror=str):
    try:
        importlib.import_module(module.name)
    except ImportError:
        print(module.name)
"""
# Modules that need the server, an extra or pytest.
WITH_EXTRAS = r"_mcp\..*|agents.*|openai_agents.*|langgraph.*|pydantic_ai.*|django.*|outbox\.sqlalchemy"
# Modules that are loaded only after the program has imported their library.
OF_LIBRARIES = r"_integrations\..*|durable\.library\.decorators\.(pydantic|tenacity)"
OPTIONAL = rf"littlehorse\.(_server|worker\.session\.extension_pipe|{WITH_EXTRAS}|{OF_LIBRARIES}|testing\.plugin)"


@pytest.fixture(scope="module")
def sdk(sdk_wheel: Path, outside: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Environment]:
    """An environment with the SDK, for the server of the checkout, which has the workflow of `cafe.py`."""
    with Server() as server:
        environment = Environment.create(tmp_path_factory.mktemp("sdk"), outside | server.settings, str(sdk_wheel))
        environment.run("lh", "deploy", "cafe.py")
        yield environment


@pytest.fixture(scope="module")
def windows(sdk: Environment) -> Environment:
    """The same environment, in which the package sees Windows."""
    return sdk.with_variables(PYTHONPATH=str(Path(__file__).parent / "windows"), PYTHONWARNDEFAULTENCODING="1")


def test_a_workflow_runs(sdk: Environment) -> None:
    """It installs none of the server's dependencies."""
    installed = {path.name.partition("-")[0] for path in sdk.folder.glob("lib/*/site-packages/*.dist-info")}
    assert "grpcio" in installed
    assert installed.isdisjoint({"prometheus_client", "rocksdict", "tzdata", "zstandard"})
    with sdk.running("python", "cafe.py"):
        assert "cup = a cup of tea" in sdk.order("first")


@pytest.mark.parametrize(
    "command",
    [
        "server start",
        "doctor data",
        "backups restore backup data",
        "backups create --data-dir data backup",
        "cluster recover data --unsafe",
    ],
)
def test_commands_say_how_to_get_the_server(sdk: Environment, command: str) -> None:
    """One line, and no traceback."""
    explanation = sdk.run("lh", *command.split(), exit_code=1)
    assert re.fullmatch(r"lh: This needs the server, .*: install a wheel with the server, .*\n", explanation)


def test_a_server_for_tests_says_so_too(windows: Environment) -> None:
    """On Windows, no wheel would help."""
    failure = windows.run("python", "-c", "from littlehorse.testing.server import Server; Server()", exit_code=1)
    assert re.search(r"ImportError: This needs the server, .*: it does not run on Windows, .*\n$", failure)
    assert "set LH_TESTING_PYTHON" in failure


def test_every_module_can_be_imported_on_windows(windows: Environment) -> None:
    """None needs a module of Unix, or a dependency of the server."""
    failed = windows.run("python", "-c", IMPORT_ALL).split()
    assert "littlehorse._server" in failed
    assert [name for name in failed if not re.fullmatch(OPTIONAL, name)] == []


def test_a_path_with_a_drive(windows: Environment) -> None:
    """Its colon does not separate the file from the name of a workflow."""
    (windows.folder / "C:").mkdir()
    (windows.folder / "C:" / "shop.py").write_text(CAFE, "utf-8")
    assert "order" in windows.run("lh", "deploy", "C:/shop.py:workflow")


def test_a_worker_on_windows(windows: Environment) -> None:
    """It ends in order after Ctrl-C."""
    with windows.running("python", "cafe.py") as worker:
        assert "cup = a cup of tea" in windows.order("by-program")
        worker.send_signal(signal.SIGINT)
        assert worker.wait() == 0


def test_lh_work_on_windows(windows: Environment) -> None:
    """It runs tasks in processes, reloads more than once, and ends in order after Ctrl-C."""
    source = windows.folder / "bar" / "bar.py"
    source.parent.mkdir()
    source.write_text(CAFE, "utf-8")
    with windows.running("lh", "work", str(source), "--reload", "--in-processes", "brew") as worker:
        try:
            read_line(worker, "Working on brew")
            for vessel in ("mug", "glass"):
                source.write_text(CAFE.replace("a cup of", f"a {vessel} of"), "utf-8")
                read_line(worker, "Working on brew")
            assert "cup = a glass of tea" in windows.order("by-lh")
        finally:
            os.killpg(worker.pid, signal.SIGINT)  # a console sends Ctrl-C to all of its processes
        read_line(worker, "The workers have ended")
        assert worker.wait() == 0


def test_windows_can_check_out_the_repository(repository: Path) -> None:
    """It has no symbolic links, no reserved names, and no names that differ in case only."""
    listing = subprocess.check_output(["git", "ls-files", "--stage", "-z"], cwd=repository, text=True)
    entries = [entry.split("\t") for entry in listing.split("\0") if entry]
    assert [name for mode, name in entries if not mode.startswith("100")] == []
    reserved = re.compile(r'[<>:"|?*\\]|[. ](/|$)|(^|/)(aux|con|nul|prn|com\d|lpt\d)([./]|$)', re.IGNORECASE)
    assert [name for _, name in entries if reserved.search(name)] == []
    assert len({name.lower() for _, name in entries}) == len(entries)


@pytest.mark.parametrize(
    ("platform", "options"),
    [("darwin", []), ("win32", ["--exclude", "littlehorse/(_server|shard)/", "--follow-imports", "silent"])],
)
def test_types_on_other_systems(repository: Path, platform: str, options: list[str]) -> None:
    """The type stubs of the standard library say which names each system has. Windows gets the SDK only."""
    cache = f".mypy_cache/{platform}"
    command = [sys.executable, "-m", "mypy", "--platform", platform, "--cache-dir", cache, *options]
    assert "Success" in checked([*command, "python/littlehorse", "proto", "sdk"], repository, dict(os.environ))
