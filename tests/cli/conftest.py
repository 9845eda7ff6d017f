"""Provides a server with canned replies and a command line that connects to it."""

from __future__ import annotations

import logging
import shlex
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse.model import LittleHorseServicer, add_LittleHorseServicer_to_server
from tests.support.driver import ServerProcess


@dataclass
class CannedServer:
    """Replies of the server by RPC, and the calls that it received."""

    replies: dict[str, Any] = field(default_factory=dict)
    calls: list[tuple[str, Any]] = field(default_factory=list)
    metadata: list[dict[str, str]] = field(default_factory=list)
    address: str = ""

    def handle(self, rpc: str, request: Any, context: grpc.ServicerContext) -> Any:
        """Returns the canned reply of an RPC: a message, a function of the request, or the next item of a list.

        A tuple aborts the call: status code, details, and optional pairs of trailing metadata.
        """
        self.calls.append((rpc, request))
        self.metadata.append({pair.key: pair.value for pair in context.invocation_metadata()})
        missing = grpc.StatusCode.NOT_FOUND if rpc == "GetScheduledWfRun" else grpc.StatusCode.UNIMPLEMENTED
        reply = self.replies.get(rpc, (missing, f"{rpc} is not built"))
        if isinstance(reply, list):
            reply = reply.pop(0) if len(reply) > 1 else reply[0]
        if isinstance(reply, tuple):
            context.set_trailing_metadata(reply[2:])
            context.abort(*reply[:2])
        return reply(request) if callable(reply) else reply

    def requests(self, rpc: str) -> list[Any]:
        """Returns the received requests of this RPC, in order."""
        return [request for name, request in self.calls if name == rpc]


@dataclass
class Result:
    """Exit code and output of a command."""

    exit_code: int
    out: str
    err: str


@pytest.fixture(autouse=True)
def clocks(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], None]]:
    """Sets the local time zone to UTC; returns a function that sets another one."""

    def set_zone(name: str) -> None:
        monkeypatch.setenv("TZ", name)
        time.tzset()

    set_zone("UTC")
    yield set_zone
    monkeypatch.undo()
    time.tzset()


@pytest.fixture(autouse=True)
def home(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty home directory, so that no test reads the developer's own settings."""
    path = tmp_path_factory.mktemp("home")
    monkeypatch.setenv("HOME", str(path))
    return path


@pytest.fixture
def unused_address() -> Iterator[str]:
    """HOST:PORT without a listener; the port stays reserved."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def canned(monkeypatch: pytest.MonkeyPatch) -> Iterator[CannedServer]:
    """A running server with canned replies; the environment has its address."""
    replies = CannedServer()

    class Servicer(LittleHorseServicer):
        def __getattribute__(self, name: str) -> Any:
            if name.startswith("__"):
                return super().__getattribute__(name)
            return lambda request, context: replies.handle(name, request, context)

    # The administrative reads with which commands add details find nothing.
    empty = grpc.unary_unary_rpc_method_handler(lambda _request, _context: b"")
    details = dict.fromkeys(("GetWfRunHistory", "ListSchedules", "ListOwners"), empty)
    missing = grpc.unary_unary_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.NOT_FOUND, ""))
    details |= dict.fromkeys(("GetInboxTask", "GetTaskDefSchema", "GetWfRunMoment"), missing)
    server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("lhadmin.Admin", details)])
    add_LittleHorseServicer_to_server(Servicer(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    replies.address = f"127.0.0.1:{port}"
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    monkeypatch.setenv("LHC_API_PORT", str(port))
    monkeypatch.delenv("LHC_TENANT_ID", raising=False)
    yield replies
    server.stop(None).wait()


@pytest.fixture
def lh(capsys: pytest.CaptureFixture[str]) -> Callable[[str], Result]:
    """Returns a function that runs a command line, split as in a shell."""

    def run(command: str) -> Result:
        try:
            exit_code = main(shlex.split(command))
        except SystemExit as ended:
            exit_code = int(ended.code or 0)
        captured = capsys.readouterr()
        return Result(exit_code, captured.out, captured.err)

    return run


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Address of a real server."""
    server = ServerProcess(tmp_path_factory.mktemp("server") / "data", "--shards", "3", "--memory-limit", "64MiB")
    yield server.start()
    server.terminate()


@pytest.fixture
def real_lh(address: str, lh: Callable[[str], Result], monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Result]:
    """The command line, connected to the real server."""
    host, _, port = address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    monkeypatch.delenv("LHC_TENANT_ID", raising=False)
    return lh


@pytest.fixture(autouse=True)
def restored_logging() -> Iterator[None]:
    """`lh` configures the logging of its process. In later tests, it would hide warnings and use a closed stream."""
    root = logging.getLogger()
    level, handlers = root.level, list(root.handlers)
    yield
    root.setLevel(level)
    for handler in [it for it in root.handlers if it not in handlers and type(it) is logging.StreamHandler]:
        root.removeHandler(handler)
