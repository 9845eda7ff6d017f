"""A trace continues after a restart and on another leader. Replays and followers export nothing."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.server.cluster.live.probe import ALONE
from tests.server.cluster.live.servers import cluster
from tests.server.traces.calls import WHOLE_TREE, deploy, send_event, start
from tests.server.traces.collector import http_collector
from tests.support.driver import ServerProcess


def test_a_killed_server_continues_the_trace(tmp_path: Path) -> None:
    """Its next start replays the log, since the store lags behind."""
    server = ServerProcess(tmp_path / "data", "--shards", "1", "--dashboard", "off")
    with http_collector() as collector:
        server.environment = collector.environment
        try:
            with grpc.insecure_channel(server.start(), options=ALONE) as channel:
                deploy(stub := LittleHorseStub(channel))
                run_id = start(stub, "waiting")
                send_event(stub, run_id)
            collector.wait_for("step go", run_id)
            server.kill()
            server.address = ""
            with grpc.insecure_channel(server.start(), options=ALONE) as channel:
                send_event(LittleHorseStub(channel), run_id)
            assert collector.tree(collector.wait_for("run waiting", run_id)) == WHOLE_TREE
        finally:
            server.kill()


@pytest.mark.slow
def test_only_the_leader_exports(tmp_path: Path) -> None:
    """The run starts at a follower. All servers stop in order, so that a doubled span would arrive."""
    with http_collector() as collector, cluster(tmp_path) as servers:
        for number, server in enumerate(servers.servers):
            server.environment = collector.environment | {"OTEL_SERVICE_NAME": str(number)}
        servers.start_first()
        servers.grow()
        first = servers.leader()
        others = [server for number, server in enumerate(servers.servers) if number != first]
        with grpc.insecure_channel(others[0].address, options=ALONE) as channel:
            deploy(stub := LittleHorseStub(channel))
            run_id = start(stub, "waiting")
            send_event(stub, run_id)
            exporter = collector.wait_for("step go", run_id).resource["service.name"]
        assert servers.servers[int(exporter)].terminate() == 0
        others = [server for number, server in enumerate(servers.servers) if number != int(exporter)]
        with grpc.insecure_channel(servers.servers[servers.leader()].address, options=ALONE) as channel:
            send_event(LittleHorseStub(channel), run_id)
        root = collector.wait_for("run waiting", run_id)
        for server in others:
            server.terminate()
        assert collector.tree(root) == WHOLE_TREE
        assert root.resource["service.name"] != exporter
