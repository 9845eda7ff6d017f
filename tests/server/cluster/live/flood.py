"""Completes as many tasks as a cluster can while its leaders are killed: `python -m tests.server.cluster.live.flood`.

Each attempt returns a unique number. In the end the cluster must have exactly that number for every executed attempt,
each task must have succeeded once, and no attempt may have been delivered twice.
"""

from __future__ import annotations

import argparse
import itertools
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import grpc

from littlehorse.model import LHStatus, ListTaskRunsRequest, RunWfRequest, TaskRun, TaskStatus, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.worker import WorkerContext
from littlehorse.workflow import WorkflowThread
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import Cluster, cluster
from tests.server.cluster.live.worker import Named
from tests.support.driver import EventLoopThread, eventually

STEPS = 50
# Runs in flight.
AT_WORK = 300
# Much longer than a cluster is without a leader: only attempts that never reached the worker time out.
TIMEOUT_SECONDS = 60
TRIES = 100
BETWEEN_KILLS_SECONDS = 5.0
END_SECONDS = 300.0


def numbers(thread: WorkflowThread) -> None:
    """A sequence of STEPS tasks."""
    for _ in range(STEPS):
        thread.execute("number", timeout_seconds=TIMEOUT_SECONDS, retries=TRIES)


@dataclass
class ResultRecorder:
    """Outputs that the worker has returned, by WfRun, then by task and number of the attempt."""

    outputs: dict[str, dict[tuple[str, int], int]] = field(default_factory=lambda: defaultdict(dict))
    duplicates: int = 0
    completed: int = 0

    async def number(self, context: WorkerContext) -> int:
        """The task function."""
        attempt = (context.task_run_id.task_guid, context.attempt_number)
        outputs = self.outputs[context.wf_run_id.id]
        self.duplicates += attempt in outputs
        self.completed += 1
        outputs[attempt] = self.completed
        return self.completed


@dataclass
class Starter:
    """Starts runs and keeps a limited number in flight. It changes the server after an error."""

    addresses: list[str]
    runs: int
    recorder: ResultRecorder
    started: int = 0

    def run(self) -> None:
        """Returns when all runs are started."""
        channels = [grpc.insecure_channel(address, options=CHANNEL_OPTIONS) for address in self.addresses]
        stubs = itertools.cycle([LittleHorseStub(channel) for channel in channels])
        stub = next(stubs)
        while self.started < self.runs:
            if self.started - self.recorder.completed // STEPS > AT_WORK:
                time.sleep(0.01)
                continue
            try:
                stub.RunWf(RunWfRequest(wf_spec_name="numbers", id=f"run-{self.started}"), timeout=10)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
                    stub = next(stubs)
                    continue
            self.started += 1
        for channel in channels:
            channel.close()


def _kill_leaders(servers: Cluster, starter: threading.Thread) -> int:
    kills = 0
    while starter.is_alive():
        servers.servers[servers.leader()].kill()
        kills += 1
        servers.start_all()
        servers.wait_for_voters()
        starter.join(BETWEEN_KILLS_SECONDS)
    return kills


def _is_correct(task: TaskRun, outputs: dict[tuple[str, int], int]) -> bool:
    """Returns whether the worker executed a task exactly once, in its last attempt, and the cluster has that output."""
    last = len(task.attempts) - 1
    given = {number: output for (guid, number), output in outputs.items() if guid == task.id.task_guid}
    return (
        task.status == TaskStatus.TASK_SUCCESS
        and given.keys() == {last}
        and task.attempts[last].output.int == given[last]
    )


def _has_ended(stub: LittleHorseStub, id: WfRunId) -> bool:
    return stub.GetWfRun(id).status == LHStatus.COMPLETED


def _verdict(stub: LittleHorseStub, recorder: ResultRecorder, runs: int) -> Counter[str]:
    """Reads all runs and counts correct and incorrect tasks."""
    found: Counter[str] = Counter()
    for number in range(runs):
        id = WfRunId(id=f"run-{number}")
        eventually(partial(_has_ended, stub, id), f"{id.id} ends", END_SECONDS)
        tasks = stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id, limit=STEPS + 1)).results
        outputs = recorder.outputs[id.id]
        correct = sum(_is_correct(task, outputs) for task in tasks)
        found["correct"] += correct
        found["lost or duplicates"] += abs(len(tasks) - STEPS) + len(tasks) - correct
    return found


def main() -> int:
    """Prints the outcome; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.server.cluster.live.flood", description=__doc__)
    parser.add_argument("--operations", type=int, default=1_000_000, help="tasks that are acknowledged")
    chosen = parser.parse_args()
    runs = max(1, chosen.operations // STEPS)
    loop = EventLoopThread()
    with tempfile.TemporaryDirectory(prefix="lh-flood-") as folder, cluster(Path(folder)) as servers:
        servers.start_first()
        servers.grow()
        address = servers.servers[0].address
        with Named(address, loop, "flood", {"LHW_NUM_WORKER_THREADS": "64"}) as client:
            recorder = ResultRecorder()
            client.work("number", recorder.number)
            client.deploy("numbers", numbers)
            starter = Starter(servers.addresses.split(","), runs, recorder)
            thread = threading.Thread(target=starter.run, name="starter")
            began = time.monotonic()
            thread.start()
            kills = _kill_leaders(servers, thread)
            found = _verdict(client.stub, recorder, runs)
        seconds = time.monotonic() - began
        print(
            f"{runs} runs, {found['correct']} tasks and {kills} killed leaders in {seconds:.0f} s: "
            f"{found['lost or duplicates']} lost or done twice, {recorder.duplicates} attempts handed out twice"
        )
    loop.close()
    return int(found["lost or duplicates"] > 0 or recorder.duplicates > 0 or found["correct"] != runs * STEPS)


if __name__ == "__main__":
    sys.exit(main())
