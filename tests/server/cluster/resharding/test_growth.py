"""A cluster gets more shards while its runs continue (decision 036)."""

from __future__ import annotations

import resource
from pathlib import Path

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.server.cluster.live.test_upgrade import Notes
from tests.support.driver import DEADLINE_SECONDS, eventually

SHARDS = 3
FILES_FOR_ONE_SHARD = 640


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_a_rolling_restart_adds_shards(tmp_path: Path) -> None:
    """No run is lost or executed twice, searches find each of them, and all shards get runs once every server was
    restarted."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        with Notes(servers) as notes:
            notes.work("before")
            servers.request_shards(SHARDS)
            for at, server in enumerate(servers.servers):
                assert server.terminate() == 0
                server.start()
                notes.work(f"restarted-{at}")
            eventually(lambda: min(servers.slots()) > 0, "all shards have runs", JOIN_SECONDS)
            notes.work("after")
            notes.check()


@pytest.mark.timeout(400)
@pytest.mark.slow
def test_a_cluster_splits_a_shard_on_demand(tmp_path: Path) -> None:
    """No server restarts, no run is lost or executed twice, and the new shard survives a kill of all servers."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        with Notes(servers) as notes:
            notes.work("before")
            assert "gets half of the runs" in servers.command(servers.servers[1], "split", 0)
            eventually(lambda: servers.shards().get("1", {}).get("slots") == 512, "shard 1 has runs", JOIN_SECONDS)
            assert [server.log().count("serving at") for server in servers.servers] == [1, 1, 1]
            notes.work("after")
            for server in servers.servers:
                server.kill()
            servers.start_all()
            notes.work("killed")
            notes.check()


def test_a_single_server_serves_while_it_splits_a_shard(tmp_path: Path) -> None:
    """No call fails."""
    with cluster(tmp_path, size=1) as servers:
        servers.start_first()
        server = servers.servers[0]
        servers.command(server, "split", 0)
        with grpc.insecure_channel(server.address, options=CHANNEL_OPTIONS) as channel:
            stub = LittleHorseStub(channel)

            def has_runs() -> bool:
                stub.Whoami(Empty(), timeout=DEADLINE_SECONDS)
                return servers.shards().get("1", {}).get("slots") == 512

            eventually(has_runs, "shard 1 has runs", JOIN_SECONDS)
        with pytest.raises(grpc.RpcError, match="There is no shard '7' with runs"):
            servers.call_admin(server, "SplitShard", shard="7")


def test_a_new_shard_gets_its_full_share(tmp_path: Path) -> None:
    """It takes runs from all three others. A later split is not evened out."""
    with cluster(tmp_path, size=1, shards=3) as servers:
        servers.start_first()
        server = servers.servers[0]
        assert server.terminate() == 0
        servers.request_shards(4)
        server.start()
        eventually(lambda: server.log().count("shard 3 has ") == 3, "three moves have ended")
        assert servers.slots() == [256] * 4
        servers.call_admin(server, "SplitShard", shard="0")
        eventually(lambda: "shard 4 has 128 slots" in server.log(), "the split has ended")
        servers.call_admin(server, "SplitShard", shard="1")  # it is refused while further moves are planned


def test_a_server_adds_no_store_without_open_files_for_it(tmp_path: Path) -> None:
    """It keeps serving with its present shards, and the status says why the split waits."""
    with cluster(tmp_path, size=1) as servers:
        servers.start_first()
        server = servers.servers[0]
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (FILES_FOR_ONE_SHARD, FILES_FOR_ONE_SHARD))
        servers.command(server, "split", 0)
        eventually(lambda: "limit of open files" in str(servers.call_admin(server)), "the status names the limit")
        assert servers.shards().keys() == {"0", "metadata"}
