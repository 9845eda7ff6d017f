"""`lh cluster status`: shows the merged status of all servers to people and to programs."""

from __future__ import annotations

import argparse
import contextlib
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import grpc
import pytest

from littlehorse._cli.access.connection import Connection, ConnectionSettings
from littlehorse._cli.commands.cluster import _result, fetch_cluster, status
from littlehorse._cli.display.output import to_json
from littlehorse._cli.errors import CliError, explain
from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse, ReplicaCopy, ServerHealth
from littlehorse.client_interceptors import unavailable
from tests.connection.admin.statuses import group, peers, view
from tests.support.driver import DEADLINE_SECONDS


def test_the_output_has_tables_and_advice() -> None:
    """Programs get whole numbers."""
    result = _result(view({1: group(1), 2: group(2, applied=100, term=5), 3: group(2, applied=90, term=5)}), "Done.")
    assert result.note == "Done. 1 of 3 servers may fail."
    output = json.loads(to_json(result.message))  # type: ignore[arg-type]
    assert [(server["server"], server["lag"]) for server in output["servers"]] == [(1, 30), (2, 0), (3, 10)]
    assert isinstance(output["servers"][0]["server"], int)
    assert [(shard["shard"], shard["leader"], shard["voters"]) for shard in output["shards"]] == [("0", 2, [1, 2, 3])]


def test_a_server_that_does_not_respond_is_silent() -> None:
    """Its lag is unknown."""
    result = _result(view({1: group(1, others=peers(3)), 2: group(1)}))
    assert "SILENT" in result.blocks[0].render()
    assert "Server 3 does not answer" in result.note


def test_problems_and_links_are_shown() -> None:
    """03/E-1515: each problem has a line."""
    health = {1: ServerHealth(problems=["the disk is slow"]), 2: ServerHealth(reached=[1])}
    result = _result(view({1: group(1), 2: group(1)}, health=health))
    assert result.note.splitlines()[1:] == [
        "Server 1: the disk is slow.",
        "This status is partial: it lacks the problems of server 3 (no answer).",
    ]
    output = json.loads(to_json(result.message))  # type: ignore[arg-type]
    assert (output["problems"], output["isPartial"]) == ([{"server": 1, "text": "the disk is slow"}], True)
    assert [server["brokenLinks"] for server in output["servers"]] == [[2], [1], []]


def test_the_listed_servers_are_asked_side_by_side(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1515, E-1900: none answers before all are asked. The first has no status, and the third is not awaited."""
    for name in ("commands.cluster.COLLECT_TIMEOUT", "access.connection.CONNECT_SECONDS"):
        monkeypatch.setattr(f"littlehorse._cli.{name}", 10 * DEADLINE_SECONDS)
    all_asked, is_over = threading.Barrier(3, timeout=DEADLINE_SECONDS), threading.Event()

    def check(_request: bytes, _context: grpc.ServicerContext) -> bytes:
        all_asked.wait()
        return b""

    def respond(number: int, request: bytes, context: grpc.ServicerContext) -> bytes:
        check(request, context)
        if number == 1:
            context.abort(grpc.StatusCode.UNAVAILABLE, "Server Initializing")
        if number == 3:
            is_over.wait()
        return ClusterStatusResponse(server=number).SerializeToString()

    with contextlib.ExitStack() as stack:
        listed = []
        for number in (1, 2, 3):
            rpcs = (
                ("grpc.health.v1.Health", "Check", check),
                ("lhadmin.Admin", "ClusterStatus", partial(respond, number)),
            )
            handlers = [
                grpc.method_handlers_generic_handler(service, {rpc: grpc.unary_unary_rpc_method_handler(method)})
                for service, rpc, method in rpcs
            ]
            server = grpc.server(ThreadPoolExecutor(1), handlers)
            listed.append(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
            server.start()
            stack.callback(server.stop, None)
        stack.callback(is_over.set)
        with Connection(ConnectionSettings.read({"LHC_API_HOST": ",".join(listed)})) as connection:
            assert list(fetch_cluster(connection).reports) == [2]


def test_all_frozen_servers_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1858: their ports accept connections, and nothing more happens."""
    monkeypatch.setattr("littlehorse._cli.commands.cluster.COLLECT_TIMEOUT", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        listed = tuple(f"127.0.0.1:{each.getsockname()[1]}" for each in (one, two))
        settings = replace(ConnectionSettings.read({}), address=listed[0], listed=listed)
        with Connection(settings) as connection, pytest.raises(CliError, match=", ".join(listed)):
            status(connection, argparse.Namespace())


def test_a_connection_that_has_worked_needs_no_tls() -> None:
    """03/E-1858: only a connection that never began may have the wrong protocol."""
    assert "TLS" not in explain(unavailable("Stream removed (Socket closed)"), "127.0.0.1:1")
    assert "TLS" in explain(unavailable("failed to connect to all addresses; last error: Socket closed"), "127.0.0.1:1")


def test_a_move_shows_its_progress() -> None:
    """Server 4 gets a copy and replaces server 3."""
    copy = ReplicaCopy(shard="0", source=1, copied_bytes=60, total_bytes=100)
    groups = {server: group(1, planned=[1, 2, 4]) for server in (1, 2, 3)}
    result = _result(view({**groups, 4: []}, 4, copy={4: copy}))
    assert "from 3 to 4: 60% copied" in result.blocks[1].render()


def test_a_single_server() -> None:
    """The output has no table of other servers."""
    result = _result(view({1: group(1, voters=[1])}, members=0))
    assert "This server is not part of a cluster" in result.note
    assert len(result.blocks) == 1
