"""Stops and restarts, and protection of the data directory against a second process."""

import asyncio
import re
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty

import littlehorse.worker.session.pipe
from littlehorse.model import (
    ExponentialBackoffRetryPolicy,
    LHStatus,
    PollTaskRequest,
    ReportTaskRun,
    SearchWfRunRequest,
    TaskDefId,
    TaskRun,
    TaskStatus,
    WfRun,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import DEADLINE_SECONDS, LH, Client, EventLoopThread, ServerProcess, eventually


def connect(server: ServerProcess, loop_thread: EventLoopThread) -> Client:
    """Returns a new client; a restarted server needs a new connection."""
    client = Client(server.address, loop_thread, "restart")
    eventually(client.is_reached, "the connection is renewed after the restart")
    return client


def take_task(client: Client, task_def: str) -> ReportTaskRun:
    """Polls one task of this TaskDef; returns a failed report for it, which is not sent yet."""
    scheduled = client.take(task_def)
    return ReportTaskRun(
        task_run_id=scheduled.task_run_id,
        attempt_number=scheduled.attempt_number,
        status=TaskStatus.TASK_FAILED,
    )


def only_task(client: Client, run: WfRun) -> TaskRun:
    """Returns the only TaskRun of a run."""
    (task_run,) = client.task_runs(run)
    return task_run


@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_everything_continues_after_a_restart(
    fresh_server: ServerProcess, loop_thread: EventLoopThread, end: str
) -> None:
    """04/TW-24, 03/E-001: queued, running, waiting and sleeping runs continue after a stop and after a kill."""
    # Tasks of a shard are delivered in the order in which they were scheduled.
    fresh_server.arguments = ("--shards", "1")
    fresh_server.start()

    async def work() -> str:
        return "done"

    backoff = ExponentialBackoffRetryPolicy(base_interval_ms=4000, multiplier=1.0, max_delay_ms=4000)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task, timeout_seconds=5, retries=2, exponential_backoff=backoff)

    with connect(fresh_server, loop_thread) as client:
        task = client.register("work", work)
        spec = client.deploy("tasks", entrypoint)
        sleeper_spec = client.deploy("sleeper", lambda thread: thread.sleep(5))
        runs = {name: client.start(spec) for name in ("pending", "running", "scheduled")}
        runs["sleeping"] = client.start(sleeper_spec)
        client.stub.ReportTask(take_task(client, task))
        take_task(client, task)
        before = {name: only_task(client, runs[name]) for name in ("pending", "running", "scheduled")}
        assert [TaskStatus.Name(task_run.status) for task_run in before.values()] == [
            "TASK_PENDING", "TASK_RUNNING", "TASK_SCHEDULED",
        ]  # fmt: skip

    if end == "terminate":
        assert fresh_server.terminate() == 0
    else:
        fresh_server.kill()
    fresh_server.start()

    with connect(fresh_server, loop_thread) as client:
        assert only_task(client, runs["scheduled"]) == before["scheduled"]
        client.serve(task, work)
        for run in runs.values():
            client.wait(run)
        statuses = {
            name: [TaskStatus.Name(attempt.status) for attempt in only_task(client, runs[name]).attempts]
            for name in before
        }
    assert statuses == {
        "pending": ["TASK_FAILED", "TASK_SUCCESS"],
        "running": ["TASK_TIMEOUT", "TASK_SUCCESS"],
        "scheduled": ["TASK_SUCCESS"],
    }


@pytest.mark.slow
@pytest.mark.parametrize("transport", ["ExtensionPipe", "GrpcPipe"])
def test_workers_reconnect_after_a_kill(
    fresh_server: ServerProcess, loop_thread: EventLoopThread, transport: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/TW-22, TW-24: workers reconnect with either transport; each task succeeds once, and an attempt whose report
    was lost has timed out. The worker may return attempts that it has polled for in advance (TW-55a)."""
    uses_extension = transport == "ExtensionPipe"
    monkeypatch.setattr(littlehorse.worker, "USE_EXTENSION", uses_extension)
    if uses_extension:
        monkeypatch.delattr(littlehorse.worker.session.pipe, "GrpcPipe")  # so that there is no fallback to it
    fresh_server.start()
    started: list[None] = []
    restarted = asyncio.Event()

    async def work() -> None:
        started.append(None)
        if len(started) > 100:
            await restarted.wait()

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task, timeout_seconds=2, retries=5)

    with connect(fresh_server, loop_thread) as client:
        task = client.register("work", work)
        spec = client.deploy("many", entrypoint)
        client.serve(task, work)
        runs = [client.start(spec) for _ in range(300)]
        eventually(lambda: len(started) > 100, "some are done, some are held, some wait")
        fresh_server.kill()
        fresh_server.start()
        client.call_soon(restarted.set)
        with connect(fresh_server, loop_thread) as reader:
            runs += [reader.start(spec) for _ in range(20)]
            for run in runs:
                reader.wait(run)
            for run in runs:
                *before, last = only_task(reader, run).attempts
                assert last.status == TaskStatus.TASK_SUCCESS
                kept = [it for it in before if not it.error.message.startswith("The worker handed the task back")]
                assert {it.status for it in kept} <= {TaskStatus.TASK_TIMEOUT}


def test_finished_runs_are_read_and_found_after_a_restart(
    fresh_server: ServerProcess, loop_thread: EventLoopThread
) -> None:
    """03/E-001, 07/S-9: clients can read the same data as before, including definitions and searches."""
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        spec = client.deploy("ends", lambda thread: thread.declare_int("number").searchable().required())
        runs = [client.start(spec, number=number) for number in range(20)]
    fresh_server.kill()
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        request = SearchWfRunRequest(wf_spec_name=spec, status=LHStatus.COMPLETED)
        found = client.stub.SearchWfRun(request).results
        assert sorted(wf_run_id.id for wf_run_id in found) == sorted(run.id.id for run in runs)
        assert [client.stub.GetWfRun(run.id) for run in runs] == runs
        assert [client.variable(run, "number").int for run in runs] == list(range(20))
        client.start(spec, number=20)


def test_a_stopping_server_ends_polls_as_unavailable(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """04/TW-34g, TW-34i: the status is never OK, so that workers reconnect."""
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        half_closed = threading.Event()

        def requests() -> Iterator[PollTaskRequest]:
            yield PollTaskRequest(task_def_id=TaskDefId(name="nothing-to-do"), client_id="waits")
            half_closed.wait(DEADLINE_SECONDS)

        stream = client.stub.PollTask(requests())
        # A second call on the same connection has a response, so the first has reached the server.
        client.stub.Whoami(Empty())
        assert fresh_server.terminate() == 0
        with pytest.raises(grpc.RpcError) as error:
            next(stream)
        half_closed.set()
        assert error.value.code() == grpc.StatusCode.UNAVAILABLE


def test_a_restarted_test_server_uses_no_default_port(fresh_server: ServerProcess) -> None:
    """Servers of tests leave the default ports of probes and dashboards to other servers on this machine."""
    address = re.compile(r"(?:probes and metrics are|The dashboard is) at http://127.0.0.1:(\d+)/")
    for count in (2, 4):
        fresh_server.start()
        eventually(lambda count=count: len(address.findall(fresh_server.log())) == count, "both are logged")  # type: ignore[misc]
        fresh_server.kill()
    assert not {"1822", "8080"}.intersection(address.findall(fresh_server.log()))


def start_another(data_dir: Path) -> "subprocess.CompletedProcess[str]":
    """Tries to start a server on this directory, which must fail."""
    command = [LH, "server", "start", "--data-dir", data_dir, "--listen", "127.0.0.1:0"]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_SECONDS)


def test_a_data_directory_has_one_process(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """A second process on the directory exits with one sentence, and the first continues."""
    fresh_server.start()
    second = start_another(fresh_server.data_dir)
    assert second.returncode != 0
    assert "ready" not in second.stdout
    assert str(fresh_server.data_dir) in second.stderr
    assert "Traceback" not in second.stderr
    with connect(fresh_server, loop_thread) as client:
        client.deploy("alive", lambda thread: thread.declare_int("a"))


def test_a_damaged_log_is_refused_and_unchanged(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """An inverted bit in the log: the server reports it and changes nothing; after the repair, nothing is lost."""
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        spec = client.deploy("kept", lambda thread: thread.declare_str("text").required())
        runs = [client.start(spec, text="marker-" * 50) for _ in range(20)]
    fresh_server.kill()
    segment, position = next(
        (path, content.rindex(b"marker-", 0, content.rindex(b"marker-") - 5000))
        for path in sorted((fresh_server.data_dir / "log").iterdir())
        if path.is_file() and (content := path.read_bytes()).count(b"marker-") > 500
    )
    whole = segment.read_bytes()
    damaged = whole[:position] + bytes([whole[position] ^ 1]) + whole[position + 1 :]
    segment.write_bytes(damaged)

    refused = start_another(fresh_server.data_dir)
    assert refused.returncode != 0
    assert "log" in refused.stderr
    assert "Traceback" not in refused.stderr
    assert segment.read_bytes() == damaged

    segment.write_bytes(whole)
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        eventually(lambda: all(client.stub.GetWfRun(run.id) == run for run in runs), "all runs are back")


@pytest.mark.slow
def test_a_long_queue_drains_beside_new_work(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """Tasks wait for an hour and a restart. Runs of another task complete while half of them are left."""
    fresh_server.arguments = ("--movable-clock",)
    fresh_server.start()
    done: list[int] = []
    may_go_on, numbers = asyncio.Event(), list(range(2000))

    async def old(number: int) -> None:
        if len(done) >= len(numbers) // 2:
            await may_go_on.wait()
        done.append(number)

    async def new() -> None:
        pass

    with connect(fresh_server, loop_thread) as client:
        old_task, new_task = client.register("old", old), client.register("new", new)
        old_spec = client.deploy("old", lambda thread: thread.execute(old_task, thread.declare_int("number")))
        new_spec = client.deploy("new", lambda thread: thread.execute(new_task))
        with ThreadPoolExecutor(100) as clients:
            runs = list(clients.map(lambda number: client.start(old_spec, number=number), numbers))
    with grpc.insecure_channel(fresh_server.address) as channel:
        skip = channel.unary_unary("/littlehorse.testing.Clock/Skip", Duration.SerializeToString)
        skip(Duration(seconds=3600), timeout=DEADLINE_SECONDS)
    fresh_server.kill()
    fresh_server.start()
    with connect(fresh_server, loop_thread) as client:
        client.serve(old_task, old)
        client.serve(new_task, new)
        eventually(lambda: len(done) >= len(numbers) // 2, "half of the queue is done")
        client.run(new_spec)
        client.call_soon(may_go_on.set)
        with ThreadPoolExecutor(16) as readers:
            list(readers.map(client.wait, runs))
    assert sorted(done) == numbers
