"""A server that has lost its disk never begins a second cluster, whichever servers run at that time (decision 030)."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse.model import PutTaskDefRequest, TaskDefId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.tracing import TracedServer
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, fetch_probe, is_running
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.support.ports import free_port

EXIT_CONFIG = 78


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers that are started by the same command, as `compose-three.yaml` does."""
    cluster = Cluster(tmp_path)
    for server in cluster.servers:
        server.arguments += ("--servers", cluster.addresses, "--shards", "1")
    yield cluster
    cluster.close()


def start_all(servers: list[TracedServer]) -> None:
    """Starts servers that wait for each other."""
    with ThreadPoolExecutor(max_workers=len(servers)) as executor:
        list(executor.map(ServerProcess.start, servers))


def put_task_def(server: ServerProcess, name: str) -> None:
    """Stores something that must not be lost."""
    with grpc.insecure_channel(server.address) as channel:
        LittleHorseStub(channel).PutTaskDef(PutTaskDefRequest(name=name), timeout=DEADLINE_SECONDS)


def has_task_def(server: ServerProcess, name: str) -> bool:
    """Returns whether the server knows it."""
    with grpc.insecure_channel(server.address) as channel:
        found = LittleHorseStub(channel).GetTaskDef(TaskDefId(name=name), timeout=DEADLINE_SECONDS)
    return bool(found.id.name == name)


@pytest.mark.slow
def test_the_first_server_joins_again_after_the_loss_of_its_disk(servers: Cluster) -> None:
    """It is started by the same command while no other server runs: it waits for them, and refuses clients."""
    first, *others = servers.servers
    start_all(servers.servers)
    servers.wait_for_voters()
    assert servers.number(0) == 1, "the first in the list has begun the cluster"
    put_task_def(first, "before")
    servers.close()
    shutil.rmtree(first.data_dir)
    health = f"127.0.0.1:{free_port()}"
    first.arguments = tuple(
        health if before == "--health" else flag
        for before, flag in zip(("", *first.arguments), first.arguments, strict=False)
    )
    with ThreadPoolExecutor(max_workers=1) as executor:
        starting = executor.submit(first.start)
        eventually(lambda: "waits for" in first.log(), "the first server waits")
        eventually(lambda: fetch_probe(health, "liveness")[0] == 200, "the server is alive")
        assert fetch_probe(health, "readiness")[0] == 500
        assert not (first.data_dir / "IDENTITY").exists()
        start_all(others)
        starting.result(JOIN_SECONDS)
    assert servers.number(0) == 4
    servers.wait_for_voters()
    assert set(servers.shards()["0"]["voters"]) == {2, 3, 4}, "the lost server has been replaced"
    assert has_task_def(first, "before")


@pytest.mark.slow
def test_a_server_that_begins_another_cluster_is_stopped(tmp_path: Path) -> None:
    """The first server was started without any list, and so it is again after the loss of its disk. The others find it
    at the address of a member, and it does not start again."""
    cluster = Cluster(tmp_path)
    try:
        cluster.start_first()
        cluster.grow()
        first = cluster.servers[0]
        first.kill()
        shutil.rmtree(first.data_dir)
        eventually(lambda: cluster.shards().keys() == {"0", "metadata"}, "the others elect leaders")
        first.start()
        eventually(lambda: not is_running(first), "the first server ends")
        assert first.process.returncode == EXIT_CONFIG
        assert "This address is that of server 1 of another cluster" in first.log()
        first.kill()
        with pytest.raises(AssertionError, match=f"ended with {EXIT_CONFIG}"):
            first.start()
    finally:
        cluster.close()


@pytest.mark.slow
def test_a_remembered_port_may_be_taken(tmp_path: Path) -> None:
    """Without --peer-listen, a server chooses a port for the others and keeps it. Another program may use it after a
    restart."""
    cluster = Cluster(tmp_path, size=2)
    try:
        cluster.start_first()
        cluster.join(cluster.servers[1])
        second = cluster.servers[1]
        number = cluster.number(1)
        second.kill()
        address = (second.data_dir / "PEERS").read_text().strip()
        host, _, port = address.rpartition(":")
        with socket.create_server((host, int(port))):
            second.start()
            assert (second.data_dir / "PEERS").read_text().strip() != address
            eventually(
                lambda: all(other["isHeard"] for shard in cluster.shards().values() for other in shard["others"]),
                f"server {number} responds to the leader",
            )
    finally:
        cluster.close()


@pytest.mark.slow
def test_a_removed_server_ends(tmp_path: Path) -> None:
    """It names the others, and a supervisor does not start it again."""
    cluster = Cluster(tmp_path)
    try:
        cluster.start_first()
        cluster.grow()
        removed, number = cluster.servers[2], cluster.number(2)
        cluster.command(cluster.servers[0], "remove", number)
        eventually(lambda: not is_running(removed), "the removed server ends")
        assert removed.process.returncode == EXIT_CONFIG
        assert "removed from the cluster" in removed.log()
        assert cluster.servers[0].address in removed.log().rpartition("removed from the cluster")[2]
        removed.kill()
        with pytest.raises(AssertionError, match=f"ended with {EXIT_CONFIG} before it was ready"):
            removed.start()
    finally:
        cluster.close()
