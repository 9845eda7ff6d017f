"""The status of a cluster names what is wrong with a server, and works while any server answers."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse.model import LittleHorseStub, PutTaskDefRequest
from tests.faults.backups import lh
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.servers import Cluster, cluster, fetch_probe
from tests.server.cluster.live.sick.disks import control_disks, delay, hang_from_checkpoint
from tests.support.driver import DEADLINE_SECONDS, LH, eventually
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

PAUSE_SECONDS = 1.0


class Scene:
    """Three servers with probes, whose disks and links can fail. Server 3 is listed first."""

    def __init__(self, servers: Cluster, links: Links) -> None:
        self.servers, self.links = servers, links
        self.probes = [f"127.0.0.1:{free_port()}" for _ in servers.servers]
        self.channel = grpc.insecure_channel(servers.servers[0].address)
        self._calls: list[object] = []

    def write(self) -> None:
        """Sends a definition to server 1, which all shards must store, and does not wait for it."""
        request = PutTaskDefRequest(name=f"task-{len(self._calls)}")
        self._calls.append(LittleHorseStub(self.channel).PutTaskDef.future(request))

    def status(self, *words: str) -> str:
        """Returns the output of `lh cluster status`, which must succeed."""
        done = subprocess.run([LH, "cluster", "status", *words], capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def await_status(self, pattern: str) -> None:
        """Writes until the status matches."""

        def matches() -> bool:
            self.write()
            status = self.status()
            print(status)  # for the report of a failure
            return bool(re.search(pattern, status))

        eventually(matches, f"the status has {pattern!r}", 2 * DEADLINE_SECONDS, PAUSE_SECONDS)

    def await_recovery(self) -> None:
        """Waits until the status has no sentence but its summary and the version."""
        self.await_status(r"\n1 of 3 servers may fail\. Version: \S+( \([^)]*\))?\.\n$")

    def metric(self, at: int, name: str) -> float:
        """Returns the largest value of a metric at a server; 0 if it has none."""
        values = re.findall(rf"^{name}{{.*}} (\S+)$", fetch_probe(self.probes[at], "metrics")[1], re.MULTILINE)
        return max(map(float, values), default=0)


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Scene]:
    """A cluster that works."""
    with contextlib.closing(Links(seed=1)) as links, cluster(tmp_path, links=links) as servers:
        scene = Scene(servers, links)
        control_disks(servers, tmp_path)
        for server, probes in zip(servers.servers, scene.probes, strict=True):
            server.arguments += ("--health", probes)
        servers.start_first()
        servers.grow()
        monkeypatch.setenv("LHC_API_HOST", ",".join(server.address for server in reversed(servers.servers)))
        with scene.channel:
            yield scene


def test_the_status_names_the_cause(scene: Scene) -> None:
    """03/E-1515, 03/E-1516, 03/E-1517: one fault after the other, and at last the loss of the majority."""
    servers, links = scene.servers, scene.links
    delay(servers, 2, 0.8)
    scene.await_status("Server 3: the disk is slow")
    delay(servers, 2, 3600)
    scene.await_status(r"Server 3: the disk has been busy with one write(.|\n)*Server 3: writes to shard .* not been")
    assert "have not been committed" in fetch_probe(scene.probes[2], "readiness")[1]
    assert scene.metric(2, "lh_shard_stalled_seconds") > 0
    eventually(lambda: any(scene.metric(at, "lh_shard_missing_replicas") == 1 for at in (0, 1)), "a replica is missing")
    delay(servers, 2, 0)
    scene.await_recovery()
    assert not any(scene.metric(at, "lh_shard_missing_replicas") for at in range(3))

    links.cut((3, 2))
    scene.await_status("Server 2 runs, but has no connection to server 3")
    links.cut((3, 1), (1, 3), (2, 3))
    scene.await_status(r"Server 3 runs, but has no connection to servers 1 and 2(.|\n)*Server 3: it is not ready")
    output = json.loads(scene.status("--output", "json"))
    assert ([it["brokenLinks"] for it in output["servers"]], output["isPartial"]) == ([[3], [3], [1, 2]], False)
    links.heal()

    servers.servers[2].process.send_signal(signal.SIGSTOP)
    scene.await_status(r"Server 3 does not answer(.|\n)*partial: it lacks the problems of server 3 \(no answer\)")

    servers.servers[1].kill()
    for _ in range(40):  # they wait for a leader, and occupy all threads for definitions
        scene.write()
    scene.await_status(r"WORK HAS STOPPED(.|\n)*Server 1: it is not ready(.|\n)*problems of servers 2 and 3")


def test_a_disk_that_stops_the_interpreter_is_named(scene: Scene, tmp_path: Path) -> None:
    """03/E-1516: the checkpoint of a backup syncs with the GIL held, so the server cannot describe itself."""
    sick = scene.servers.servers[2]
    hang_from_checkpoint(scene.servers, 2)
    with ThreadPoolExecutor(1) as thread:
        backup = thread.submit(lh, "backups", "create", tmp_path / "backup", address=sick.address)
        try:
            scene.await_status(r"Server 3: the disk has been busy with one write(.|\n)*lacks the problems of server 3")
        finally:
            delay(scene.servers, 2, 0)
        assert backup.result().returncode == 0
