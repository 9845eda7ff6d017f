"""The choice between the extension and gRPC for a worker's session, and special cases of the extension."""

import asyncio
import gc
import socket
import subprocess
import sys
import weakref
from collections.abc import Iterator
from typing import Any

import pytest

import littlehorse.worker
from littlehorse.config import LHConfig
from littlehorse.worker.session.pipe import GrpcPipe, open_pipe
from tests.support.driver import eventually

pytestmark = pytest.mark.extension


class ConfigWithChannels(LHConfig):
    """The configuration of a program that creates its channels itself."""

    def establish_channel(self, *arguments: Any, **options: Any) -> Any:
        return super().establish_channel(*arguments, **options)


@pytest.fixture
def silent() -> Iterator[str]:
    """The address of a socket that accepts connections, and says nothing."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield f"127.0.0.1:{listening.getsockname()[1]}"


def chosen(server: str, config: LHConfig | None = None, **settings: str) -> str:
    """Returns the name of the session's pipe for a server and a configuration."""
    config = config or LHConfig()
    config.load(settings)

    async def scenario() -> str:
        pipe = open_pipe(server, config, lambda: None)
        pipe.close()
        return type(pipe).__name__

    return asyncio.run(scenario())


def test_plain_connections_go_through_the_extension(silent: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-31: all others use gRPC, which supports proxies and every address."""
    for variable in ("grpc_proxy", "https_proxy", "http_proxy", "no_proxy"):
        monkeypatch.delenv(variable, raising=False)
        monkeypatch.delenv(variable.upper(), raising=False)
    assert chosen(silent) == "ExtensionPipe"
    assert chosen(silent, LHC_TENANT_ID="acme") == "ExtensionPipe"
    assert chosen(silent, LHC_API_PROTOCOL="TLS") == "ExtensionPipe"
    assert chosen(silent, ConfigWithChannels()) == "GrpcPipe"
    assert chosen(f"ipv4:{silent}") == "GrpcPipe"
    monkeypatch.setenv("http_proxy", "http://proxy.example:3128")
    assert chosen(silent) == "ExtensionPipe", "loopback addresses have no proxy"
    with monkeypatch.context() as patch:
        patch.setattr("littlehorse.worker.transport.proxy_of", lambda address: "a proxy")
        assert chosen(silent) == "GrpcPipe"
    monkeypatch.setattr(littlehorse.worker, "USE_EXTENSION", False)
    assert chosen(silent) == "GrpcPipe"


def test_without_the_extension(silent: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-31: an SDK that was installed without the extension uses gRPC."""
    monkeypatch.delitem(sys.modules, "littlehorse.worker.session.extension_pipe", raising=False)
    monkeypatch.setitem(sys.modules, "littlehorse._core", None)
    assert chosen(silent) == "GrpcPipe"


def test_in_an_event_loop_without_descriptors(silent: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-31: some event loops cannot report that a socket is readable."""

    def cannot(*arguments: object) -> None:
        raise NotImplementedError

    monkeypatch.setattr(asyncio.SelectorEventLoop, "add_reader", cannot)
    assert chosen(silent) == "GrpcPipe"


def test_a_closed_grpc_pipe_leaves_no_call_for_the_exit(silent: str) -> None:
    """The call's finalizer would wait for ever for a lock, if a daemon thread held it when the interpreter ended."""

    async def scenario() -> None:
        pipe = GrpcPipe(silent, LHConfig(), lambda: None)
        call = weakref.ref(pipe._call)
        pipe.close()
        await asyncio.to_thread(eventually, lambda: call() is None, "the call is finalized")
        pipe.close()

    gc.disable()
    try:
        asyncio.run(scenario())
    finally:
        gc.enable()


def test_a_cancelled_session_brings_nothing_more(silent: str) -> None:
    """09/PY-31"""
    from littlehorse._core import SessionClient

    options: Any = {"keepalive_ms": 1000, "keepalive_timeout_ms": 1000, "waits_when_exhausted": True}
    client = SessionClient(silent, tenant=None, **options)
    client.open(500, 0.0, [])
    client.cancel()
    assert client.take() == (None, None)
    with pytest.raises(ValueError, match="tenant"):
        SessionClient(silent, tenant="\n", **options)


FORK = """
import os, select, socket
from littlehorse._core import SessionClient

def fails_to_connect():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        client = SessionClient(f"127.0.0.1:{closed.getsockname()[1]}", tenant=None, keepalive_ms=1000,
                               keepalive_timeout_ms=1000, waits_when_exhausted=True)
        client.open(500, 0.0, [])
        assert select.select([client], [], [], 30)[0], "the extension's thread does nothing"
    responses, status = client.take()
    assert (responses, status[0]) == (None, 14), status

fails_to_connect()
child = os.fork()
if child == 0:
    fails_to_connect()
    os._exit(7)
assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
"""


def test_sessions_of_a_forked_process() -> None:
    """09/PY-31: a process that was forked from a worker's process gets its own thread."""
    subprocess.run([sys.executable, "-c", FORK], check=True, timeout=120)
