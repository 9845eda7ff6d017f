"""What probes, `/status` and `lh cluster status` say about a cluster with missing servers, and during a join."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from littlehorse._connection.admin.cluster_advice import summary
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import overview
from littlehorse._web.dashboard.views.servers import fetch, urgent
from littlehorse._web.settings.address import ServerTarget
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster, fetch_probe
from tests.support.driver import eventually
from tests.support.ports import free_port

CHUNK_BYTES = 1 << 16


def pump(source: socket.socket, target: socket.socket, wait: Callable[[], object]) -> None:
    """Copies a stream, and calls `wait` before each part."""
    with suppress(OSError), source, target:
        while part := source.recv(CHUNK_BYTES):
            wait()
            target.sendall(part)


@contextmanager
def relay(address: str, wait: Callable[[], object]) -> Iterator[str]:
    """Forwards connections to an address, and calls `wait` before each part of a response."""
    host, _, port = address.rpartition(":")
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def accept() -> None:
            with suppress(OSError):
                while True:
                    client, _ = listener.accept()
                    server = socket.create_connection((host, int(port)))
                    for source, target, before in ((client, server, bool), (server, client, wait)):
                        threading.Thread(target=pump, args=(source, target, before), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        # Ends the blocked call in the other thread.
        listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.timeout(300)
def test_a_server_is_alive_while_it_copies_data(tmp_path: Path) -> None:
    """08/H-1: otherwise Kubernetes kills it, again and again, if there is much to copy."""
    with cluster(tmp_path, size=2) as servers, ThreadPoolExecutor(max_workers=1) as executor:
        servers.start_first()
        first, second = servers.servers
        health, continues = f"127.0.0.1:{free_port()}", threading.Event()
        copying = second.data_dir / "join.unfinished"
        with relay(first.address, lambda: copying.exists() and continues.wait(JOIN_SECONDS)) as address:
            second.arguments += ("--health", health, "--join", address)
            starting = executor.submit(second.start)
            try:
                eventually(copying.exists, "the copy begins", JOIN_SECONDS)
                assert (fetch_probe(health, "liveness")[0], fetch_probe(health, "readiness")[0]) == (200, 500)
            finally:
                continues.set()
            starting.result(JOIN_SECONDS)
        eventually(lambda: fetch_probe(health, "readiness")[0] == 200, "it is ready", JOIN_SECONDS)


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_missing_servers_are_reported(tmp_path: Path) -> None:
    """08/H-2: while one of three is down, the others report it. While two are, the last one is not ready, which ends a
    rolling update, and `lh cluster status` begins with what matters."""
    with cluster(tmp_path) as servers:
        last = servers.servers[0]
        health = f"127.0.0.1:{free_port()}"
        last.arguments += ("--health", health)
        servers.start_first()
        servers.grow()
        eventually(lambda: fetch_probe(health, "readiness")[0] == 200, "it is ready", JOIN_SECONDS)
        client = ServerClient(ServerTarget(last.address))
        # A busy machine can cause an election at any moment, so each state is awaited.
        eventually(lambda: summary(fetch(client)).text == "1 of 3 servers may fail.", "the cluster is whole")
        number = servers.number(1)
        servers.servers[1].kill()

        def names_server() -> bool:
            return any(
                f"server {number} " in problem for problem in json.loads(fetch_probe(health, "status")[1])["problems"]
            )

        eventually(names_server, "the silent server is a problem")
        eventually(lambda: fetch_probe(health, "readiness")[0] == 200, "two of three serve all callers")
        warning, advice = (
            "If one more voting server fails, work stops",
            f"Server {number} does not answer: start it again",
        )
        eventually(lambda: warning in servers.command(last, "status"), "the status warns")
        eventually(
            lambda: [it["text"][: len(advice)] for it in urgent(fetch(client))] == [advice], "the dashboard advises"
        )
        servers.servers[2].kill()
        eventually(lambda: fetch_probe(health, "readiness")[0] == 500, "it serves nobody")
        eventually(lambda: "\nWORK HAS STOPPED" in servers.command(last, "status"), "the status says so")
        assert "WORK HAS STOPPED" in urgent(fetch(client))[0]["text"], "the dashboard says so, too"
        assert overview.view(client, Query({}))["hasStopped"]
        client.close()
