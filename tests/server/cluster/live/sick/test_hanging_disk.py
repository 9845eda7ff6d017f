"""A server that cannot commit releases its callers, leaves the service, and ends on request."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.server_choice import Health, probe_channel
from littlehorse.client import Client
from littlehorse.model import LittleHorseStub, PutTaskDefRequest, RunWfRequest, StopWfRunRequest, WfRunId
from littlehorse.workflow import Workflow
from tests.faults.backups import lh
from tests.server.cluster.live.growth.servers import status_at
from tests.server.cluster.live.servers import Cluster, cluster, fetch_probe
from tests.server.cluster.live.sick.disks import control_disks, delay, hang_from_checkpoint
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

START = RunWfRequest(wf_spec_name="nap")
Scene = tuple[Cluster, LittleHorseStub, str]


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """Three servers, of which the first leads everything; a client of that one, and the address of its probes."""
    with cluster(tmp_path) as servers:
        first, probes = servers.servers[0], f"127.0.0.1:{free_port()}"
        control_disks(servers, tmp_path)
        first.arguments += ("--health", probes)
        servers.start_first()
        servers.grow()
        for shard in ("0", "metadata"):
            if servers.leader(shard) != 0:
                servers.command(first, "transfer", shard, "--to", 1)
        with grpc.insecure_channel(first.address) as channel:
            stub = LittleHorseStub(channel)
            stub.PutWfSpec(Workflow("nap", lambda thread: thread.sleep(3600)).compile(), timeout=DEADLINE_SECONDS)
            stub.RunWf(START, timeout=DEADLINE_SECONDS)
            yield servers, stub, probes


def test_a_former_leader_releases_its_callers(scene: Scene) -> None:
    """03/E-1854, 03/E-1855: with an unknown outcome if it has proposed their commands, or else with none."""
    servers, stub, probes = scene
    delay(servers, 0, 3600)
    with pytest.raises(grpc.RpcError, match="its result is late; the command may still take effect") as raised:
        stub.RunWf(START, timeout=DEADLINE_SECONDS)
    assert raised.value.code() is grpc.StatusCode.UNAVAILABLE
    delay(servers, 0, 0)

    for other in servers.servers[1:]:
        other.kill()
    eventually(lambda: "knows no leader of shard 0" in fetch_probe(probes, "readiness")[1], "it knows no leader")
    eventually(lambda: not any(shard.leader for shard in status_at(servers.servers[0].address).shards), "of any shard")
    # The clock is a later start: other calls wait no longer than it does, also a read that is queued behind another.
    earlier: list[Any] = [
        stub.StopWfRun.future(StopWfRunRequest(wf_run_id=WfRunId(id="any")), timeout=DEADLINE_SECONDS),
        *(stub.PutTaskDef.future(PutTaskDefRequest(name=name), timeout=DEADLINE_SECONDS) for name in "ab"),
    ]
    with pytest.raises(grpc.FutureTimeoutError):
        earlier[0].result(2.5)
    with pytest.raises(grpc.RpcError, match="nothing was done"):
        stub.RunWf(START, timeout=DEADLINE_SECONDS)
    assert [call.done() and "nothing was done" in call.details() for call in earlier] == [True] * 3


def test_a_server_whose_disk_hangs_leaves(scene: Scene) -> None:
    """03/E-1856, 03/E-1857: no write to the metadata reveals the disk to that shard."""
    servers, stub, probes = scene
    first = servers.servers[0]
    delay(servers, 0, 3600)
    with contextlib.suppress(grpc.RpcError):
        stub.RunWf(START, timeout=1)
    eventually(lambda: "not ready: its disk hangs" in fetch_probe(probes, "readiness")[1], "it is not ready")
    assert fetch_probe(probes, "liveness")[0] == 200
    eventually(lambda: servers.leader("metadata") != 0, "another server leads the metadata")
    assert first.terminate() == 1
    assert "The stop was cut short, because its disk hangs" in first.log()


def test_a_deployment_ends_although_the_disk_hangs(scene: Scene) -> None:
    """03/E-1335, E-1902, E-1903: the log names the metadata as `lh cluster status` does."""
    servers, stub, _ = scene
    delay(servers, 0, 3600)
    with pytest.raises(grpc.RpcError, match="may still take effect"):
        stub.PutWfSpec(Workflow("other", lambda thread: thread.sleep(1)).compile(), timeout=DEADLINE_SECONDS)
    eventually(lambda: "the disk hangs" in servers.servers[0].log(), "it hands over")
    assert "shard metadata: the disk hangs" in servers.servers[0].log()


def test_a_client_leaves_a_server_whose_interpreter_hangs(
    scene: Scene, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1962: rocksdict syncs a checkpoint with the GIL held. The threads without Python go on."""
    servers, _, _ = scene
    sick = servers.servers[0]
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    monkeypatch.setenv("LHC_API_HOST", servers.addresses)
    with Client() as client, grpc.insecure_channel(sick.address) as channel, ThreadPoolExecutor(1) as thread:
        assert len(list(client.runs("nap"))) == 1
        hang_from_checkpoint(servers, 0)
        backup = thread.submit(lh, "backups", "create", tmp_path / "backup", address=sick.address)
        try:
            eventually(lambda: not Path(f"{sick.data_dir}.delay.next").exists(), "the checkpoint begins")
            assert probe_channel(channel, 1) is Health.SILENT
            assert len(list(client.runs("nap"))) == 1
        finally:
            delay(servers, 0, 0)
        assert backup.result().returncode == 0
        eventually(lambda: probe_channel(channel, 1) is Health.SERVING, "it serves again")
