"""Runs can be followed at any server of a cluster, whichever server a worker reports to, also after one has failed."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import (
    FollowWfRunRequest,
    ReportProgressRequest,
    TaskProgress,
    WatchTaskAttemptRequest,
    WatchTaskAttemptResponse,
)
from littlehorse._connection.admin.client import rpc_on
from littlehorse.model import (
    PollTaskRequest,
    PutTaskDefRequest,
    RunWfRequest,
    ScheduledTask,
    StopWfRunRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.utils import to_variable_value
from littlehorse.workflow import WorkflowThread
from tests.faults.soak import specs
from tests.server.cluster.live.servers import ALONE, JOIN_SECONDS, cluster
from tests.support.driver import DEADLINE_SECONDS, eventually

RUN = WfRunId(id="followed")


def start_task(stub: Any) -> ScheduledTask:
    """Starts a run with a task that a worker has received and works on."""
    stub.PutTaskDef(PutTaskDefRequest(name="task"))
    stub.PutWfSpec(specs.wf_spec("task", work))
    stub.RunWf(RunWfRequest(wf_spec_name="task", id=RUN.id))
    is_delivered = threading.Event()

    def polls() -> Iterator[PollTaskRequest]:
        yield PollTaskRequest(task_def_id=TaskDefId(name="task"), client_id="by-hand")
        is_delivered.wait(DEADLINE_SECONDS)

    task: ScheduledTask = next(iter(stub.PollTask(polls(), timeout=DEADLINE_SECONDS))).result
    is_delivered.set()
    return task


def work(thread: WorkflowThread) -> None:
    """Executes the task."""
    thread.execute("task", timeout_seconds=300)


class Follower:
    """A client that follows the run at one server."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._call = rpc_on(channel, "FollowWfRun")
        self._position = b""
        self.numbers: list[int] = []

    def read(self) -> None:
        """Waits for news."""
        request = FollowWfRunRequest(wf_run_id=RUN, position=self._position, wait_ms=1000)
        news = self._call(request, timeout=DEADLINE_SECONDS, wait_for_ready=True)
        self._position = news.position
        self.numbers += [message.number for message in news.progress]


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("size", [3, 4])
def test_a_run_is_followed_at_any_server(tmp_path: Path, size: int) -> None:
    """Progress reaches the followers at all servers, and a stop reaches the worker. Both continue with a new leader.

    Of four servers, one does not store the run.
    """
    with cluster(tmp_path, size) as servers, ExitStack() as stack:
        for server in servers.servers:
            server.arguments += ("--copies", "3")
        servers.start_first()
        for server in servers.servers[1:]:
            servers.join(server)
        folders = [server.data_dir / "shards" for server in servers.servers]
        eventually(
            lambda: sum((folder / "0.remote").exists() for folder in folders) == size - 3,
            "three servers store the run",
            JOIN_SECONDS,
        )
        eventually(lambda: len(servers.shards().get("0", {}).get("voters", ())) == 3, "they vote", JOIN_SECONDS)
        channels = [
            stack.enter_context(grpc.insecure_channel(server.address, options=ALONE)) for server in servers.servers
        ]
        task = start_task(LittleHorseStub(channels[0]))
        followers = [Follower(channel) for channel in channels]

        def report(channel: grpc.Channel, number: int) -> bool:
            message = TaskProgress(task_run_id=task.task_run_id, number=number, value=to_variable_value("word"))
            try:
                rpc_on(channel, "ReportProgress")(ReportProgressRequest(progress=[message]), timeout=DEADLINE_SECONDS)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.UNAVAILABLE:
                    raise
                return False
            return True

        def have_all(expected: list[int]) -> bool:
            for follower in followers:
                follower.read()
            return all(follower.numbers == expected for follower in followers)

        numbers = list(range(1, size + 1))
        for number, channel in zip(numbers, channels, strict=True):
            assert report(channel, number)
        eventually(lambda: have_all(numbers), "all followers have the progress")

        failed = servers.leader()
        servers.servers[failed].kill()
        del followers[failed], channels[failed]
        numbers.append(size + 1)
        eventually(lambda: report(channels[0], numbers[-1]), "a server accepts progress")
        eventually(lambda: have_all(numbers), "the other followers have the rest")

        watch = WatchTaskAttemptRequest(task_run_id=task.task_run_id, wait_ms=30_000)
        with ThreadPoolExecutor() as threads:
            states = [threads.submit(rpc_on(channel, "WatchTaskAttempt"), watch, timeout=60) for channel in channels]
            LittleHorseStub(channels[0]).StopWfRun(StopWfRunRequest(wf_run_id=RUN))
            assert [state.result().state for state in states] == [WatchTaskAttemptResponse.HALTED] * (size - 1)
