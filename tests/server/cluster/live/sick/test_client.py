"""A client leaves a server that is silent or has no leader, and never sends a write twice."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse._cli.access import connection as cli
from littlehorse.client import AsyncClient, Client, Unreachable
from littlehorse.client.connection import AsyncConnection, Connection
from littlehorse.model import RunWfRequest, WfRunId
from tests.support.driver import DEADLINE_SECONDS, eventually

NO_LEADER = "the shard has no leader at the moment; nothing was done"


class FakeServer(grpc.GenericRpcHandler):
    """Answers each call with an empty message, unless its `state` is another one than "serving"."""

    def __init__(self) -> None:
        self.state = "serving"
        self.calls: list[str] = []
        self.released = threading.Event()
        self.server = grpc.server(ThreadPoolExecutor(16), [self])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def service(self, details: Any) -> Any:
        return grpc.unary_unary_rpc_method_handler(lambda _, context: self._answer(details.method, context))

    def _answer(self, path: str, context: Any) -> bytes:
        self.calls.append(rpc := path.rpartition("/")[2])
        if self.state == "frozen" or (self.state == "slow" and rpc != "Check"):
            self.released.wait(DEADLINE_SECONDS)
        if rpc == "Check":
            return b"\x08\x02" if self.state == "cut off" else b"\x08\x01"
        if self.state == "losing writes":
            context.abort(grpc.StatusCode.UNAVAILABLE, "the command may still take effect")
        if self.state == "cut off":
            status = Status()
            status.details.add().Pack(RetryInfo(retry_delay={"nanos": 10_000_000}))
            context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
            context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, NO_LEADER)
        return b""


Servers = tuple[FakeServer, FakeServer]
Call = Callable[[Callable[[Any], Any]], Any]


@pytest.fixture
def servers(monkeypatch: pytest.MonkeyPatch) -> Iterator[Servers]:
    """Two servers, which clients know in this order."""
    both = FakeServer(), FakeServer()
    monkeypatch.setenv("LHC_API_HOST", ",".join(each.address for each in both))
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    monkeypatch.setattr("littlehorse._connection.call_watch.SLOW_SECONDS", 0.02)
    monkeypatch.setattr("littlehorse._connection.server_choice.CHECK_PAUSE_SECONDS", 0.02)
    yield both
    for each in both:
        each.released.set()
        each.server.stop(None).wait()


@pytest.fixture(params=["blocking", "asyncio"])
def call(request: pytest.FixtureRequest, servers: Servers) -> Iterator[Call]:
    """Applies a function to a client that has started one run at the first server."""
    if request.param == "blocking":
        with Client() as client:
            client.start("job")
            yield lambda action: action(client)
        return
    with asyncio.Runner() as runner:
        async_client = AsyncClient()
        runner.run(async_client.start("job"))
        yield lambda action: runner.run(action(async_client))
        runner.run(async_client.close())


@pytest.mark.parametrize("is_write", [True, False])
def test_a_frozen_server(servers: Servers, call: Call, is_write: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1331: it may have executed a write, so only a read is repeated."""
    monkeypatch.setattr("littlehorse._connection.server_choice.SILENCE_SECONDS", 0.1)
    first, second = servers
    first.state = "frozen"
    if is_write:
        with pytest.raises(Unreachable, match="may have taken effect"):
            call(lambda client: client.start("job"))
        assert "RunWf" not in second.calls
    else:
        call(lambda client: client.run("one").status())
    call(lambda client: client.start("job"))
    assert second.calls.count("RunWf") == 1


def test_a_slow_call_is_left_alone(servers: Servers, call: Call) -> None:
    """03/E-1331: its server answers probes."""
    first, second = servers
    first.state = "slow"
    with ThreadPoolExecutor(1) as pool:
        probed = pool.submit(eventually, lambda: first.calls.count("Check") > 3, "it is probed")
        probed.add_done_callback(lambda _: first.released.set())
        call(lambda client: client.start("job"))
        probed.result()
    assert (first.calls.count("RunWf"), second.calls) == (2, [])


def test_a_cut_off_server(servers: Servers, call: Call) -> None:
    """03/E-1330, E-1332: it says that it has done nothing, so a write goes to another one, and so does `lh`."""
    first, second = servers
    first.state = "cut off"
    call(lambda client: client.start("job"))
    assert second.calls.count("RunWf") == 1
    assert cli.ConnectionSettings.read().address == second.address


def test_a_server_that_does_not_know_that_it_is_cut_off(servers: Servers, call: Call) -> None:
    """03/E-1330: it still passes probes, but the caller's next attempt would wait there for a leader."""
    first, second = servers
    first.state = "losing writes"
    with pytest.raises(Unreachable, match="may still take effect"):
        call(lambda client: client.start("job"))
    call(lambda client: client.start("job"))
    assert (first.calls.count("RunWf"), second.calls.count("RunWf")) == (2, 1)


@pytest.mark.parametrize("state", ["frozen", "cut off"])
def test_a_command_moves_to_another_server(servers: Servers, state: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1331: `lh runs wait`, for example, may run for hours."""
    monkeypatch.setattr("littlehorse._connection.server_choice.SILENCE_SECONDS", 0.1)
    first, second = servers
    with cli.Connection(cli.ConnectionSettings.read()) as connection:
        connection.call("GetWfRun", WfRunId())
        first.state = state
        connection.call("GetWfRun", WfRunId())
        assert connection.settings.address == second.address


@pytest.mark.parametrize("known", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_no_server_has_a_leader(servers: Servers, known: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1332: the call ends, and says why."""
    if known == 1:
        monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
        monkeypatch.setenv("LHC_API_PORT", servers[0].address.rpartition(":")[2])
    for each in servers:
        each.state = "cut off"

    async def start() -> None:
        connection = AsyncConnection(None)
        try:
            await connection.call(connection.rpcs.RunWf, RunWfRequest(), 1)
        finally:
            await connection.close()

    connection = Connection(None)
    with pytest.raises(Unreachable, match="a shard has no leader"):
        connection.call(connection.rpcs.RunWf, RunWfRequest(), 1)
    connection.close()
    with pytest.raises(Unreachable, match="a shard has no leader"):
        asyncio.run(start())
