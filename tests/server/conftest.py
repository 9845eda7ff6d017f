"""Fixtures for tests of the server."""

import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.server.fakes import FakeServer
from tests.server.processes import Start
from tests.support.driver import LH


@pytest.fixture
def server() -> FakeServer:
    """A server with three run shards, without the Rust engine."""
    return FakeServer()


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts server processes on `tmp_path / "data"`, on any free port; kills those that still run after the test."""
    processes: list[subprocess.Popen[str]] = []

    def launch(
        *arguments: str, data_dir: Path = tmp_path / "data", wrapper: Sequence[str] = (), out: int = subprocess.PIPE
    ) -> subprocess.Popen[str]:
        flags = ["--data-dir", str(data_dir), "--listen", "127.0.0.1:0", "--memory-limit", "64MiB", *arguments]
        command = [*wrapper, LH, "server", "start", *flags]
        process = subprocess.Popen(command, stdout=out, stderr=subprocess.PIPE, text=True)
        processes.append(process)
        return process

    yield launch
    for process in processes:
        if process.poll() is None:
            process.kill()
        process.communicate()
