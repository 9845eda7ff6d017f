"""What a server does with the messages of a worker session (04/TW-34l, TW-54c)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import PollStreamRequest, SessionCall, WatchTaskAttemptRequest
from littlehorse.model import (
    LHStatus,
    PutCheckpointRequest,
    ScheduledTask,
    StopWfRunRequest,
    TaskStatus,
    VariableValue,
    WfRun,
)
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually
from tests.worker.session.by_hand import HandSession, session, success


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server for all tests of this file."""
    process = ServerProcess(tmp_path_factory.mktemp("session") / "data", "--shards", "2")
    process.start()
    yield process
    process.kill()


class Jobs:
    """Starts runs with one task, which has a timeout of an hour and one retry."""

    def __init__(self, client: Client, word: str = "job") -> None:
        async def job(value: str) -> None: ...

        def body(thread: Any) -> None:
            thread.execute(self.name, thread.declare_str("value"), timeout_seconds=3600, retries=1)

        self.client, self.name = client, client.register(word, job)
        self._workflow = client.deploy(word, body)

    def start(self, value: str = "") -> WfRun:
        """Starts a run."""
        return self.client.start(self._workflow, value=value)

    def statuses(self, run: WfRun) -> list[str]:
        """Returns the statuses of the attempts."""
        return [TaskStatus.Name(attempt.status) for attempt in self.client.task_runs(run)[0].attempts]


@pytest.fixture
def jobs(server: ServerProcess) -> Iterator[Jobs]:
    """A TaskDef of the test's own."""
    loop = EventLoopThread()
    with Client(server.address, loop, "session") as client:
        yield Jobs(client)
    client.config.close()
    loop.close()


@pytest.fixture
def hand(server: ServerProcess) -> Iterator[HandSession]:
    """A session."""
    with session(server.address) as opened:
        yield opened


def watch(task: ScheduledTask, **fields: Any) -> bytes:
    """Returns the request that watches a task."""
    request = WatchTaskAttemptRequest(task_run_id=task.task_run_id, attempt_number=task.attempt_number, **fields)
    return request.SerializeToString()


def test_tasks_of_several_task_defs_travel_in_batches(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-34l: each credit gets one task, and a report that is refused affects no other one."""
    others = Jobs(jobs.client, "other")
    runs = [each.start() for each in (jobs, others) for _ in range(20)]
    hand.poll(jobs.name, 20)
    stream = hand.poll(others.name, 19)
    hand.read_until(lambda: len(hand.tasks) >= 39)
    reports = [success(task) for task in hand.tasks]
    unknown = ScheduledTask(task_run_id={"wf_run_id": {"id": "none"}, "task_guid": "0-1-x"})
    codes = hand.codes("report", b"\xff", success(unknown), *reports, reports[0])
    assert codes == ["INVALID_ARGUMENT"] * 2 + ["OK"] * 40
    assert hand.responses < 40, "one for each task and acknowledgement would be 81"
    assert sum(others.statuses(run) == ["TASK_SCHEDULED"] for run in runs) == 1
    hand.send(streams=[PollStreamRequest(number=stream, credits=1)])
    hand.read_until(lambda: len(hand.tasks) == 40)
    assert hand.codes("report", success(hand.tasks[-1])) == ["OK"]
    assert {jobs.client.stub.GetWfRun(run.id).status for run in runs} == {LHStatus.COMPLETED}


def test_a_half_closed_stream_gets_no_more_tasks(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-34l: its credits are withdrawn, and the session continues."""
    stream = hand.poll(jobs.name, 5)
    hand.send(streams=[PollStreamRequest(number=stream, end=PollStreamRequest.HALF_CLOSE)])
    assert hand.end_of(stream) == "OK"
    hand.send(streams=[PollStreamRequest(number=stream, credits=1)])
    run = jobs.start()
    task = jobs.client.take(jobs.name)
    assert (hand.codes("report", success(task)), hand.tasks) == (["OK"], [])
    jobs.client.wait(run)


def test_a_worker_whose_heartbeats_cease_gets_no_more_tasks(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-34l: its connection stays open, as that of a paused process does. It may poll again."""
    stream = hand.poll(jobs.name, 5)
    hand.send(heartbeat_seconds=0)
    assert hand.end_of(stream) == "OK"
    jobs.start()
    task = jobs.client.take(jobs.name)
    assert (hand.codes("report", success(task)), hand.tasks) == (["OK"], [])
    jobs.start()
    hand.poll(jobs.name)
    hand.read_until(lambda: hand.tasks)


def test_invalid_streams_and_calls_end_alone(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-34l: only a request that breaks the protocol ends the session."""
    assert hand.end_of(hand.poll("")) == "INVALID_ARGUMENT"
    assert hand.end_of(hand.poll("x" * 3000)) == "INVALID_ARGUMENT"
    assert hand.end_of(hand.poll(jobs.name, heartbeat_timeout_ms=1999)) == "INVALID_ARGUMENT"
    assert hand.end_of(hand.poll(jobs.name, credits=2**32 - 1)) == "RESOURCE_EXHAUSTED"
    hand.send(calls=[SessionCall(number=99)])
    hand.read_until(lambda: 99 in hand.results)
    assert hand.results[99].error.code == grpc.StatusCode.UNIMPLEMENTED.value[0]
    hand.requests.put(b"\xff")
    with pytest.raises(grpc.RpcError) as refusal:
        hand.read_until(lambda: False)
    assert refusal.value.code() is grpc.StatusCode.INVALID_ARGUMENT


def test_a_watch_ends_with_a_stop_or_its_cancellation(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-54a: both would otherwise wait for 50 seconds, and then return that the attempt is needed."""
    run = jobs.start()
    hand.poll(jobs.name)
    hand.read_until(lambda: hand.tasks)
    cancelled, kept = hand.start("watch", *[watch(hand.tasks[0], wait_ms=50_000)] * 2)
    hand.send(cancelled_calls=[cancelled])
    hand.read_until(lambda: cancelled in hand.results)
    assert hand.results[cancelled].response == b""
    jobs.client.stub.StopWfRun(StopWfRunRequest(wf_run_id=run.id))
    hand.read_until(lambda: kept in hand.results)
    assert hand.results[kept].response.startswith(b"\x08\x03"), "HALTED"


def test_a_worker_that_does_not_read_gets_few_tasks(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-34l: of 24 MB of tasks, the server holds some 5 for it. Others get the rest, and at its end all."""
    hand.poll(jobs.name, 1000)
    runs = [jobs.start("x" * 400_000) for _ in range(60)]
    waiting = [run for run in runs if jobs.statuses(run) == ["TASK_SCHEDULED"]]
    assert len(waiting) >= 35
    hand.call.cancel()
    returned = len(waiting) + 5
    eventually(lambda: sum(jobs.statuses(run) == ["TASK_SCHEDULED"] for run in runs) >= returned, "claims are undone")


def test_only_attempts_with_a_heartbeat_timeout_need_heartbeats(jobs: Jobs, hand: HandSession) -> None:
    """04/TW-54c: those of the contract and of other streams keep their own timeout. A checkpoint is no heartbeat."""
    published = jobs.start()
    jobs.client.take(jobs.name)
    plain = jobs.start()
    hand.poll(jobs.name)
    hand.read_until(lambda: hand.tasks)
    silent = jobs.start()
    hand.poll(jobs.name, heartbeat_timeout_ms=2000)
    hand.read_until(lambda: len(hand.tasks) == 2)
    late = hand.tasks[1]
    jobs.client.stub.PutCheckpoint(PutCheckpointRequest(task_run_id=late.task_run_id, value=VariableValue(int=1)))
    eventually(lambda: jobs.statuses(silent) == ["TASK_TIMEOUT", "TASK_SCHEDULED"], "the attempt times out")
    attempt = jobs.client.task_runs(silent)[0].attempts[0]
    assert attempt.end_time.ToMilliseconds() - attempt.start_time.ToMilliseconds() >= 2000
    assert attempt.error.message == "The worker sent no heartbeat for 2 seconds: it has died or lost its connection."
    assert jobs.statuses(published) == jobs.statuses(plain) == ["TASK_RUNNING"]

    hand.send(heartbeat_seconds=1)
    assert hand.codes("watch", watch(late, is_heartbeat=True)) == hand.codes("report", success(late)) == ["OK"]
    assert (hand.receipts, jobs.statuses(silent)) == ([], ["TASK_TIMEOUT", "TASK_SCHEDULED"])
    jobs.client.take(jobs.name)
    assert jobs.statuses(silent) == ["TASK_TIMEOUT", "TASK_RUNNING"]
