"""Three real servers with faults: every acknowledged write takes effect once, and work continues.

`make cluster-soak` runs more of it.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import grpc
import pytest

from littlehorse._server.backup.restore.single import restore
from littlehorse.model import LHStatus, RunWfRequest, VariableId, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests import programs
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.faults.soak.run import Plan
from tests.faults.tracing import missing
from tests.server.cluster.live.servers import cluster
from tests.server.cluster.live.trial import Trial
from tests.server.cluster.live.worker import STEPS
from tests.support.driver import DEADLINE_SECONDS, ROOT, ServerProcess, eventually

CHECKER = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/lh_sim"
PLAN = Plan(seed=11, kills=4, operations=0, load_processes=1, runs=15, workers=10, shards=1)
# One fault of each kind; those that are named after system calls of the disk need strace.
FAULTS = [
    "kill-leader",
    "restart",
    "deafen",
    "pause-leader",
    "lose-first",
    "new-addresses",
    *([] if missing() else ["fail-sync"]),
]
LONGEST_SECONDS = 2.0
PUBLISHED = ROOT / ".venv-wire/bin/python"


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_cluster_survives_all_kinds_of_faults(tmp_path: Path) -> None:
    """I1, I2, I20: the cluster grows under load; then servers are killed, restarted, isolated, paused and replaced."""
    programs.build("lh_sim")
    outcome = Trial(tmp_path, PLAN, FAULTS, LONGEST_SECONDS).run()
    print(outcome.summary())
    verdict = subprocess.run(
        [CHECKER, "check", outcome.history, "--ended", str(PLAN.kills)], capture_output=True, text=True
    )
    assert verdict.returncode == 0, verdict.stdout


@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("python", [sys.executable, PUBLISHED], ids=["own", "published"])
def test_a_worker_continues_when_a_server_fails(python: str | Path, tmp_path: Path) -> None:
    """04/TW-29: a worker with the address of one server gets the tasks of all, also after the leader has failed."""
    if not Path(python).exists():
        pytest.skip("needs .venv-wire, which `make test` makes")
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.leader()
        bootstrap = servers.servers[(leader + 1) % 3]
        command = [python, "-m", "tests.server.cluster.live.worker", bootstrap.address]
        # The worker gets neither the settings nor the source of this process.
        ours = [
            name for name in os.environ if name.startswith("LHC_") or (name == "PYTHONPATH" and python == PUBLISHED)
        ]
        environment = {name: value for name, value in os.environ.items() if name not in ours}
        worker = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=ROOT, env=environment
        )
        assert worker.stdin is not None
        assert worker.stdout is not None
        try:
            assert worker.stdout.readline() == "ready\n"
            with grpc.insecure_channel(bootstrap.address, options=CHANNEL_OPTIONS) as channel:
                stub = LittleHorseStub(channel)
                _work_through(stub, "before")
                servers.servers[leader].kill()
                _work_through(stub, "after")
                servers.servers[leader].start()
                servers.wait_for_voters()
                _work_through(stub, "again")
        finally:
            worker.stdin.close()
            worker.stdout.close()
            worker.wait(DEADLINE_SECONDS)


@pytest.mark.timeout(180)
def test_a_backup_of_any_server_starts_as_a_single_server(tmp_path: Path) -> None:
    """It has all writes that any server acknowledged before, and no cluster membership: it leads without peers."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.leader()
        follower = servers.servers[(leader + 1) % 3]
        with grpc.insecure_channel(servers.servers[leader].address) as channel:
            stub = LittleHorseStub(channel)
            stub.PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
            for number in range(20):
                stub.RunWf(RunWfRequest(wf_spec_name="nothing", id=f"run-{number}"))
        servers.call_admin(follower, "Backup", directory=str(tmp_path / "backup"))
    restore(tmp_path / "backup", tmp_path / "restored")
    alone = ServerProcess(tmp_path / "restored", "--dashboard", "off", "--health", "off")
    try:
        with grpc.insecure_channel(alone.start()) as channel:
            stub = LittleHorseStub(channel)
            for number in range(20):
                assert stub.GetWfRun(WfRunId(id=f"run-{number}")).status == LHStatus.COMPLETED
            stub.RunWf(RunWfRequest(wf_spec_name="nothing", id="another"))
        status = servers.call_admin(alone)
        assert (status["server"], status["servers"]) == (1, [])
        assert [shard["voters"] for shard in status["shards"]] == [[1], [1]]
    finally:
        alone.kill()


def _work_through(stub: LittleHorseStub, name: str) -> None:
    """Starts some runs and checks that each completes with the right output."""
    runs = [f"{name}-{number}" for number in range(20)]
    for run in runs:

        def start(run: str = run) -> bool:
            try:
                stub.RunWf(RunWfRequest(wf_spec_name="doubles", id=run), timeout=DEADLINE_SECONDS)
            except grpc.RpcError as error:
                return error.code() is grpc.StatusCode.ALREADY_EXISTS
            return True

        eventually(start, f"{run} is started")
    for run in runs:

        def is_done(run: str = run) -> bool:
            try:
                return stub.GetWfRun(WfRunId(id=run), timeout=DEADLINE_SECONDS).status == LHStatus.COMPLETED
            except grpc.RpcError:
                return False

        eventually(is_done, f"{run} has ended")
        number = stub.GetVariable(VariableId(wf_run_id=WfRunId(id=run), thread_run_number=0, name="number"))
        assert number.value.int == 2**STEPS
