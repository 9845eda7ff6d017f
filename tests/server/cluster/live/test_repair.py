"""A server that was down for too long gets a data copy; a last survivor can be made a single server by command."""

from __future__ import annotations

import secrets
import subprocess
from pathlib import Path

import grpc
import pytest

from littlehorse.client import Conflict
from littlehorse.model import LHStatus, RunWfRequest, SearchWfRunRequest, VariableValue, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.durable import repaired_programs as programs
from tests.durable.waiting_server import site_at
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import Cluster, cluster, is_running
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually

# Together more than `LOG_CACHE_BYTES`. The texts are random, so compression does not make them smaller.
LONG_TEXTS = 120
LONG_TEXT_BYTES = 100_000
# A server waits for some seconds before it concludes that it lacks entries.
COPY_SECONDS = 60.0


def write(address: str, name: str, number: int, text: str = "") -> set[str]:
    """Starts so many runs, each with the text, and returns their ids."""
    runs = {f"{name}-{at}" for at in range(number)}
    with grpc.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
        stub = LittleHorseStub(channel)
        for run in runs:
            request = RunWfRequest(wf_spec_name="keeps", id=run, variables={"text": VariableValue(str=text)})
            eventually(lambda request=request: starts(stub, request), f"{run} is started", COPY_SECONDS)
    return runs


def starts(stub: LittleHorseStub, request: RunWfRequest) -> bool:
    """Tries to start a run; returns whether it exists afterwards."""
    try:
        stub.RunWf(request, timeout=DEADLINE_SECONDS)
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.ALREADY_EXISTS
    return True


def wait_until_found(address: str, runs: set[str]) -> None:
    """Checks that a server finds exactly these runs in its own store. Right after a failure it may need retries."""
    request = SearchWfRunRequest(wf_spec_name="keeps", limit=1000)
    with grpc.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
        stub = LittleHorseStub(channel)

        def search() -> set[str] | None:
            try:
                return {run.id for run in stub.SearchWfRun(request, timeout=DEADLINE_SECONDS).results}
            except grpc.RpcError:
                return None

        assert eventually(search, "runs are found", COPY_SECONDS) == runs


def start_cluster(servers: Cluster) -> None:
    """Starts all servers with a workflow that stores a text."""
    servers.start_first()
    servers.grow()
    with grpc.insecure_channel(servers.servers[0].address, options=CHANNEL_OPTIONS) as channel:
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec("keeps", lambda thread: thread.declare_str("text")))


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_a_data_copy_restores_a_majority(tmp_path: Path) -> None:
    """I1: the third server is down, so work stops until the second has a copy, during which it is killed."""
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        leader = servers.leader()
        stale, down = (servers.servers[(leader + step) % 3] for step in (1, 2))
        runs = write(servers.servers[leader].address, "before", 5)
        stale.kill()
        runs |= write(servers.servers[leader].address, "meanwhile", LONG_TEXTS, secrets.token_hex(LONG_TEXT_BYTES // 2))
        down.kill()
        stale.start()
        eventually(lambda: "shard 0: this server is getting" in stale.log(), "it gets a copy", COPY_SECONDS)
        stale.kill()
        stale.start()
        runs |= write(stale.address, "after", 5)
        assert is_running(stale), "nobody has started it again"
        assert "shard 0: this server has a replica now" in stale.log()
        wait_until_found(stale.address, runs)
        servers.servers[leader].kill()
        down.start()
        runs |= write(stale.address, "last", 5)
        wait_until_found(stale.address, runs)


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_copies_of_planned_shards_restore_a_majority(tmp_path: Path) -> None:
    """I1, with `--copies`: the third voter is down, and the second lacks compacted entries of a run shard and of the
    metadata group. No group can change its members, so the server must get its copies as the member that it is."""
    with cluster(tmp_path, 4, copies=3) as servers:
        start_cluster(servers)

        def planned_voters() -> list[int] | None:
            shard = servers.shards().get("0", {})
            return (
                shard["voters"] if len(shard.get("planned", ())) == 3 and shard["planned"] == shard["voters"] else None
            )

        voters = eventually(planned_voters, "three servers store the shard", COPY_SECONDS)
        first, stale, down = (server for at, server in enumerate(servers.servers) if servers.number(at) in voters)
        runs = write(first.address, "before", 5)
        stale.kill()
        with grpc.insecure_channel(first.address, options=CHANNEL_OPTIONS) as channel:
            # The metadata group sends each definition to the run shard, so both logs grow.
            for number in range(LONG_TEXTS):
                text = secrets.token_hex(LONG_TEXT_BYTES // 2)
                wf_spec = specs.wf_spec(f"long-{number}", lambda thread, text=text: thread.declare_str("text", text))
                LittleHorseStub(channel).PutWfSpec(wf_spec, timeout=DEADLINE_SECONDS)
        down.kill()
        stale.start()
        eventually(lambda: "; restarting" in stale.log(), "it gets the metadata", COPY_SECONDS)
        runs |= write(stale.address, "after", 5)
        assert "shard 0: this server has a replica now" in stale.log()
        first.kill()
        down.start()
        wait_until_found(stale.address, runs | write(stale.address, "last", 5))


def recover(data_dir: Path, *flags: str, typed: str = "") -> subprocess.CompletedProcess[str]:
    """Runs `lh cluster recover`."""
    command = [LH, "cluster", "recover", data_dir, *flags]
    return subprocess.run(command, input=typed, capture_output=True, text=True, timeout=2 * DEADLINE_SECONDS)


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_the_last_server_continues_alone_after_recover(tmp_path: Path) -> None:
    """It keeps all its data, also unconfirmed writes. The old servers cannot rejoin it, but new ones can."""
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        survivor = servers.servers[servers.leader()]
        runs = write(survivor.address, "before", 5)
        assert "in use" in recover(survivor.data_dir, "--unsafe", "--yes").stderr
        for server in servers.servers:
            if server is not survivor:
                server.kill()
        with grpc.insecure_channel(survivor.address) as channel, pytest.raises(grpc.RpcError):
            LittleHorseStub(channel).RunWf(RunWfRequest(wf_spec_name="keeps", id="unconfirmed"), timeout=1)
        survivor.kill()
        runs.add("unconfirmed")
        assert "repeat the command with --unsafe" in recover(survivor.data_dir, "--yes").stderr
        # A server with `--copies` marks the shards that it does not store.
        for name, reason in (("shards/0.remote", "has no data of shard 0"), ("EXPELLED", "would not start")):
            (survivor.data_dir / name).touch()
            identity = (survivor.data_dir / "IDENTITY").read_bytes()
            assert reason in recover(survivor.data_dir, "--unsafe", "--yes").stderr
            assert (survivor.data_dir / "IDENTITY").read_bytes() == identity
            (survivor.data_dir / name).unlink()
        refused = recover(survivor.data_dir, "--unsafe", typed="yes\n")
        assert "shard 0: term" in refused.stderr
        assert "Nothing was changed." in refused.stderr
        done = recover(survivor.data_dir, "--unsafe", typed="recover\n")
        assert done.returncode == 0, done.stderr
        assert "Start it without --join" in done.stdout
        assert "belongs to a server without a cluster" in recover(survivor.data_dir, "--unsafe", "--yes").stderr

        survivor.arguments = tuple(word for word in survivor.arguments if ":" not in word and word != "--join")
        survivor.start()
        runs |= write(survivor.address, "after", 5)
        former = next(server for server in servers.servers if server is not survivor)
        former.start()
        eventually(lambda: "knows no leader of shard 0" in former.log(), "a former server stays alone")
        status = servers.call_admin(survivor)
        assert (status["server"], status["servers"]) == (1, [])
        new = ServerProcess(tmp_path / "new", "--dashboard", "off", "--health", "off", "--join", survivor.address)
        try:
            new.start()
            wait_until_found(survivor.address, runs)
            wait_until_found(new.address, runs)
        finally:
            new.kill()
        with grpc.insecure_channel(survivor.address) as channel:
            run = LittleHorseStub(channel).GetWfRun(WfRunId(id="before-0"))
            assert run.status == LHStatus.COMPLETED


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_a_new_leader_rescues_and_refuses_as_the_old_one_would(tmp_path: Path) -> None:
    """03/E-1200, 03/E-1201, 03/E-1202"""
    flows = [programs.parent_of_three, programs.compensated, programs.plain]
    with cluster(tmp_path) as servers:
        start_cluster(servers)
        leader, survivor = (servers.servers[(servers.leader() + step) % 3] for step in (0, 1))
        programs.DOWN.update("xyz")
        with site_at(survivor, flows) as site:
            parent, compensated, old = runs = [site.client.start(flow) for flow in flows]
            search = SearchWfRunRequest(wf_spec_name="child", status="ERROR")
            eventually(lambda: len(site.config.stub().SearchWfRun(search).results) == 3, "the children have failed")
            assert [run.wait(DEADLINE_SECONDS) for run in runs] == ["ERROR"] * 3
            programs.DOWN.clear()
            old.rerun("do").result(timeout=DEADLINE_SECONDS)
            leader.kill()
            write(survivor.address, "after", 5)
            programs.DONE.clear()
            for run, reason in ((compensated, "cannot undo"), (old, "has taken over")):
                with pytest.raises(Conflict, match=reason):
                    run.rescue()
            parent.rescue()
            parent.result(timeout=COPY_SECONDS)
            assert sorted(programs.DONE) == ["x", "y", "z"]
