"""Starts and reads through the extension, compared with the same calls through gRPC, against a server of grpcio."""

from __future__ import annotations

import asyncio
import gc
import importlib
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient, Client, ClientError, TimedOut, Unreachable
from littlehorse.config import LHConfig
from littlehorse.model import RunWfRequest
from tests.client.starts.test_many_calls import SECONDS, FakeServer, Starter, are_runs, server
from tests.support.driver import eventually

__all__ = ["server"]
pytestmark = pytest.mark.extension

Start = Callable[[str], Any]


def is_direct(context: Any) -> bool:
    """Returns whether a call comes from the extension."""
    return "tonic" in dict(context.invocation_metadata())["user-agent"]


@pytest.fixture(params=["synchronous", "asyncio"])
def start(request: pytest.FixtureRequest, server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts a run with a key, through a client that has made its first call."""
    monkeypatch.setenv("LHC_TENANT_ID", "shop")
    with asyncio.Runner() as runner:
        client: Any = Client() if request.param == "synchronous" else AsyncClient()
        finish: Any = (lambda result: result) if request.param == "synchronous" else runner.run
        finish(client.start("any", key="first"))
        yield lambda key: finish(client.start("any", key=key))
        finish(client.close())


def test_later_calls_are_direct_and_name_the_tenant(server: FakeServer, start: Start) -> None:
    """09/PY-14a. After an outage, gRPC makes one call again."""
    seen = []

    def record(id: str, context: Any) -> None:
        seen.append((is_direct(context), dict(context.invocation_metadata())["tenantid"]))
        if id == "b":
            context.abort(grpc.StatusCode.UNAVAILABLE, "stopping")

    server.before = record
    start("a")
    with pytest.raises(Unreachable):
        start("b")
    start("c")
    start("d")
    assert seen == [(True, "shop"), (True, "shop"), (False, "shop"), (True, "shop")]


def test_every_status_is_the_same_error_as_through_grpc(
    server: FakeServer, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also for a text that needs escaping in a header."""
    paths: list[bool] = []

    def refuse(id: str, context: Any) -> None:
        if id != "accepted":
            paths.append(is_direct(context))
            context.abort(grpc.StatusCode[id.replace("-", "_")], "100 % zu spät\n✗")

    def error_of(code: grpc.StatusCode, uses_extension: bool) -> tuple[object, ...]:
        monkeypatch.setattr(littlehorse.worker, "USE_EXTENSION", uses_extension)
        start("accepted")
        with pytest.raises(ClientError) as raised:
            start(code.name.replace("_", "-"))
        cause: Any = raised.value.__cause__
        return type(raised.value), str(raised.value), cause.code(), cause.details()

    server.before = refuse
    codes = [code for code in grpc.StatusCode if code is not grpc.StatusCode.OK]
    assert [error_of(code, True) for code in codes] == [error_of(code, False) for code in codes]
    assert paths == [True] * len(codes) + [False] * len(codes)


def test_a_broken_connection_is_an_outage(server: FakeServer, start: Start) -> None:
    """The call is not repeated, because the server may have executed it."""
    calls = []
    server.before = lambda id, context: (calls.append(id), server.server.stop(None))
    with pytest.raises(Unreachable):
        start("a")
    assert calls == ["a"]


def test_a_start_that_reaches_no_server_goes_to_another(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first server stops while the extension is connected to it."""
    first = FakeServer()
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    monkeypatch.setenv("LHC_API_HOST", f"{first.address}, {server.address}")
    with Client() as client:
        client.start("any", key="a")
        client.start("any", key="b")
        first.server.stop(SECONDS).wait()
        client.start("any", key="c")
    assert (first.started, server.started) == (["a", "b"], ["c"])


@pytest.mark.parametrize("is_async", [False, True])
def test_a_batch_that_no_server_accepts_is_sent_again(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    """As when a proxy closes a connection after 1,000 requests. Here, the extension cannot connect at all."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        extension = importlib.import_module("littlehorse._core")
        connect = extension.UnaryClient
        monkeypatch.setattr(extension, "UnaryClient", lambda _, **settings: connect(address, **settings))
        assert all(are_runs(Starter(is_async)(range(12))))
    assert sorted(map(int, server.started)) == list(range(12))


def hold_calls(server: FakeServer) -> tuple[threading.Event, threading.Event]:
    """Lets the server answer no call. Returns events for the arrival of a direct call, and for its cancellation."""
    arrived, cancelled = threading.Event(), threading.Event()

    def hold(id: str, context: Any) -> None:
        if context.add_callback(cancelled.set) and is_direct(context):
            arrived.set()
            cancelled.wait(SECONDS)

    server.before = hold
    return arrived, cancelled


def test_a_deadline_ends_a_call(server: FakeServer) -> None:
    """The connection's own timer must not turn it into another error."""
    with Client() as client:
        client.start("any")
        hold_calls(server)
        connection = client._connection
        with pytest.raises(TimedOut):
            connection.call(connection.rpcs.RunWf, RunWfRequest(), 0.2)


def test_a_signal_interrupts_a_blocking_call(server: FakeServer) -> None:
    """Ctrl-C reaches the program, and the server learns that the call is cancelled."""
    program = "from littlehorse.client import Client\nc = Client(); c.start('any'); print(flush=True); input()\n"
    program += "try: c.start('any')\nexcept KeyboardInterrupt: print('interrupted', flush=True); input()"
    pipe = subprocess.PIPE
    restore = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
    with subprocess.Popen([sys.executable, "-c", restore + program], stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdout.readline()
        arrived, cancelled = hold_calls(server)
        print(file=process.stdin, flush=True)
        assert arrived.wait(SECONDS)
        process.send_signal(signal.SIGINT)
        assert process.stdout.readline() == "interrupted\n"
        assert cancelled.wait(SECONDS)
        print(file=process.stdin, flush=True)


def test_cancelling_a_task_cancels_its_call(server: FakeServer) -> None:
    """The client works afterwards."""

    async def cancel() -> None:
        async with AsyncClient() as client:
            await client.start("any")
            arrived, cancelled = hold_calls(server)
            starting = asyncio.create_task(client.start("any"))
            assert await asyncio.to_thread(arrived.wait, SECONDS)
            starting.cancel()
            assert await asyncio.to_thread(cancelled.wait, SECONDS)
            server.before = lambda id, context: None
            assert (await client.start("any", key="later")).is_new

    asyncio.run(cancel())


def test_a_forked_process_has_its_own_connection(server: FakeServer) -> None:
    """09/E-1602: as under Gunicorn with `--preload`, and under uWSGI. A child lacks the thread of the extension."""
    program = """
import ctypes, os, signal
from littlehorse.client import Client
client = Client()
def start(name):
    for number in range(3):
        client.start("any", key=f"{name}{number}")
start("before")
for name, fork in ("child", os.fork), ("in-c", ctypes.PyDLL(None).fork):
    if (child := fork()) == 0:
        signal.alarm(60)
        start(name)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
start("after")
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=SECONDS)
    names = ("before", "child", "in-c", "after")
    assert server.started == [f"{name}{number}" for name in names for number in range(3)]


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_clients_that_are_never_closed_leave_no_descriptors(server: FakeServer) -> None:
    """A web application may create a client for each request."""

    def descriptors() -> int:
        gc.collect()
        return len(os.listdir(Path("/proc/self/fd")))

    async def use(count: int) -> None:
        for _ in range(count):
            client = AsyncClient()
            await client.start("any")
            await client.start("any")

    with asyncio.Runner() as runner:
        runner.run(use(2))
        before = descriptors()
        runner.run(use(30))
        eventually(lambda: descriptors() < before + 15, "the connections are closed")


def test_a_mocked_stub_gets_every_call(server: FakeServer) -> None:
    """A unit test of an application must not reach a server."""
    with mock.patch.object(LHConfig, "stub") as stub, Client() as client:
        for _ in range(3):
            client.start("any")
    assert (stub().RunWf.call_count, server.started) == (3, [])
