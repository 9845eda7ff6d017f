"""Servers that cannot join a cluster: they report the reason and leave no files."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import JoinRequest
from littlehorse._server.cluster.transfer import join
from littlehorse._server.errors import StartError
from littlehorse.model import SearchWfRunRequest
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.released.copies import archive, stored_formats, unpack
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess

QUIET = ("--dashboard", "off", "--health", "off")
EXIT_CONFIG = 78


@pytest.fixture(scope="module")
def single_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server that no other has joined."""
    server = ServerProcess(tmp_path_factory.mktemp("single_server") / "data", *QUIET)
    server.start()
    yield server
    server.kill()


def start_refused_server(data_dir: Path, *arguments: str) -> tuple[int, str]:
    """Starts a server that must refuse to start; returns its exit code and last line of output."""
    command = [LH, "server", "start", "--data-dir", data_dir, *QUIET, *arguments]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE_SECONDS)
    return ended.returncode, ended.stderr.splitlines()[-1]


def test_a_directory_with_other_data_is_unchanged(single_server: ServerProcess, tmp_path: Path) -> None:
    """Files of another program, and the data of a server that is not part of the cluster."""
    (tmp_path / "letter.txt").write_text("mine")
    code, message = start_refused_server(tmp_path, "--listen", "127.0.0.1:0", "--join", single_server.address)
    assert (code, "already contains other data (letter.txt)" in message) == (EXIT_CONFIG, True), message
    assert (tmp_path / "letter.txt").read_text() == "mine"
    own = ServerProcess(tmp_path / "own", *QUIET)
    own.start()
    assert own.terminate() == 0
    code, message = start_refused_server(own.data_dir, "--listen", "127.0.0.1:0", "--join", single_server.address)
    assert (code, "already contains data" in message) == (EXIT_CONFIG, True), message


def test_the_new_server_must_be_reachable(single_server: ServerProcess, tmp_path: Path) -> None:
    """A server for remote clients needs an address for its peers. This is checked before any data is copied."""
    code, message = start_refused_server(
        tmp_path / "a", "--listen", "0.0.0.0:0", "--trusted-network", "--join", single_server.address
    )
    assert (code, "--peer-listen HOST:PORT" in message) == (EXIT_CONFIG, True), message
    code, message = start_refused_server(
        tmp_path / "b",
        "--listen",
        "0.0.0.0:0",
        "--trusted-network",
        "--peer-listen",
        "0.0.0.0:0",
        "--join",
        single_server.address,
    )
    assert (code, "--peer-cert" in message) == (EXIT_CONFIG, True), message
    code, message = start_refused_server(
        tmp_path / "c", "--listen", "127.0.0.1:0", "--peer-advertise", "127.0.0.1:2030"
    )
    assert (code, "--peer-listen" in message) == (EXIT_CONFIG, True), message


def test_an_address_without_a_server_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The address accepts connections, but never responds."""
    monkeypatch.setattr(join, "CONNECT_TIMEOUT", 0.5)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with pytest.raises(StartError, match=f"No server answered at {address}"):
            join.join(tmp_path, JoinRequest(contacted_address=address))
    assert [path.name for path in tmp_path.iterdir()] == ["LOCK"]


@pytest.mark.slow
def test_an_interrupted_copy_is_restarted(single_server: ServerProcess, tmp_path: Path) -> None:
    """The server was killed while it joined. It does not start without --join; with --join it starts from scratch."""
    (tmp_path / "join.unfinished" / "meta").mkdir(parents=True)
    (tmp_path / "log").mkdir()
    code, message = start_refused_server(tmp_path, "--listen", "127.0.0.1:0")
    assert (code, "has not finished joining" in message) == (EXIT_CONFIG, True), message
    second = ServerProcess(tmp_path, *QUIET, "--join", single_server.address)
    try:
        second.start()
        assert not (tmp_path / "join.unfinished").exists()
    finally:
        second.kill()


@pytest.mark.parametrize("stored_format", stored_formats())
def test_the_data_of_every_released_format_can_be_joined(stored_format: int, tmp_path: Path) -> None:
    """The new server has all runs, and finds them in its own store."""
    first = ServerProcess(unpack(archive(stored_format, "crashed"), tmp_path), *QUIET)
    second = ServerProcess(tmp_path / "second", *QUIET)
    try:
        second.arguments += ("--join", first.start())
        second.start()
        found = []
        for server in (first, second):
            with grpc.insecure_channel(server.address) as channel:
                search = LittleHorseStub(channel).SearchWfRun(SearchWfRunRequest(limit=1000), timeout=DEADLINE_SECONDS)
                found.append({run.SerializeToString() for run in search.results})
        assert found[0] == found[1] != set()
    finally:
        first.kill()
        second.kill()
