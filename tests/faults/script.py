"""Runs a fixed script of calls against a server, and checks that nothing is lost and nothing happens twice.

Calls are made one at a time, so that the same script always causes the same disk operations: definitions, starts,
tasks, reports, timers, searches (which flush), enough bytes to fill many segments and compact the log, a stop.
"""

import queue
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import grpc

from littlehorse.model import (
    LHStatus,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    PollTaskRequest,
    PutTaskDefRequest,
    ReportTaskRun,
    ReturnType,
    RunWfRequest,
    ScheduledTask,
    SearchWfRunRequest,
    TaskDef,
    TaskDefId,
    TaskRun,
    TaskStatus,
    TypeDefinition,
    VariableDef,
    VariableId,
    VariableType,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpecId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import eventually

T = TypeVar("T")
STEPS = 2
ROUNDS = 8
RUNS_PER_ROUND = 2
RUNS_AFTER_CUT = 6
# Number of the last run that the script starts on a new server.
LAST_RUN = ROUNDS * (RUNS_PER_ROUND + 1) + RUNS_AFTER_CUT
# A few starts with this text fill a small segment.
PADDING = "x" * 24_000
SLEEP_SECONDS = 1
# Time-out of tasks.
TIMEOUT_SECONDS = 1
CALL_SECONDS = 10
# Longest time to wait for free disk space.
ROOM_SECONDS = 20
# The server is down or stopping: it is unknown whether the call was executed.
UNKNOWN = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.UNKNOWN}


class ServerGone(Exception):
    """The server has exited in the middle of the script."""


def counting(thread: WorkflowThread) -> None:
    """Executes a task STEPS times that adds one to `count`."""
    thread.declare_str("padding")
    count = thread.declare_int("count", 0)
    for _ in range(STEPS):
        count.assign(thread.execute("add-one", count, timeout_seconds=TIMEOUT_SECONDS, retries=20))


def attempt_key(task: ScheduledTask) -> tuple[str, str, int]:
    """Returns what identifies a delivered attempt."""
    return task.task_run_id.wf_run_id.id, task.task_run_id.task_guid, task.attempt_number


def success_report(task: ScheduledTask) -> ReportTaskRun:
    """Returns the report that completes a task."""
    return ReportTaskRun(
        task_run_id=task.task_run_id,
        attempt_number=task.attempt_number,
        status=TaskStatus.TASK_SUCCESS,
        output=VariableValue(int=task.variables[0].value.int + 1),
    )


SPECS = {"count": counting, "sleeper": lambda thread: thread.sleep(SLEEP_SECONDS)}


class Script:
    """Calls one server after another, and records acknowledged calls and deliveries to its worker."""

    def __init__(self, first: int = 1) -> None:
        """The numbers of runs begin with `first`. Failed starts use a number, too."""
        self.next_number = first
        self.definitions: set[str] = set()
        self.started: dict[str, str] = {}
        # The output of each report, and the time of its acknowledgement.
        self.reported: dict[tuple[str, str, int], tuple[int, float]] = {}
        self.deliveries: Counter[tuple[str, str, int]] = Counter()
        self.acknowledged = 0
        self._channel: grpc.Channel | None = None
        self.stub: LittleHorseStub

    def connect(self, address: str) -> None:
        """Connects to a server, which replaces the previous one."""
        self.close()
        self._channel = grpc.insecure_channel(address)
        self.stub = LittleHorseStub(self._channel)

    def close(self) -> None:
        """Closes the connection if there is one."""
        if self._channel is not None:
            self._channel.close()

    # --- the script ---------------------------------------------------------------------------------------------------
    def run(self, log: Path) -> None:
        """Runs the script; raises ServerGone when the server has exited. `log` is the directory of the server's log."""
        self.define()
        for number in range(ROUNDS):
            for _ in range(RUNS_PER_ROUND):
                self.start("count")
            self.start("sleeper")
            for _ in range(RUNS_PER_ROUND):
                self.work()
            if number % 2:
                self.call(lambda: self.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="count")))
        # Wait until the log is compacted: its first segment is recycled or removed. The calls meanwhile detect that the
        # server has exited.
        first = log / "log-0000000000000001.seg"
        eventually(lambda: (self._read("count") or True) and not first.exists(), "the log is cut")
        # Write further segments, which recycle the compacted ones.
        for _ in range(RUNS_AFTER_CUT):
            self.start("count")

    def define(self) -> None:
        """Registers the task and the workflows."""
        self.call(self.put_task_def, lambda _: self.definitions.add("add-one"))
        for name, entrypoint in SPECS.items():
            request = Workflow(name, entrypoint).compile()
            self.call(
                lambda request=request: self.stub.PutWfSpec(request),  # type: ignore[misc]
                lambda _, name=name: self.definitions.add(name),  # type: ignore[misc]
            )

    def put_task_def(self, name: str = "add-one") -> TaskDef:
        """Registers the task under this name."""
        number = TypeDefinition(primitive_type=VariableType.INT)
        request = PutTaskDefRequest(
            name=name,
            input_vars=[VariableDef(name="number", type_def=number)],
            return_type=ReturnType(return_type=number),
        )
        return self.stub.PutTaskDef(request)

    def start(self, spec: str) -> None:
        """Starts a run."""
        wf_run_id = f"{spec}-{self.next_number}"
        self.next_number += 1
        variables = {"padding": VariableValue(str=PADDING)} if spec == "count" else {}
        request = RunWfRequest(wf_spec_name=spec, id=wf_run_id, variables=variables)
        self.call(lambda: self.stub.RunWf(request), lambda _: self.started.update({wf_run_id: spec}))

    def work(self) -> None:
        """Polls one task and completes it."""
        self.report(self.take())

    def take(self) -> ScheduledTask:
        """Polls one task."""
        polls: queue.SimpleQueue[PollTaskRequest | None] = queue.SimpleQueue()
        stream = self.stub.PollTask(iter(polls.get, None), timeout=CALL_SECONDS)
        polls.put(PollTaskRequest(task_def_id=TaskDefId(name="add-one"), client_id="worker"))
        try:
            task = self.call(lambda: next(stream)).result
        finally:
            polls.put(None)
        self.deliveries[attempt_key(task)] += 1
        return task

    def report(self, task: ScheduledTask) -> None:
        """Completes a task."""
        report = success_report(task)
        self.call(
            lambda: self.stub.ReportTask(report),
            lambda _: self.reported.update({attempt_key(task): (report.output.int, time.time())}),
        )

    def call(self, call: Callable[[], T], acknowledged: Callable[[T], Any] = lambda _: None) -> T:
        """Makes a call and records its acknowledgement. Retries while the disk is full. Raises ServerGone."""
        until = time.monotonic() + ROOM_SECONDS
        while True:
            try:
                reply = call()
            except grpc.RpcError as error:
                if error.code() in UNKNOWN:
                    raise ServerGone from error
                if error.code() != grpc.StatusCode.RESOURCE_EXHAUSTED or time.monotonic() > until:
                    raise
                threading.Event().wait(0.05)
                continue
            acknowledged(reply)
            self.acknowledged += 1
            return reply

    def _read(self, spec: str) -> None:
        self.call(lambda: self.stub.GetWfSpec(WfSpecId(name=spec)))

    # --- the check ----------------------------------------------------------------------------------------------------
    def check(self) -> None:
        """Checks that acknowledged writes are there, every run completes, and nothing happens twice (I1-I4, I7-I11)."""
        for name in self.definitions & set(SPECS):
            self.stub.GetWfSpec(WfSpecId(name=name))
        if "add-one" in self.definitions:
            self.stub.GetTaskDef(TaskDefId(name="add-one"))
        for wf_run_id in self.started:
            self.stub.GetWfRun(WfRunId(id=wf_run_id))
        for (wf_run_id, guid, attempt_number), (output, acknowledged_s) in self.reported.items():
            (task_run,) = [task for task in self._task_runs(wf_run_id) if task.id.task_guid == guid]
            attempt = task_run.attempts[attempt_number]
            if attempt.status == TaskStatus.TASK_TIMEOUT:
                # A report after the time-out is acknowledged, too, but has no effect (04/TW-39).
                assert acknowledged_s - attempt.start_time.ToMilliseconds() / 1000 >= TIMEOUT_SECONDS
                continue
            assert attempt.status == TaskStatus.TASK_SUCCESS
            assert attempt.output.int == output
        self.define()
        self.start("count")
        self.start("sleeper")
        counts, sleepers = self._finish()
        assert set(self.started) <= counts | sleepers
        assert not {delivery for delivery, times in self.deliveries.items() if times > 1}, "delivered twice"
        for wf_run_id in counts:
            self._check_count(wf_run_id)
        for wf_run_id in sleepers:
            nodes = self.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=WfRunId(id=wf_run_id))).results
            (slept,) = [node for node in nodes if node.HasField("sleep")]
            assert slept.end_time.ToMilliseconds() - slept.arrival_time.ToMilliseconds() >= SLEEP_SECONDS * 1000

    def _finish(self) -> tuple[set[str], set[str]]:
        """Completes tasks until all existing runs have ended; returns the runs by WfSpec."""
        polls: queue.SimpleQueue[PollTaskRequest | None] = queue.SimpleQueue()
        poll = PollTaskRequest(task_def_id=TaskDefId(name="add-one"), client_id="finisher")
        stream = self.stub.PollTask(iter(polls.get, None))
        failed: list[BaseException] = []

        def work() -> None:
            try:
                polls.put(poll)
                for response in stream:
                    self.deliveries[attempt_key(response.result)] += 1
                    self.report(response.result)
                    polls.put(poll)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.CANCELLED:
                    failed.append(error)

        worker = threading.Thread(target=work)
        worker.start()
        try:
            return tuple(self._ended(spec, failed) for spec in SPECS)  # type: ignore[return-value]
        finally:
            stream.cancel()
            polls.put(None)
            worker.join()

    def _ended(self, spec: str, failed: list[BaseException]) -> set[str]:
        ids = {wf_run_id.id for wf_run_id in self.search(spec)}

        def all_ended() -> bool:
            assert not failed, failed
            return all(self.wf_run(wf_run_id).status == LHStatus.COMPLETED for wf_run_id in ids)

        eventually(all_ended, f"all runs of {spec} are completed")
        return ids

    def search(self, spec: str, seconds: float = CALL_SECONDS) -> Iterator[WfRunId]:
        """Returns all runs of this WfSpec that SearchWfRun finds."""
        return iter(self.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=spec, limit=1000), timeout=seconds).results)

    def wf_run(self, wf_run_id: str) -> WfRun:
        """Returns a run."""
        return self.stub.GetWfRun(WfRunId(id=wf_run_id))

    def _task_runs(self, wf_run_id: str) -> list[TaskRun]:
        return list(self.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=wf_run_id))).results)

    def _check_count(self, wf_run_id: str) -> None:
        variable = VariableId(wf_run_id=WfRunId(id=wf_run_id), thread_run_number=0, name="count")
        assert self.stub.GetVariable(variable).value.int == STEPS
        task_runs = self._task_runs(wf_run_id)
        assert len(task_runs) == STEPS
        for task_run in task_runs:
            succeeded = [one for one in task_run.attempts if one.status == TaskStatus.TASK_SUCCESS]
            assert len(succeeded) == 1, "each step counts once"
