"""Kills servers and workers while limited tasks run, and counts at the workers how many run at the same time."""

from __future__ import annotations

import json
import random
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc

from littlehorse import create_task_def, create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import ListLimitUseRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.config import LHConfig
from littlehorse.durable.limit import Limit
from littlehorse.model import LHStatus, ListTaskRunsRequest, RunWfRequest, VariableValue, WfRunId
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.limits.soak.counts import Attempt, by_customer, most_at_once, most_in_a_period, runs_by_customer
from tests.support.driver import ROOT, ServerProcess, eventually

CUSTOMERS = 5
# An attempt whose worker was killed keeps its permit for this time.
TIMEOUT_SECONDS = 3
# For which part of it an attempt certainly has its permit: it was claimed a little before the worker received it.
CERTAIN_NS = (TIMEOUT_SECONDS - 1) * 1_000_000_000
RETRIES = 100
# Number of tasks that workers receive between two kills.
RECEIVED_MAX = 40
# Longest time without a task.
STUCK_SECONDS = 60.0
# Interval at which the workers get the address again: they also close a connection whose call has only timed out.
RECONNECT_SECONDS = 2.0
# Longest start of a server, which replays all that its stores did not have on the disk when it was killed.
START_SECONDS = 300.0
# Small segments of the log let a shard bring its store to the disk more often, so that restarts replay less.
SEGMENT_BYTES = 1 << 18

BANK = Limit("bank", task="charge", running=6)
CUSTOMER = Limit("customer", task="charge", by="customer", running=2)
MAILS = Limit("mails", task="mail", starts="30/1s")
ORDERS = Limit("orders", workflow="order", by="customer", running=4)


@dataclass(frozen=True)
class Plan:
    """Size of a soak."""

    seed: int
    kills: int
    workers: int = 3
    polls: int = 5
    # Number of runs that have not ended, at least.
    runs: int = 60
    shards: int = 3


@dataclass
class Outcome:
    """What the workers and the server have recorded."""

    server_kills: int = 0
    worker_kills: int = 0
    runs: int = 0
    attempts: int = 0
    # Largest number of tasks or runs that a limit has allowed at the same time, or in a period, by limit.
    most: dict[str, int] = field(default_factory=dict)


async def charge(customer: str) -> str:
    """Takes money from a customer."""
    return customer


async def mail(customer: str) -> str:
    """Writes to a customer."""
    return customer


def order(thread: WorkflowThread) -> None:
    """Charges a customer twice and writes once."""
    customer = thread.declare_str("customer")
    for task in ("charge", "mail", "charge"):
        thread.execute(task, customer, timeout_seconds=TIMEOUT_SECONDS, retries=RETRIES)


class WorkerProcess:
    """A process of workers, with the lines that it has written."""

    def __init__(self, name: str, polls: int, address: str, folder: Path) -> None:
        self._log = folder / f"{name}.log"
        command = [sys.executable, "-m", "tests.server.limits.soak.worker", "charge", "mail", "--name", name]
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                [*command, "--polls", str(polls)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                cwd=ROOT,
            )
        self.lines: list[dict[str, Any]] = []
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        self.connect(address)

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            # The last line of a killed process may be incomplete.
            self.lines.extend(json.loads(line) for line in output if line.endswith("\n"))

    def connect(self, address: str) -> None:
        """Sends the address of the server, which the workers use if they have no connection to it."""
        assert self._process.poll() is None, f"a worker has failed: {self._log.read_text()[-3_000:]}"
        assert self._process.stdin is not None
        self._process.stdin.write(address + "\n")
        self._process.stdin.flush()

    def end(self, kills: bool) -> None:
        """Ends the process, with SIGKILL or by the end of its input."""
        if kills:
            self._process.kill()
        assert self._process.stdin is not None
        self._process.stdin.close()
        code = self._process.wait(30)
        self._reader.join()
        assert kills or code == 0, self._log.read_text()[-3_000:]

    def attempts(self) -> Iterator[Attempt]:
        """Yields what the workers have received. An attempt without a report has its permit until it times out."""
        reported = {line["task"]: line["ns"] for line in self.lines if line["event"] == "reported"}
        for line in self.lines:
            if line["event"] == "received":
                certain = line["ns"] + CERTAIN_NS
                ended = min(reported.get(line["task"], certain), certain)
                yield Attempt(line["run"], line["task_def"], line["customer"], line["ns"], ended)


class LimitSoak:
    """One soak in a folder of its own."""

    def __init__(self, plan: Plan, folder: Path) -> None:
        self._plan, self._folder = plan, folder
        self._rng = random.Random(plan.seed)
        self._server = ServerProcess(folder / "data", "--shards", str(plan.shards))
        self._server.start_seconds = START_SECONDS
        self._server.environment["LH_TEST_LOG_SEGMENT_BYTES"] = str(SEGMENT_BYTES)
        self._workers: list[WorkerProcess] = []
        self._all_workers: list[WorkerProcess] = []
        self._config = LHConfig()
        self._runs: list[str] = []
        self._active: list[str] = []
        self._outcome = Outcome()

    def run(self) -> Outcome:
        """Runs the whole soak; raises AssertionError if a limit is exceeded, or if something waits forever."""
        self._start_server()
        try:
            self._define()
            for _ in range(self._plan.workers):
                self._add_worker()
            # Half of the kills are those of the server, whatever else the seed decides.
            kills = [number % 2 == 0 for number in range(self._plan.kills)]
            self._rng.shuffle(kills)
            for is_server in kills:
                self._start_runs()
                self._wait_received(self._received() + self._rng.randint(1, RECEIVED_MAX))
                self._kill(is_server=is_server)
            self._wait_completed()
            claims = self._claims()
            for worker in self._workers:
                worker.end(kills=False)
            self._workers.clear()
            self._server.terminate()
        finally:
            for worker in self._workers:
                worker.end(kills=True)
            self._server.kill()
        self._count([attempt for worker in self._all_workers for attempt in worker.attempts()], claims)
        return self._outcome

    def _start_server(self) -> None:
        """Starts the server on another free port, so that no client connects to a port that it has lost."""
        self._server.address = ""
        host, _, port = self._server.start().rpartition(":")
        self._config = LHConfig()
        self._config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        for worker in self._workers:
            worker.connect(self._server.address)

    def _define(self) -> None:
        create_task_def(charge, "charge", self._config)
        create_task_def(mail, "mail", self._config)
        create_workflow_spec(Workflow("order", order), self._config)
        with grpc.insecure_channel(self._server.address) as channel:
            for limit in (BANK, CUSTOMER, MAILS, ORDERS):
                AdminClient(channel).call("PutLimit", limit.to_message(), 30)

    def _add_worker(self) -> None:
        name = f"worker-{len(self._all_workers)}"
        self._workers.append(WorkerProcess(name, self._plan.polls, self._server.address, self._folder))
        self._all_workers.append(self._workers[-1])

    def _start_runs(self) -> None:
        """Starts as many runs as have ended since the last time."""
        stub = self._config.stub()
        self._active = [id for id in self._active if stub.GetWfRun(WfRunId(id=id)).status != LHStatus.COMPLETED]
        while len(self._active) < self._plan.runs:
            id, customer = f"run-{len(self._runs)}", f"customer-{self._rng.randrange(CUSTOMERS)}"
            variables = {"customer": VariableValue(str=customer)}
            stub.RunWf(RunWfRequest(wf_spec_name="order", id=id, variables=variables))
            self._runs.append(id)
            self._active.append(id)

    def _received(self) -> int:
        return sum(len(worker.lines) for worker in self._all_workers)

    def _wait_received(self, goal: int) -> None:
        # On a busy machine, runs may end as fast as they are started, so that too few tasks are left for the goal.
        self._wait(lambda: self._received() >= goal, f"the workers have received {goal} tasks", starts_runs=True)

    def _wait(self, condition: Callable[[], bool], what: str, *, starts_runs: bool = False) -> None:
        """Waits for the work of the workers. The error says what runs and waits for each limit."""
        next_connect = time.monotonic() + RECONNECT_SECONDS

        def is_met() -> bool:
            nonlocal next_connect
            if time.monotonic() > next_connect:
                next_connect = time.monotonic() + RECONNECT_SECONDS
                for worker in self._workers:
                    worker.connect(self._server.address)
                if starts_runs:
                    self._start_runs()
            return condition()

        try:
            eventually(is_met, what, STUCK_SECONDS)
        except AssertionError as error:
            with grpc.insecure_channel(self._server.address) as channel:
                uses = AdminClient(channel).call("ListLimitUse", ListLimitUseRequest(), 30).uses
            error.add_note(f"running, waiting: { {use.limit: (use.running, use.waiting) for use in uses} }")
            raise

    def _kill(self, *, is_server: bool) -> None:
        """Kills the server or one of the workers, and starts another one."""
        if is_server:
            self._server.kill()
            self._outcome.server_kills += 1
            self._start_server()
        else:
            self._workers.pop(self._rng.randrange(len(self._workers))).end(kills=True)
            self._outcome.worker_kills += 1
            self._add_worker()

    def _wait_completed(self) -> None:
        """Waits until every run has ended and every permit has returned: nothing waits forever."""
        stub = self._config.stub()
        for id in self._runs:
            is_completed = lambda id=id: stub.GetWfRun(WfRunId(id=id)).status == LHStatus.COMPLETED  # noqa: E731
            self._wait(is_completed, f"{id} has completed")
        with grpc.insecure_channel(self._server.address) as channel:
            admin = AdminClient(channel)

            def uses() -> Any:
                return admin.call("ListLimitUse", ListLimitUseRequest(), 30).uses

            eventually(lambda: not any(use.running or use.waiting for use in uses()), "all permits have returned")

    def _claims(self) -> dict[str, list[int]]:
        """Returns when the server has assigned each attempt, in ns, by TaskDef."""
        stub = self._config.stub()
        claims: dict[str, list[int]] = defaultdict(list)
        for id in self._runs:
            for task in stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=id))).results:
                starts = (attempt.start_time for attempt in task.attempts if attempt.HasField("start_time"))
                claims[task.task_def_id.name] += [start.ToNanoseconds() for start in starts]
        return claims

    def _count(self, attempts: list[Attempt], claims: dict[str, list[int]]) -> None:
        charges = [attempt for attempt in attempts if attempt.task_def == "charge"]
        self._outcome.runs, self._outcome.attempts = len(self._runs), len(attempts)
        self._outcome.most = {
            "bank": most_at_once((attempt.received_ns, attempt.ended_ns) for attempt in charges),
            "customer": max(map(most_at_once, by_customer(charges).values())),
            "mails": most_in_a_period(claims["mail"], 1_000_000_000),
            "orders": max(map(most_at_once, runs_by_customer(attempts).values())),
        }


def excess(outcome: Outcome) -> dict[str, int]:
    """Returns the limits that were exceeded, with the numbers that were counted."""
    allowed = {"bank": 6, "customer": 2, "mails": 30, "orders": 4}
    return {name: most for name, most in outcome.most.items() if most > allowed[name]}
