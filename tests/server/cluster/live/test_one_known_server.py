"""A worker with the address of one server gets the tasks of all shards, whichever servers lead them (04/TW-20)."""

from __future__ import annotations

import contextlib
import queue
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.worker_fit_pb2 import WorkerFit
from littlehorse._server.engine import keys
from littlehorse._server.rpc.identity import DEFAULT_TENANT
from littlehorse.model import (
    LHStatus,
    ListTaskRunsRequest,
    PollTaskRequest,
    PutTaskDefRequest,
    ReportTaskRun,
    RunWfRequest,
    TaskDefId,
    TaskStatus,
    WfRunId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import WorkflowThread
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.servers import ALONE, Cluster, cluster
from tests.support.driver import DEADLINE_SECONDS, eventually

SHARDS = 3
RUNS = 30
TASK_DEF = "step"
STEPS = 3


def steps(thread: WorkflowThread) -> None:
    """An attempt that is lost with its server is repeated after its time-out (04/TW-23)."""
    for _ in range(STEPS):
        thread.execute(TASK_DEF, timeout_seconds=5, retries=5)


class Worker:
    """Polls and reports at one server only."""

    def __init__(self, stub: LittleHorseStub, added_fields: bytes = b"", execute: Callable[[], object] = bool) -> None:
        self._stub, self._added_fields = stub, added_fields
        self._execute = execute
        self._polls: queue.Queue[PollTaskRequest | None] = queue.Queue()
        self._thread = threading.Thread(target=self._work, name="worker")
        self.delivered: list[tuple[str, str, int]] = []
        """WfRun, TaskRun and number of each attempt."""

    def __enter__(self) -> Worker:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._polls.put(None)
        self._thread.join(DEADLINE_SECONDS)
        assert not self._thread.is_alive(), "a stream that its worker has closed ends (04/TW-34f)"

    def _work(self) -> None:
        def polls() -> Iterator[PollTaskRequest]:
            yield from iter(self._polls.get, None)

        poll = PollTaskRequest(task_def_id=TaskDefId(name=TASK_DEF), client_id="worker")
        poll.MergeFromString(self._added_fields)
        self._polls.put(poll)
        for response in self._stub.PollTask(polls()):
            task = response.result
            self.delivered.append((task.task_run_id.wf_run_id.id, task.task_run_id.task_guid, task.attempt_number))
            self._execute()
            report = ReportTaskRun(
                task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=TaskStatus.TASK_SUCCESS
            )
            report.time.GetCurrentTime()
            eventually(lambda report=report: self._reports(report), "the report is taken")
            self._polls.put(poll)

    def _reports(self, report: ReportTaskRun) -> bool:
        try:
            self._stub.ReportTask(report, timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED):
                raise
            return False
        return True


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_a_worker_with_one_address_gets_all_tasks(tmp_path: Path) -> None:
    """Each server leads a shard. Then one of the other servers is killed with the shard that it leads."""
    with cluster(tmp_path, shards=SHARDS) as servers:
        servers.start_first()
        servers.grow()
        _spread(servers)
        with grpc.insecure_channel(servers.servers[0].address, options=[*CHANNEL_OPTIONS, *ALONE]) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTaskDef(PutTaskDefRequest(name=TASK_DEF))
            stub.PutWfSpec(specs.wf_spec("steps", steps))
            with Worker(stub) as worker:
                _work_through(stub, "before")
                for run in range(RUNS):
                    _start(stub, f"amid-{run}")
                servers.servers[2].kill()
                _work_through(stub, "after")
                _wait(stub, "amid")
            shards = {keys.shard_of(DEFAULT_TENANT, run, SHARDS) for run, _, _ in worker.delivered}
            assert shards == set(range(SHARDS)), "runs of every shard"
            assert len(worker.delivered) == len(set(worker.delivered)), "an attempt is delivered once"


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_declined_tasks_reach_a_worker_at_another_server(tmp_path: Path) -> None:
    """04/E-1301: forwarded polls keep what they decline, and side queues ask for polls as other queues do."""
    with cluster(tmp_path, shards=SHARDS) as servers:
        servers.start_first()
        servers.grow()
        _spread(servers)
        with grpc.insecure_channel(servers.servers[0].address, options=[*CHANNEL_OPTIONS, *ALONE]) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTaskDef(PutTaskDefRequest(name=TASK_DEF))
            stub.PutWfSpec(specs.wf_spec("steps", steps))
            fit = WorkerFit(declined=[{"key": "steps/0.0", "reason": "too old"}]).SerializeToString()
            with Worker(stub, b"\xba\x44" + bytes([len(fit)]) + fit) as unfit:
                for run in range(RUNS):
                    _start(stub, f"aside-{run}")

                def are_set_aside() -> bool:
                    lists = (ListTaskRunsRequest(wf_run_id=WfRunId(id=f"aside-{run}")) for run in range(RUNS))
                    return all(stub.ListTaskRuns(it).results[0].attempts[0].error.message == "too old" for it in lists)

                eventually(are_set_aside, "every task shows the reason")
                with Worker(stub):
                    _wait(stub, "aside")
            assert unfit.delivered == []


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_a_step_through_a_follower_takes_three_round_trips_and_one_sync(tmp_path: Path) -> None:
    """04/E-6101: a waiting poll travels with the report, so one entry has the report and the next claim.

    The first round trip is that of the worker. Heartbeats and acknowledgements that no step waits for can only
    lengthen a chain of messages, so the shortest chain from a report to the next task is the one that a step needs.
    """
    length = 40
    chains: list[int] = []

    def chain(thread: WorkflowThread) -> None:
        for _ in range(length):
            thread.execute(TASK_DEF)

    def count_hops() -> None:
        chains.append(links.hops.get(number, 0))
        links.hops = {number: 0}

    with contextlib.closing(Links(seed=0)) as links, cluster(tmp_path, links=links) as servers:
        servers.start_first()
        servers.grow()
        follower = servers.leader() - 1
        number = servers.number(follower)
        with grpc.insecure_channel(servers.servers[follower].address, options=[*CHANNEL_OPTIONS, *ALONE]) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTaskDef(PutTaskDefRequest(name=TASK_DEF))
            stub.PutWfSpec(specs.wf_spec("steps", chain))
            with contextlib.ExitStack() as workers:
                for _ in range(3):
                    workers.enter_context(Worker(stub, execute=count_hops))
                before = int(servers.shards()["0"]["applied"])
                _start(stub, "chain")
                eventually(lambda: len(chains) >= length, "all tasks arrive")
                eventually(lambda: stub.GetWfRun(WfRunId(id="chain")).status == LHStatus.COMPLETED, "the run ends")
                entries = int(servers.shards()["0"]["applied"]) - before
    assert len(chains) == length
    assert length < entries < 1.5 * length, "each entry takes one sync"
    assert 0 < min(chains[1:]) <= 4, "to the leader, to the other replicas, and back"


def _spread(servers: Cluster) -> None:
    """Makes each server lead the shard whose number is the server's index."""
    for shard in range(SHARDS):
        if servers.leader(str(shard)) != shard:
            servers.command(servers.servers[0], "transfer", shard, "--to", servers.number(shard))
    assert [servers.leader(str(shard)) for shard in range(SHARDS)] == list(range(SHARDS))


def _work_through(stub: LittleHorseStub, name: str) -> None:
    for run in range(RUNS):
        _start(stub, f"{name}-{run}")
    _wait(stub, name)


def _start(stub: LittleHorseStub, run: str) -> None:
    def is_started() -> bool:
        try:
            stub.RunWf(RunWfRequest(wf_spec_name="steps", id=run), timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            return error.code() is grpc.StatusCode.ALREADY_EXISTS
        return True

    eventually(is_started, f"{run} is started")


def _wait(stub: LittleHorseStub, name: str) -> None:
    for number in range(RUNS):

        def has_ended(run: str = f"{name}-{number}") -> bool:
            try:
                return stub.GetWfRun(WfRunId(id=run), timeout=DEADLINE_SECONDS).status == LHStatus.COMPLETED
            except grpc.RpcError:
                return False

        eventually(has_ended, f"{name}-{number} has ended")
