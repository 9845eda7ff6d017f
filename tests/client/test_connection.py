"""A server that is missing, or is restarted while a client waits."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.proxies import proxy_of
from littlehorse.client import AsyncClient, Client, NotFound, Unreachable
from littlehorse.config import LHConfig
from littlehorse.testing import Server, until
from tests.client.workflows import deploy
from tests.support.driver import ServerProcess


def lead_to(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Configures the clients of this test for HOST:PORT."""
    host, _, port = address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)


def sent(client: Client) -> bool:
    """Sends the payment, if the server is available."""
    try:
        return client.send_event("paid", "r-1", 2.5)
    except Unreachable:
        return False


def test_a_missing_server_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """The exception is also a ConnectionError, as programs expect."""
    with socket.socket() as silent:  # is bound to a port but does not listen
        silent.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        lead_to(address, monkeypatch)
        with Client() as client, pytest.raises(Unreachable, match=f"No server answers at {address}") as raised:
            client.start("echo")
    assert isinstance(raised.value, ConnectionError)


def test_a_proxy_is_used_for_other_machines_only(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """The proxy of this test does not answer. `no_proxy` and loopback addresses, as in tests, avoid it."""
    for name in ("https_proxy", "grpc_proxy", "no_grpc_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{silent.getsockname()[1]}")
        lh_server.forget_everything()
        deploy()
        with Client() as client:
            assert client.start("echo").wait(timeout=60) == "COMPLETED"
        lead_to("lh.invalid:2023", monkeypatch)
        with Client() as client, pytest.raises(Unreachable, match=r"through the proxy 127\.0\.0\.1:.*http_proxy names"):
            client.start("echo")
        assert proxy_of("lh.invalid:2023") is not None
        monkeypatch.setenv("NO_PROXY", "lh.invalid")
        assert proxy_of("lh.invalid:2023") is None


WRITES: dict[str, Callable[[Client], object]] = {
    "contract": lambda client: client.start("echo"),
    "administrative": lambda client: client.run("none").cancel(),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_several_servers(lh_server: Server, monkeypatch: pytest.MonkeyPatch, write: Callable[[Client], object]) -> None:
    """The first one that accepts connections is used. A call that cannot reach it goes to another one."""
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    with Server() as first:
        monkeypatch.setenv("LHC_API_HOST", f"{first.address}, {lh_server.address}")
        unconnected, connected = LHConfig(), LHConfig()
        assert unconnected.bootstrap_server == connected.bootstrap_server == first.address
        with pytest.raises(NotFound):
            write(Client(connected))

    with closing(connected), closing(unconnected):
        # Until gRPC has noticed the end of a connection, it sends calls through it, and their outcome is unknown.
        with pytest.raises((NotFound, Unreachable)):
            write(Client(connected))
        for config in (connected, unconnected):
            with pytest.raises(NotFound):
                write(Client(config))
            assert config.bootstrap_server == lh_server.address


def test_several_servers_with_asyncio(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """A call that cannot reach the chosen server goes to another one."""
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    with Server() as first:
        monkeypatch.setenv("LHC_API_HOST", f"{first.address}, {lh_server.address}")
        config = LHConfig()
        assert config.bootstrap_server == first.address

    async def start() -> None:
        with pytest.raises(NotFound):
            await AsyncClient(config).start("echo")
        await config.aclose()

    asyncio.run(start())


def test_only_reads_are_repeated_after_they_were_sent(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """A server that fails during a call may have executed it."""

    class Failing(grpc.GenericRpcHandler):
        def __init__(self) -> None:
            self.calls: list[str] = []

        def service(self, details: Any) -> Any:
            if (rpc := details.method.rpartition("/")[2]) == "Check":
                return None
            self.calls.append(rpc)
            code = grpc.StatusCode.UNAVAILABLE
            return grpc.unary_unary_rpc_method_handler(lambda _, context: context.abort(code, "Connection reset"))

    handler = Failing()
    failing = grpc.server(ThreadPoolExecutor(1), [handler])
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    monkeypatch.setenv("LHC_API_HOST", f"127.0.0.1:{failing.add_insecure_port('127.0.0.1:0')}, {lh_server.address}")
    failing.start()
    try:
        with Client() as client, pytest.raises(NotFound):
            client.run_by_id("none").status()
        with Client() as client, pytest.raises(Unreachable):
            client.run_by_id("none").stop()
        assert handler.calls == ["GetWfRun", "StopWfRun"]
    finally:
        failing.stop(None).wait()


def test_waiting_bears_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A client that waits for a run gets its result although the server was killed in the meantime."""
    monkeypatch.setattr("littlehorse.client.waiting.OUTAGE_SECONDS_MAX", 90.0)  # for a busy machine
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    lead_to(server.start(), monkeypatch)
    try:
        deploy()
        with Client() as client, ThreadPoolExecutor(1) as threads:
            run = client.start("payment", key="p", inputs={"reference": "r-1"})
            result = threads.submit(run.result, variable="amount")
            server.kill()
            with pytest.raises(Unreachable):
                run.status()
            server.start()
            assert until(lambda: sent(client), "the server is back", seconds=60)
            assert result.result() == 2.5
    finally:
        server.kill()
