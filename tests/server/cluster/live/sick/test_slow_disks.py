"""A leader with a bad disk hands over, unless the other disks are as bad."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.server_choice import Health, probe_channel
from littlehorse.client import Client, TimedOut, Unreachable
from littlehorse.config import LHConfig
from littlehorse.model import LittleHorseStub, RunWfRequest, SearchWfRunRequest
from littlehorse.workflow import Workflow
from tests.server.cluster.live.servers import Cluster, cluster
from tests.server.cluster.live.sick.disks import control_disks, delay
from tests.support.driver import DEADLINE_SECONDS, eventually

pytestmark = pytest.mark.slow

HANDOVER = "the disk hangs or is very slow"


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three servers with a workflow, whose disks `delay` controls. The parameter is the number of shards."""
    with cluster(tmp_path, shards=getattr(request, "param", 1)) as servers:
        control_disks(servers, tmp_path)
        servers.start_first()
        servers.grow()
        monkeypatch.setattr("littlehorse.config.order_of_process", list)
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        with LHConfig() as config:
            create_workflow_spec(Workflow("nap", lambda thread: thread.sleep(3600)), config)
        yield servers


def start(client: Client) -> bool:
    """Starts a run; returns whether that is known to have succeeded."""
    with contextlib.suppress(TimedOut, Unreachable):
        return bool(client.start("nap"))
    return False


def test_only_a_leader_with_a_worse_disk_hands_over(servers: Cluster) -> None:
    """03/E-1335: first all disks are slow, then that of one leader, then that of the next one hangs."""
    with Client() as client:
        for at in range(3):
            delay(servers, at, 0.8)
        for _ in range(15):
            start(client)
        assert not any(HANDOVER in server.log() for server in servers.servers)

        slow = servers.leader()
        for at in range(3):
            delay(servers, at, 1.5 if at == slow else 0)
        eventually(lambda: start(client) and servers.leader() != slow, "the slow leader hands over")
        eventually(lambda: HANDOVER in servers.servers[slow].log(), "it logs the reason")
        delay(servers, slow, 0)

        hanging = servers.leader()
        delay(servers, hanging, 3600)
        eventually(lambda: start(client), "another server takes over", 2 * DEADLINE_SECONDS)
        assert servers.leader() != hanging
    with grpc.insecure_channel(servers.servers[hanging].address) as channel:  # 03/E-1330
        eventually(lambda: probe_channel(channel, DEADLINE_SECONDS) is Health.NOT_SERVING, "clients avoid it")


@pytest.mark.parametrize("servers", [3], indirect=True)
def test_leaders_stay_if_all_disks_are_slow(servers: Cluster) -> None:
    """03/E-1930, 03/E-1955: each sync outlasts the longest election timeout, and the shards share the log."""
    for at in range(3):
        if servers.leader(str(at)) != at:
            servers.command(servers.servers[0], "transfer", at, "--to", servers.number(at))
    terms = {name: shard["term"] for name, shard in servers.shards().items()}
    with grpc.insecure_channel(servers.servers[0].address) as channel:
        stub, request, starts = LittleHorseStub(channel), RunWfRequest(wf_spec_name="nap"), []
        # One longer sync brings the first disk out of phase with the others, and a steady load keeps it so.
        for syncs, count in ((5.2, 3, 3), 60), ((3, 3, 3), 160):
            for at, seconds in enumerate(syncs):
                delay(servers, at, seconds)
            for _ in range(count):
                starts.append(stub.RunWf.future(request, timeout=DEADLINE_SECONDS))
                time.sleep(0.1)
        for at in range(3):
            delay(servers, at, 0)
        failures = [error for call in starts if (error := call.exception())]
    assert not any(HANDOVER in server.log() for server in servers.servers)
    assert {name: shard["term"] for name, shard in servers.shards().items()} == terms
    assert not failures


@pytest.mark.parametrize("syncs", [(0, 5), (5, 5)])
def test_slow_disks_elect_a_leader(servers: Cluster, syncs: tuple[int, int]) -> None:
    """03/E-1930, 03/E-1931: the leader dies, and one or both of the others are slow."""
    leader = servers.leader()
    for offset, seconds in enumerate(syncs, 1):
        delay(servers, (leader + offset) % 3, seconds)
    servers.servers[leader].kill()
    with Client() as client:
        eventually(lambda: start(client), "a new leader commits", 120)


def test_a_follower_whose_disk_hangs_delays_no_write(servers: Cluster) -> None:
    """Its syncs never return, so no start can have waited for one."""
    leader = servers.leader()
    delay(servers, (leader + 1) % 3, 3600)
    with grpc.insecure_channel(servers.servers[leader].address) as channel:
        stub = LittleHorseStub(channel)
        for _ in range(40):
            stub.RunWf(RunWfRequest(wf_spec_name="nap"), timeout=DEADLINE_SECONDS)
    shard = servers.shards()["0"]
    assert min(other["matched"] for other in shard["others"]) < shard["last"] - 20


def test_a_client_leaves_a_follower_whose_disk_is_slow(servers: Cluster) -> None:
    """03/E-1330: no sync hangs, but a search there may wait for several of them."""
    leader = servers.leader()
    delay(servers, slow := (leader + 1) % 3, 1)
    with contextlib.ExitStack() as stack:
        channels = [stack.enter_context(grpc.insecure_channel(server.address)) for server in servers.servers]

        def health() -> list[bool]:
            LittleHorseStub(channels[leader]).RunWf(RunWfRequest(wf_spec_name="nap"), timeout=DEADLINE_SECONDS)
            return [probe_channel(channel, DEADLINE_SECONDS) is Health.SERVING for channel in channels]

        eventually(lambda: health() == [at != slow for at in range(3)], "only that server fails the probe")
        delay(servers, slow, 0)
        eventually(lambda: all(health()), "it serves again")


def test_a_search_turns_to_the_new_leader(tmp_path: Path) -> None:
    """03/E-1846: the server of the search lacks the shard, and the former leader never opens a view."""
    with cluster(tmp_path, 4, copies=3) as servers:
        control_disks(servers, tmp_path)
        servers.start_first()
        servers.grow()
        voters = {int(number) for number in servers.shards()["0"]["voters"]}
        [outsider] = [server for at, server in enumerate(servers.servers) if servers.number(at) not in voters]
        with grpc.insecure_channel(outsider.address) as channel:
            stub, request = LittleHorseStub(channel), RunWfRequest(wf_spec_name="nap")
            stub.PutWfSpec(Workflow("nap", lambda thread: thread.sleep(3600)).compile(), timeout=DEADLINE_SECONDS)
            run = stub.RunWf(request, timeout=DEADLINE_SECONDS)
            delay(servers, servers.leader(), 3600)
            with pytest.raises(grpc.RpcError):
                stub.RunWf(request, timeout=0.5)
            found = stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="nap"), timeout=DEADLINE_SECONDS)
            assert run.id in found.results
