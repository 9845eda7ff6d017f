"""Servers of two releases in one cluster: work continues, and no server gets data it cannot read (decision 023)."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse.model import LHStatus, RunWfRequest, SearchWfRunRequest, VariableValue, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import WorkflowThread
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import Cluster, cluster
from tests.server.cluster.live.worker import Named
from tests.support.driver import DEADLINE_SECONDS, LH, EventLoopThread, ServerProcess, eventually

OLD: dict[str, str] = {}
NEW = {"LH_TEST_MORE_RULES": "1"}
"""With this environment, the same program acts as a later release with a machine version that `OLD` does not know."""
QUIET = ("--dashboard", "off", "--health", "off")
RUNS = 12
EXIT_CONFIG = 78
NOT_UNDERSTOOD = "newer release has written data here that this release does not understand"


def machine_version(release: dict[str, str]) -> int:
    """Returns the machine version of a release."""
    command = [
        Path(LH).with_name("python"),
        "-c",
        "from littlehorse._server import engine; print(engine.machine_version())",
    ]
    return int(subprocess.run(command, env=os.environ | release, capture_output=True, text=True, check=True).stdout)


@pytest.fixture(scope="module", autouse=True)
def _releases() -> None:
    if machine_version(NEW) == machine_version(OLD):
        pytest.skip("needs a build with assertions (`make build`): others know only the rules that there are")


def run_until_exit(server: ServerProcess, release: dict[str, str]) -> tuple[int, str]:
    """Starts a server that must exit by itself; returns its exit code and last line of output."""
    environment = os.environ | release
    ended = subprocess.run(server.command(), env=environment, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    return ended.returncode, ended.stderr.splitlines()[-1]


def run_doctor(server: ServerProcess, release: dict[str, str]) -> str:
    """Returns the output of `lh doctor` of a release about the data of a stopped server."""
    command = [LH, "doctor", str(server.data_dir)]
    return subprocess.run(command, env=os.environ | release, capture_output=True, text=True).stdout


class Notes:
    """Runs with a task that records their names, started at all servers in turn."""

    def __init__(self, servers: Cluster) -> None:
        self._servers = servers
        self.started: list[str] = []
        self.recorded: list[str] = []
        self._loop = EventLoopThread()
        self._client = Named(servers.servers[0].address, self._loop, "notes")

    def __enter__(self) -> Notes:
        async def note(name: str) -> None:
            self.recorded.append(name)

        def notes(thread: WorkflowThread) -> None:
            thread.execute("note", thread.declare_str("name").required())

        self._client.work("note", note)
        self._client.deploy("notes", notes)
        return self

    def __exit__(self, *_: object) -> None:
        self._client.__exit__(None, None, None)
        self._loop.close()

    def stubs(self) -> Iterator[LittleHorseStub]:
        """Yields a stub for each server in turn."""
        for server in self._servers.servers:
            with grpc.insecure_channel(server.address, options=CHANNEL_OPTIONS) as channel:
                yield LittleHorseStub(channel)

    def work(self, name: str) -> None:
        """Starts some runs at each server, and waits until every server reports their completion."""
        new = []
        for at, stub in enumerate(self.stubs()):
            for number in range(RUNS):
                new.append(f"{name}-{at}-{number}")
                variables = {"name": VariableValue(str=new[-1])}
                request = RunWfRequest(wf_spec_name="notes", id=new[-1], variables=variables)
                stub.RunWf(request, timeout=DEADLINE_SECONDS)
        self.started += new
        for stub in self.stubs():
            for run in new:

                def has_ended(stub: LittleHorseStub = stub, run: str = run) -> bool:
                    return stub.GetWfRun(WfRunId(id=run), timeout=DEADLINE_SECONDS).status == LHStatus.COMPLETED

                eventually(has_ended, f"{run} has ended")

    def check(self) -> None:
        """Checks on every server that no run is lost and no task was executed twice."""
        assert sorted(self.recorded) == sorted(self.started)
        for stub in self.stubs():
            found = stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="notes", limit=1000), timeout=DEADLINE_SECONDS)
            assert sorted(run.id for run in found.results) == sorted(self.started)


def lead(servers: Cluster, at: int) -> None:
    """Makes the server at this index lead all shards."""
    number = servers.number(at)
    for shard in ("0", "metadata"):
        leader = servers.leader(shard)
        if leader != at:
            servers.call_admin(servers.servers[leader], "TransferShard", shard=shard, to=number)
            eventually(lambda shard=shard: servers.leader(shard) == at, f"server {number} leads shard {shard}")


def upgrade(servers: Cluster, at: int, release: dict[str, str] = NEW) -> None:
    """Starts a stopped server with another release; returns when every server knows its version."""
    servers.servers[at].environment = release
    servers.servers[at].start()
    servers.wait_for_voters()
    number, version = servers.number(at), machine_version(release)

    def is_known() -> bool:
        member_lists = [servers.call_admin(server)["servers"] for server in servers.servers]
        return all(
            entry["rules"] == version for entries in member_lists for entry in entries if int(entry["number"]) == number
        )

    eventually(is_known, f"server {number} is known to be newer")


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_servers_are_upgraded_one_after_the_other(tmp_path: Path) -> None:
    """Old and new servers lead in turn, and one goes back. Once all support the new version, it stays."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        first, second, third = servers.servers
        with Notes(servers) as notes:
            assert first.terminate() == 0
            upgrade(servers, 0)
            for leader in (0, 1):
                lead(servers, leader)
                notes.work(f"led-by-{leader}")
            assert second.terminate() == 0
            assert "No problems found." in run_doctor(second, OLD), "the newer one wrote what the old one understands"
            upgrade(servers, 1)
            lead(servers, 1)
            notes.work("one-is-old")
            for name, release in (("rolled-back", OLD), ("upgraded-again", NEW)):
                assert first.terminate() == 0
                upgrade(servers, 0, release)
                lead(servers, 0)
                notes.work(name)
            assert third.terminate() == 0
            assert "No problems found." in run_doctor(third, OLD)
            upgrade(servers, 2)
            notes.work("all-are-new")

            assert third.terminate() == 0
            assert "No problems found." in run_doctor(third, NEW)
            assert NOT_UNDERSTOOD in run_doctor(third, OLD)
            code, message = run_until_exit(third, OLD)
            assert (code, NOT_UNDERSTOOD in message) == (EXIT_CONFIG, True), message
            third.start()
            servers.wait_for_voters()
            notes.work("again")
            notes.check()


@pytest.mark.slow
def test_an_older_release_leaves_newer_data_alone(tmp_path: Path) -> None:
    """Newer data is detected in the log and in the store. An older server cannot join a newer one either."""
    server = ServerProcess(tmp_path / "first", *QUIET)
    server.environment = NEW
    try:
        server.start()
        older_server = ServerProcess(tmp_path / "second", *QUIET, "--join", server.address)
        code, message = run_until_exit(older_server, OLD)
        assert (code, "The new server has an older release" in message) == (1, True), message
        assert [path.name for path in older_server.data_dir.iterdir()] == ["LOCK"]
        server.kill()
        for _ in range(2):
            code, message = run_until_exit(server, OLD)
            assert (code, NOT_UNDERSTOOD in message) == (EXIT_CONFIG, True), message
            server.start()
            assert server.terminate() == 0
    finally:
        server.kill()
