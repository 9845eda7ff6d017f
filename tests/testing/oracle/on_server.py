"""Plays a scenario on a real server with real workers for the workflow, and compares it with the world at every line.

The tasks have no worker. This module polls for them and holds each attempt until the scenario says how it ends.
"""

import contextlib
import queue
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import NamedTuple

import grpc
import pytest

from littlehorse import model
from littlehorse._connection.admin.retry_extensions_pb2 import RetryAdvice
from littlehorse._text.run_ids import run_name
from littlehorse.client import Client, Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing import Server, World, WorldRun
from littlehorse.testing.exploring.faults import ScenarioDirector
from littlehorse.testing.exploring.scenario import Fate, Line, Move, tell
from littlehorse.testing.exploring.search import Search
from littlehorse.testing.in_memory.agenda import Attempt
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.rescues import can_rescue
from littlehorse.testing.workers import ReadyWorkers
from littlehorse.worker.calling.exception_details import describe
from tests.testing.oracle import tasks
from tests.testing.oracle.programs import Program

PATIENCE_SECONDS = 40

ERRORS = {
    Fate.SUCCEEDS: None,
    Fate.FINISHES: None,
    Fate.FAILS: ConnectionError(),
    Fate.TIMES_OUT: TimeoutError(),
    Fate.RUNS_ON_AFTER_TIMEOUT: TimeoutError(),
    Fate.RUNS_BESIDE_RETRY: TimeoutError(),
    Fate.REPEATS: TimeoutError(),
    Fate.RAISES: tasks.Declined(),
    Fate.STOPS_BEFORE: InterruptedError(),
    Fate.STOPS_AFTER: InterruptedError(),
}
"""The fates that end an attempt, each with the exception that its worker reports."""


class Moment(NamedTuple):
    """The labels of the attempts that workers have, and the status of each workflow's run."""

    attempts: set[str]
    statuses: dict[str, str]


def label_of(attempt: Attempt) -> str:
    return attempt.call.node.task.variables[0].literal_value.str


class RandomScenario(ScenarioDirector):
    """Chooses up to three faults at random, and notes the moment before each line."""

    def __init__(self, search: Search, seed: str) -> None:
        super().__init__(Engine(search.catalog, search.start_ms), self, cancels=True)
        self.moments: list[Moment] = []
        self._draw = random.Random(seed)
        self._faults_left = 3

    def choose(self, moves: list[Move], faults: Callable[[], Iterator[Move]], situation: object) -> Move:
        further = [move for move in faults() if move.fate is not Fate.UNSERVED]  # see tests/durable/deadlines
        if further and self._faults_left and self._draw.random() < 0.4:
            self._faults_left -= 1
            return self._draw.choice(further)
        return self._draw.choice(moves)

    def _record(self, move: Move) -> None:
        self.moments.append(self.moment())
        super()._record(move)

    def moment(self) -> Moment:
        attempts = (item for item in self.engine.agenda.items if isinstance(item, Attempt))
        attempts = (attempt for attempt in attempts if attempt not in self.overrunning)
        statuses = {run.version.workflow.name: run.status for run in self.engine.runs.values()}
        return Moment({label_of(item) for item in attempts if item.retry_ms <= self.engine.now_ms}, statuses)


class Stage:
    """A server whose environment is set, and the attempts that it has handed out."""

    def __init__(self, server: Server, stack: contextlib.ExitStack) -> None:
        self.server = server
        self.config = stack.enter_context(LHConfig())
        self.client = stack.enter_context(Client())
        self.stub = self.config.stub()
        self.claimed: list[model.ScheduledTask] = []
        Deployment(tasks.TASKS).register(self.config)
        for task in tasks.TASKS:
            requests = queue.SimpleQueue()
            stream = self.stub.PollTask(iter(requests.get, None))
            thread = threading.Thread(target=self._poll, args=(task.name, requests, stream))
            thread.start()
            stack.callback(thread.join)
            stack.callback(requests.put, None)
            stack.callback(stream.cancel)

    def _poll(self, name: str, requests: queue.SimpleQueue, stream: Iterator[model.PollTaskResponse]) -> None:
        try:
            while True:
                requests.put(model.PollTaskRequest(task_def_id={"name": name}, client_id="scenario"))
                response = next(stream)
                if response.HasField("result"):
                    self.claimed.append(response.result)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.CANCELLED:
                raise

    def compare(self, program: Program, scenarios: int) -> Counter[Fate]:
        """Plays random scenarios of a program, and counts their fates. Raises AssertionError for a difference."""
        deployment = Deployment([program.workflow])
        deployment.register(self.config)
        steps = {name: function for name, function in deployment.task_functions().items() if name.startswith("flow")}
        fates = Counter[Fate]()
        with Search(0) as search, ReadyWorkers(steps, self.server.now, heartbeat_timeout=0):
            for number in range(scenarios):
                scenario = RandomScenario(search, f"{program.seed}/{number}")
                try:
                    program.test(World(scenario))
                    Performance(self, program).play(scenario, search.start_ms)
                except BaseException as error:
                    error.add_note(f"{program.source}\n{tell(scenario.lines, scenario.started)}")
                    raise
                fates.update(line.move.fate for line in scenario.lines)
        return fates


class Performance:
    """One scenario on the server."""

    def __init__(self, stage: Stage, program: Program) -> None:
        self._stage = stage
        self._run = stage.client.start(program.workflow)
        self._ids: dict[str, model.WfRunId] = {}

    def play(self, scenario: RandomScenario, now_ms: int) -> None:
        try:
            for line, moment in zip(scenario.lines, scenario.moments, strict=True):
                if line.time_ms > now_ms:
                    self._await(None)
                    self._stage.server.skip(timedelta(milliseconds=line.time_ms - now_ms), patience=0.001)
                    now_ms = line.time_ms
                if line.move.fate is not Fate.EXPIRES:
                    self._act(line, moment)
            self._await(scenario.moment())
            expected = scenario.started[0]
            if expected.status != "RUNNING":
                assert end_of(self._run) == end_of(WorldRun(scenario, expected))
            if expected.status == "ERROR" and not can_rescue(expected):
                with pytest.raises(Conflict):
                    self._run.rescue()
        finally:
            with contextlib.suppress(Conflict):  # it has ended
                self._run.cancel(force=True)
            for scheduled in self._attempts().values():
                self._report(scheduled, Fate.STOPS_BEFORE)

    def _act(self, line: Line, moment: Moment) -> None:
        fate, subject, *_ = line.move
        if fate in ERRORS and label_of(subject) not in moment.attempts:  # the server has stopped its retry by itself
            return
        self._await(moment)
        run = self._stage.client.run_by_id(run_name(self._ids[line.run.version.workflow.name]))
        if fate in ERRORS:
            self._report(self._attempts()[label_of(subject)], fate)
        elif fate is Fate.CANCELLED:
            run.cancel()
        elif fate is Fate.DISMISSED:
            [form] = [form for form in run.user_tasks() if form.is_open]
            form.cancel()
        elif fate is Fate.RESCUED:
            run.rescue()
        elif fate is Fate.ARRIVES and subject.event.is_answer:
            [form] = [form for form in run.user_tasks() if form.is_open]
            form.complete("ada", {"text": "yes"})
        elif fate is Fate.ARRIVES:
            run.send_event(subject.label, subject.label)

    def _attempts(self) -> dict[str, model.ScheduledTask]:
        own = [task for task in self._stage.claimed[:] if run_name(task.task_run_id.wf_run_id).startswith(self._run.id)]
        by_label = {task.variables[0].value.str: task for task in own}
        assert len(by_label) == len(own), "two attempts of a call are open at once"
        return by_label

    def _report(self, scheduled: model.ScheduledTask, fate: Fate) -> None:
        self._stage.claimed.remove(scheduled)
        report = model.ReportTaskRun(task_run_id=scheduled.task_run_id, attempt_number=scheduled.attempt_number)
        report.time.GetCurrentTime()
        if ERRORS[fate] is None:
            report.status = model.TASK_SUCCESS
            report.output.CopyFrom(scheduled.variables[0].value)
        elif fate is Fate.RAISES:
            report.status = model.TASK_EXCEPTION
            report.exception.name = "declined"
        else:
            report.status = model.TASK_FAILED
            report.error.type = model.TASK_ERROR
        if ERRORS[fate] is not None:
            advice = RetryAdvice(is_final=fate not in (Fate.REPEATS, Fate.RUNS_BESIDE_RETRY))
            report.MergeFromString(describe(ERRORS[fate]) + advice.SerializeToString())
        self._stage.stub.ReportTask(report)

    def _await(self, expected: Moment | None) -> None:
        """Waits until no activation is open, and the server agrees with the world."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        previous = None
        while True:
            statuses, nodes = self._read_tree()
            moment = Moment(set(self._attempts()), statuses)
            is_busy = any(node.node_name == "@activation" and node.status == model.RUNNING for node in nodes)
            is_steady = len(statuses) == 1 or nodes == previous  # a child learns of its cancellation by a message
            if is_steady and not is_busy and expected in (None, moment):
                return
            assert time.monotonic() < deadline, f"the server has {moment}, and the world {expected}"
            time.sleep(0.1 if nodes == previous and not is_busy else 0.015)
            previous = nodes

    def _read_tree(self) -> tuple[dict[str, str], list[model.NodeRun]]:
        statuses = {}
        nodes = []
        ids = [self._run.wf_run_id]
        for id in ids:
            own = self._stage.stub.ListNodeRuns(model.ListNodeRunsRequest(wf_run_id=id, limit=1000)).results
            run = self._stage.stub.GetWfRun(id)
            statuses[run.wf_spec_id.name] = model.LHStatus.Name(run.status)
            self._ids[run.wf_spec_id.name] = id
            ids += [node.run_child_wf.child_wf_run_id for node in own if node.HasField("run_child_wf")]
            nodes += own if run.status == model.RUNNING else []
        return statuses, nodes


def end_of(run: WorldRun) -> object:
    try:
        return run.result()
    except RunFailed as failed:
        return failed.status, failed.classes[0] if failed.status == "ERROR" else failed.name
