"""Servers that store only some of the shards: clients, workers and searches notice nothing."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import grpc
import pytest

from littlehorse._server.backup.restore.single import restore
from littlehorse.model import (
    AwaitWorkflowEventRequest,
    LHStatus,
    ListWfMetricsRequest,
    OutputTopicConfig,
    PutTenantRequest,
    PutWorkflowEventDefRequest,
    ReturnType,
    RunWfRequest,
    SearchWfRunRequest,
    TypeDefinition,
    VariableId,
    VariableType,
    WfRunId,
    WfSpecId,
    WorkflowEventDefId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import JOIN_SECONDS, STATUS_PAUSE, Cluster, cluster, is_running
from tests.server.cluster.live.test_changes import completed_runs, read
from tests.server.cluster.live.worker import STEPS
from tests.support.driver import DEADLINE_SECONDS, ROOT, ServerProcess, eventually
from tests.wire.queries.test_changes import receiver

SHARDS = 4
COPIES = 3
RUNS = 24


def _stored(server: ServerProcess) -> set[int]:
    """Returns the run shards whose data a server has."""
    folder = server.data_dir / "shards"
    return {number for number in range(SHARDS) if not (folder / f"{number}.remote").exists()}


def _wait_for_copies(servers: Cluster) -> None:
    """Waits until each shard has its number of copies, and no server more than that needs."""

    def are_placed() -> bool:
        shards = servers.shards()
        voters = [set(shards[str(shard)]["voters"]) for shard in range(SHARDS) if str(shard) in shards]
        running = [server for server in servers.servers if is_running(server)]
        copies = sum(len(_stored(server)) for server in running)
        return [len(each) for each in voters] == [COPIES] * SHARDS and copies == COPIES * SHARDS

    eventually(are_placed, "each shard has three copies", JOIN_SECONDS, STATUS_PAUSE)


def _start(stub: LittleHorseStub, runs: list[str]) -> None:
    for run in runs:

        def start(run: str = run) -> bool:
            try:
                stub.RunWf(RunWfRequest(wf_spec_name="doubles", id=run), timeout=DEADLINE_SECONDS)
            except grpc.RpcError as error:
                return error.code() is grpc.StatusCode.ALREADY_EXISTS
            return True

        eventually(start, f"{run} is started")


def _await_results(stub: LittleHorseStub, runs: list[str]) -> None:
    for run in runs:
        id = WfRunId(id=run)
        eventually(lambda id=id: stub.GetWfRun(id).status == LHStatus.COMPLETED, f"{run} completes")
        number = stub.GetVariable(VariableId(wf_run_id=id, thread_run_number=0, name="number"))
        assert number.value.int == 2**STEPS


def _found(stub: LittleHorseStub) -> list[str]:
    """Returns the ids of all runs, in pages of a few."""
    found, bookmark = [], b""
    while True:
        request = SearchWfRunRequest(wf_spec_name="doubles", limit=7, bookmark=bookmark or None)
        page = stub.SearchWfRun(request, timeout=DEADLINE_SECONDS)
        found += [id.id for id in page.results]
        if not page.HasField("bookmark"):
            return sorted(found)
        bookmark = page.bookmark


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_four_servers_share_the_shards(tmp_path: Path) -> None:
    """Each shard has three copies. Any server answers any call, a worker at one server gets all tasks, and each search
    finds every acknowledged run once: also while a replica moves, and after a server has failed."""
    with cluster(tmp_path, 4, SHARDS, copies=COPIES) as servers:
        servers.start_first()
        for server in servers.servers[1:]:
            servers.join(server)
        worker = subprocess.Popen(
            [sys.executable, "-m", "tests.server.cluster.live.worker", servers.servers[3].address],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=ROOT,
        )
        assert worker.stdin is not None
        assert worker.stdout is not None
        channels = [grpc.insecure_channel(server.address, options=CHANNEL_OPTIONS) for server in servers.servers]
        stubs = [LittleHorseStub(channel) for channel in channels]
        try:
            assert worker.stdout.readline() == "ready\n"
            stubs[0].PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
            early = [f"early-{number:02}" for number in range(RUNS)]
            _start(stubs[0], early)
            servers.wait_for_shares()
            _wait_for_copies(servers)
            assert all(0 < len(_stored(server)) < SHARDS for server in servers.servers)
            late = [f"late-{number:02}" for number in range(RUNS)]
            for at, stub in enumerate(stubs):
                _start(stub, late[at::4])
            for stub in stubs:
                _await_results(stub, early + late)
                assert _found(stub) == sorted(early + late)
            _check_counts(servers, stubs, len(early + late))
            _check_changes(servers, set(early + late))
            _check_repair(servers, stubs[2])
            _await_event(stubs)
            servers.call_admin(servers.servers[3], "Backup", directory=str(tmp_path / "backup"))
            _wait_for_copies(servers)

            lost = next(at for at in range(1, 3) if servers.number(at) != servers.number(servers.leader("metadata")))
            servers.servers[lost].kill()
            left = [stub for at, stub in enumerate(stubs) if at != lost]
            after = [f"after-{number:02}" for number in range(RUNS)]
            _start(left[0], after)
            _await_results(left[1], after)
            assert eventually(lambda: _found(left[2]), "a search succeeds") == sorted(early + late + after)
            _check_backup(tmp_path, early + late)

            # A new server gets its share; one that is removed gives up everything.
            servers.servers[lost].start()
            new = servers.add()
            eventually(lambda: _stored(servers.servers[new]), "the new server stores a shard", JOIN_SECONDS)
            _wait_for_copies(servers)
            servers.remove(0)
            _wait_for_copies(servers)
            with grpc.insecure_channel(servers.servers[new].address) as channel:
                assert _found(LittleHorseStub(channel)) == sorted(early + late + after)
        finally:
            worker.stdin.close()
            worker.stdout.close()
            worker.wait(DEADLINE_SECONDS)
            for channel in channels:
                channel.close()


def _check_backup(folder: Path, runs: list[str]) -> None:
    """A backup of a server that stores only some shards has the runs of all."""
    restore(folder / "backup", folder / "restored")
    alone = ServerProcess(folder / "restored", "--dashboard", "off", "--health", "off")
    try:
        with grpc.insecure_channel(alone.start()) as channel:
            assert _found(LittleHorseStub(channel)) == sorted(runs)
    finally:
        alone.kill()


def _check_counts(servers: Cluster, stubs: list[LittleHorseStub], runs: int) -> None:
    """Counts and metrics at each server cover every run once."""
    for server, stub in zip(servers.servers, stubs, strict=True):
        counts = servers.call_admin(server, "CountWfRuns", wf_spec="doubles")["counts"]
        assert sum(int(count["runs"]["COMPLETED"]) for count in counts) == runs
        windows = stub.ListWfMetrics(ListWfMetricsRequest(wf_spec=WfSpecId(name="doubles"))).windows
        assert sum(window.workflow.started.count for window in windows) == runs


def _check_changes(servers: Cluster, runs: set[str]) -> None:
    """The change feed at each server, and a webhook, have the end of every run."""
    for server in servers.servers:
        assert completed_runs(read(servers, server, "oldest")[0]) == runs
    with receiver() as (received, url):
        servers.call_admin(servers.servers[1], "PutWebhook", name="shop", url=url, position="oldest")

        def delivered() -> set[str]:
            return completed_runs([change for _, body in received.taken for change in json.loads(body)["changes"]])

        eventually(lambda: delivered() == runs, "the webhook has all runs")
        servers.call_admin(servers.servers[1], "DeleteWebhook", name="shop")


def _check_repair(servers: Cluster, stub: LittleHorseStub) -> None:
    """A repair finds the runs of all shards."""
    stub.PutWfSpec(specs.wf_spec("sleeps", lambda thread: thread.sleep(3600)))
    runs = [stub.RunWf(RunWfRequest(wf_spec_name="sleeps", id=f"sleeps-{number}")).id for number in range(RUNS)]
    server = servers.servers[0]
    repair = servers.call_admin(server, "CreateRepair", does="stop", wf_spec="sleeps", rate=100)["id"]
    eventually(lambda: servers.call_admin(server, "GetRepair", id=repair)["state"] == "tried", "the trial ends")
    servers.call_admin(server, "ChangeRepair", id=repair, state="works")
    eventually(lambda: all(stub.GetWfRun(run).status == LHStatus.HALTED for run in runs), "all runs are stopped")


def _await_event(stubs: list[LittleHorseStub]) -> None:
    """05/E-64: a call that waits at a server without the run's shard gets the event."""
    text = ReturnType(return_type=TypeDefinition(primitive_type=VariableType.STR))
    stubs[0].PutWorkflowEventDef(PutWorkflowEventDefRequest(name="paid", content_type=text))
    stubs[0].PutWfSpec(specs.wf_spec("pays", lambda thread: thread.throw_event("paid", "yes")))
    for at, stub in enumerate(stubs):
        request = AwaitWorkflowEventRequest(
            wf_run_id=WfRunId(id=f"pays-{at}"), event_def_ids=[WorkflowEventDefId(name="paid")]
        )
        waiting = stub.AwaitWorkflowEvent.future(request, timeout=DEADLINE_SECONDS)
        stubs[(at + 1) % 4].RunWf(RunWfRequest(wf_spec_name="pays", id=f"pays-{at}"))
        assert waiting.result().content.str == "yes"
