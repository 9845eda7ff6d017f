"""Signals and blocks workers, stops runs, and pauses and restarts the server, while functions record their work.

Two cases are left out, because no worker can prevent an overlap in them (04/E-1450): a function in a thread that
ignores `context.cancelled` has no retries here, and a worker with a pool of processes gets no SIGSTOP.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import signal
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.model import (
    LHStatus,
    ListTaskRunsRequest,
    ResumeWfRunRequest,
    RunWfRequest,
    StopWfRunRequest,
    TaskStatus,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import LH, ROOT, ServerProcess, eventually
from tests.worker.runs import signal_with_children
from tests.worker.soak import tasks
from tests.worker.soak.records import read_calls, violations

TIMEOUT_SECONDS = 2
# Some runs of the functions with a heartbeat timeout have this one, so that only heartbeats reveal a dead worker.
LONG_TIMEOUT_SECONDS = 3600
WITH_HEARTBEATS = ("async", "process")
RETRIES = 200
DRAIN_SECONDS = 0.1
# Longest time without progress.
STUCK_SECONDS = 120.0
# Number of runs of each function that have not ended, at least.
ACTIVE_RUNS = 4
# Pauses and blocked event loops: short ones, those that end just before a timeout, and those that outlast it.
STALLS = ((0.3, 1.2), (TIMEOUT_SECONDS - 0.5, TIMEOUT_SECONDS - 0.2), (TIMEOUT_SECONDS + 0.3, TIMEOUT_SECONDS + 1))
_ENDED = (LHStatus.COMPLETED, LHStatus.ERROR)
_NOT_FAILED = (TaskStatus.TASK_SCHEDULED, TaskStatus.TASK_RUNNING, TaskStatus.TASK_SUCCESS)


@dataclass(frozen=True)
class Plan:
    """Size of a soak. `kill_margin` replaces the margins of the pool, whose kills a busy machine delays."""

    seed: int
    faults: int
    kill_margin: float | None = None
    without_extension: bool = False


@dataclass
class Outcome:
    """What has happened: faults by kind, runs by status, and calls by function."""

    faults: Counter[str] = field(default_factory=Counter)
    runs: Counter[str] = field(default_factory=Counter)
    calls: Counter[str] = field(default_factory=Counter)
    unfinished: int = 0
    violations: list[str] = field(default_factory=list)


class WorkerProcess:
    """`lh work` for the function in the pool, or for all others."""

    def __init__(self, has_pool: bool, log: Path, environment: dict[str, str]) -> None:
        self.has_pool, self._log = has_pool, log
        self._is_killed = False
        chosen = [f"--only={name}" for name in tasks.TASKS if (name == "process") == has_pool]
        options = ["--in-processes=process"] if has_pool else []
        options.append(f"--heartbeat-timeout={TIMEOUT_SECONDS + has_pool}")
        command = [LH, "work", tasks.__name__, f"--drain={DRAIN_SECONDS}", "--concurrency=4", *chosen, *options]
        with log.open("w") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT, env=environment)

    def send(self, number: signal.Signals) -> None:
        """Sends a signal, as soon as the worker is ready."""
        eventually(lambda: "Working on" in self._log.read_text(), f"{self._log} says that it is ready", STUCK_SECONDS)
        assert self.process.poll() is None, f"the worker of {self._log} has ended with {self.process.returncode}"
        self._is_killed |= number == signal.SIGKILL
        if number in (signal.SIGSTOP, signal.SIGCONT):
            signal_with_children(self.process.pid, number)
        else:
            self.process.send_signal(number)

    def wait(self) -> None:
        """Waits for the end of a worker that has got a signal."""
        code = self.process.wait(STUCK_SECONDS)
        assert self._is_killed or code == 0, f"exit code {code}: {self._log.read_text()[-3_000:]}"


class WorkerSoak:
    """One soak in a folder of its own. The seed decides the faults and the tasks, but not their timing."""

    def __init__(self, plan: Plan, folder: Path) -> None:
        self._plan, self._folder = plan, folder
        self._rng, self._task_rng = random.Random(plan.seed), random.Random(f"tasks {plan.seed}")
        self._server = ServerProcess(folder / "data", "--shards", "3")
        self._server.start_seconds = STUCK_SECONDS
        self._port_holder: socket.socket | None = None
        self._config = LHConfig()
        self._workers: list[WorkerProcess] = []
        self._all_workers: list[WorkerProcess] = []
        self._statuses: dict[str, LHStatus] = {}
        self._with_retries: set[str] = set()
        self._outcome = Outcome()
        self._faults: dict[str, Callable[[], object]] = {
            "SIGTERM": partial(self._replace_workers, signal.SIGTERM),
            "SIGINT": partial(self._replace_workers, signal.SIGINT),
            "SIGKILL": partial(self._replace_workers, signal.SIGKILL),
            "paused worker": self._pause_worker,
            "blocked loop": lambda: self._start_run("async", blocks=self._stall()),
            "stopped runs": self._stop_runs,
            "paused server": lambda: self._pause(self._server.process.send_signal),
            "restarted server": self._restart_server,
        }

    def run(self) -> Outcome:
        """Runs the whole soak; raises AssertionError if a worker fails, or if something waits for ever."""
        (self._folder / "records").touch()
        (self._folder / "overruns").mkdir()
        try:
            self._start()
            names: list[str] = []
            for _ in range(self._plan.faults):
                names = names or self._rng.sample(list(self._faults), len(self._faults))  # each once in a round
                self._let_work(self._rng.randint(5, 25))
                self._outcome.faults[names[-1]] += 1
                self._faults[names.pop()]()
            eventually(lambda: not self._active_runs(), "all runs have ended", STUCK_SECONDS)
            self._find_failures()
            for worker in self._workers:
                worker.send(signal.SIGTERM)
            for worker in self._all_workers:
                worker.wait()
        finally:
            for worker in self._all_workers:
                worker.process.kill()
                worker.process.wait()
            self._config.close()
            self._server.kill()
            if self._port_holder is not None:
                self._port_holder.close()
        return self._check()

    def _start(self) -> None:
        host, _, port = self._server.start().rpartition(":")
        self._config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        for name, function in tasks.TASKS.items():
            create_task_def(function, name, self._config)
            for retries, timeout in itertools.product((0, RETRIES), (TIMEOUT_SECONDS, LONG_TIMEOUT_SECONDS)):
                body = partial(_one_task, name, retries, timeout)
                create_workflow_spec(Workflow(f"{name}-{retries}-{timeout}", body), self._config)
        self._workers = [self._new_worker(has_pool) for has_pool in (False, False, True, True)]

    def _new_worker(self, has_pool: bool) -> WorkerProcess:
        host, _, port = self._server.address.rpartition(":")
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("LHC_", "LHW_"))}
        environment |= {"LHC_API_HOST": host, "LHC_API_PORT": port, "SOAK_FOLDER": str(self._folder)}
        if has_pool and self._plan.kill_margin is not None:
            environment["SOAK_LEASE_MARGIN_SECONDS"] = str(self._plan.kill_margin)
        if self._plan.without_extension:
            environment["SOAK_WITHOUT_EXTENSION"] = "1"
        log = self._folder / f"worker-{len(self._all_workers)}.log"
        self._all_workers.append(WorkerProcess(has_pool, log, environment))
        return self._all_workers[-1]

    # ---- runs

    def _call(self, rpc: str, request: Any) -> Any:
        """Calls the server, which may just have been restarted."""
        return getattr(self._config.stub(), rpc)(request, timeout=STUCK_SECONDS, wait_for_ready=True)

    def _start_run(self, name: str, blocks: float = 0, overruns: bool = False) -> str:
        """Starts a run. Its function first `blocks` for these seconds; its first call `overruns` the short timeout."""
        rng, run = self._task_rng, f"{name}-{len(self._statuses)}"
        has_retries = overruns or (name != "unchecked" and not blocks and rng.random() < 0.5)
        is_long = name in WITH_HEARTBEATS and (overruns or rng.random() < 0.5)
        overruns = overruns or (has_retries and not is_long and rng.random() < 0.25)
        seconds = rng.uniform(0, 1.6 if name == "unchecked" else 0.6)
        order = {"run": run, "seconds": seconds, "blocks": blocks, "overruns": overruns}
        variables = {"order": VariableValue(str=json.dumps(order))}
        workflow = f"{name}-{RETRIES if has_retries else 0}-{LONG_TIMEOUT_SECONDS if is_long else TIMEOUT_SECONDS}"
        self._call("RunWf", RunWfRequest(wf_spec_name=workflow, id=run, variables=variables))
        self._statuses[run] = LHStatus.RUNNING
        if has_retries:
            self._with_retries.add(run)
        return run

    def _active_runs(self) -> list[str]:
        for run in [run for run, status in self._statuses.items() if status not in _ENDED]:
            self._statuses[run] = self._call("GetWfRun", WfRunId(id=run)).status
        return [run for run, status in self._statuses.items() if status not in _ENDED]

    def _let_work(self, runs: int) -> None:
        """Replaces the runs that end, until there are this many new ones."""
        goal = len(self._statuses) + runs

        def is_reached() -> bool:
            threading.Event().wait(0.05)  # leaves the processors to the workers
            active = Counter(map(_function_of, self._active_runs()))
            for name in tasks.TASKS:
                for _ in range(ACTIVE_RUNS - active[name]):
                    self._start_run(name)
            return len(self._statuses) >= goal

        eventually(is_reached, f"{runs} more runs have ended", STUCK_SECONDS)

    # ---- faults

    def _stall(self) -> float:
        return self._rng.uniform(*self._rng.choice(STALLS))

    def _replace_workers(self, number: signal.Signals) -> None:
        """Ends one worker of each kind. That with the pool has just begun a long call."""
        mark = self._folder / "overruns" / self._start_run("process", overruns=True)
        busy = eventually(lambda: mark.exists() and mark.read_text(), "a long call has begun", STUCK_SECONDS)
        for position in (self._rng.randrange(2), 2 if int(busy) == self._workers[2].process.pid else 3):
            self._workers[position].send(number)
            self._workers[position] = self._new_worker(self._workers[position].has_pool)

    def _pause(self, send: Callable[[signal.Signals], None], meanwhile: Callable[[], None] = lambda: None) -> None:
        send(signal.SIGSTOP)
        meanwhile()
        threading.Event().wait(self._stall())
        send(signal.SIGCONT)

    def _pause_worker(self) -> None:
        """Its open polls get tasks meanwhile."""

        def start_runs() -> None:
            for name in ("async", "decorated", "checking") * 3:
                self._start_run(name)

        self._pause(self._workers[self._rng.randrange(2)].send, start_runs)

    def _stop_runs(self) -> None:
        """Stops half of the runs, and resumes them when others have ended."""
        stopped = [WfRunId(id=run) for run in self._active_runs()[::2]]
        for rpc, request in (("StopWfRun", StopWfRunRequest), ("ResumeWfRun", ResumeWfRunRequest)):
            for run in stopped:
                try:
                    self._call(rpc, request(wf_run_id=run))
                except grpc.RpcError:
                    if self._call("GetWfRun", run).status not in _ENDED:
                        raise
            self._let_work(self._rng.randint(1, 8))

    def _restart_server(self) -> None:
        """The workers know only one address, so a bound socket keeps other programs from getting the port meanwhile."""
        if self._rng.random() < 0.5:
            self._server.kill()
        else:
            self._server.terminate()
        if self._port_holder is None:
            self._port_holder = socket.socket()
            self._port_holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._port_holder.bind(("127.0.0.1", int(self._server.address.rpartition(":")[2])))
        self._server.start()

    # ---- result

    def _find_failures(self) -> None:
        """Only a run without retries may fail: by a timeout, by a lost server, or by the limit of hand-backs."""
        for run in [run for run, status in self._statuses.items() if status == LHStatus.ERROR]:
            listed = self._call("ListTaskRuns", ListTaskRunsRequest(wf_run_id=WfRunId(id=run))).results
            *overruled, last = sorted(listed, key=lambda task: task.source.task_node.node_run_id.position)
            # A late report may have continued the run since it failed, with another TaskRun (04/E-2812).
            assert all(task.status == TaskStatus.TASK_TIMEOUT for task in overruled), overruled
            has_continued = bool(overruled) and last.status in _NOT_FAILED
            error = last.attempts[-1].error.message
            is_given_up = "too often" in error or "cancelled, because no server responds" in error
            is_explained = has_continued or is_given_up or last.status == TaskStatus.TASK_TIMEOUT
            if run in self._with_retries or not is_explained:
                self._outcome.violations.append(f"{run}: it has failed with {TaskStatus.Name(last.status)} {error}")

    def _check(self) -> Outcome:
        outcome = self._outcome
        with (self._folder / "records").open() as lines:
            calls = read_calls(lines)
        completed = {run for run, status in self._statuses.items() if status == LHStatus.COMPLETED}
        outcome.runs.update(map(LHStatus.Name, self._statuses.values()))
        outcome.calls.update(_function_of(call.run) for call in calls)
        outcome.unfinished = sum(not call.has_ended for call in calls)
        outcome.violations += violations(calls, self._with_retries, completed)
        return outcome


def _one_task(name: str, retries: int, timeout: int, thread: WorkflowThread) -> None:
    thread.execute(name, thread.declare_str("order"), timeout_seconds=timeout, retries=retries)


def _function_of(run: str) -> str:
    return run.partition("-")[0]
