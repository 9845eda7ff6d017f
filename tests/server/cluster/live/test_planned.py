"""Planned operations cause no failed calls: servers are drained and removed while clients use the other servers."""

from __future__ import annotations

import time
from pathlib import Path

import grpc
import pytest

from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak import specs
from tests.server.cluster.live.probe import Probe
from tests.server.cluster.live.servers import Cluster, cluster, wait_expelled
from tests.support.driver import eventually

METADATA = "metadata"
PROBED = "nothing"


def start_cluster(servers: Cluster) -> None:
    """Starts a cluster with a workflow without tasks."""
    servers.start_first()
    servers.grow()
    with grpc.insecure_channel(servers.servers[0].address) as channel:
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec(PROBED, lambda thread: None))


def lead_all(servers: Cluster, at: int) -> None:
    """Makes the server at this index lead every shard."""
    for shard in ("0", METADATA):
        if servers.leader(shard) != at:
            servers.command(servers.servers[at], "transfer", shard, "--to", servers.number(at))


@pytest.mark.timeout(240)
@pytest.mark.slow
def test_no_call_fails_while_servers_are_drained(tmp_path: Path) -> None:
    """Each server in turn leads all shards, then transfers them. Runs are started and read at all servers."""
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        with Probe(servers.addresses, PROBED, reads=True) as probe:
            for at, server in enumerate(servers.servers):
                lead_all(servers, at)
                number = servers.number(at)
                assert f"Server {number} leads no shard" in servers.command(server, "drain", number)
                assert servers.leader() != at
                servers.command(server, "drain", number, "--end")
                probe.next_after(time.monotonic())
        assert probe.failures == []


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_no_call_fails_at_the_others_while_servers_restart(tmp_path: Path) -> None:
    """In a rolling restart, a server transfers its leadership before it stops."""
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        for at, server in enumerate(servers.servers):
            lead_all(servers, at)
            others = ",".join(other.address for other in servers.servers if other is not server)
            with Probe(others, PROBED, reads=True) as probe:
                probe.next_after(time.monotonic())
                assert server.terminate() == 0
                probe.next_after(time.monotonic())
                server.start()
                servers.wait_for_voters()
            assert probe.failures == []


@pytest.mark.timeout(240)
def test_the_server_that_leads_everything_is_removed(tmp_path: Path) -> None:
    """Another server executes the removal and reports its end. No start of a run fails meanwhile."""
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        lead_all(servers, 0)
        number, others = servers.number(0), servers.servers[1:]
        with Probe(",".join(server.address for server in others), PROBED, reads=True) as probe:
            assert f"Server {number} has left the cluster" in servers.command(others[0], "remove", number)
            probe.next_after(time.monotonic())
        assert probe.failures == []

        def state() -> bool:
            entries = {int(entry["number"]): entry["state"] for entry in servers.call_admin(others[0])["servers"]}
            return entries[number] == "SERVER_REMOVED"

        eventually(state, "the others do not talk to it any more")
        wait_expelled(servers.servers[0])


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_the_first_of_two_servers_is_removed(tmp_path: Path) -> None:
    """It is the only voter, so the second server first becomes one, and then leads all shards."""
    with cluster(tmp_path, size=2) as servers:
        servers.start_first()
        servers.join(servers.servers[1])
        servers.remove(0)
        left = servers.servers[1]
        assert [shard["voters"] for shard in servers.call_admin(left)["shards"]] == [[servers.number(1)]] * 2
        with grpc.insecure_channel(left.address) as channel:
            LittleHorseStub(channel).PutWfSpec(specs.wf_spec(PROBED, lambda thread: None))
