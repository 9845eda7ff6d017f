"""A workload with messages between shards, its ledger, and servers on free ports for restores and recoveries.

An order waits for a correlated event, then runs a task of which a limit allows few at a time.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc

from littlehorse import _core
from littlehorse._connection.admin.admin_pb2 import Limit, ListLimitUseRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import (
    CorrelatedEventConfig,
    ExternalEventDefId,
    LHStatus,
    LittleHorseStub,
    PollTaskRequest,
    PutCorrelatedEventRequest,
    PutExternalEventDefRequest,
    PutTaskDefRequest,
    ReportTaskRun,
    RunWfRequest,
    ScheduledTask,
    SearchWfRunRequest,
    TaskDefId,
    TaskStatus,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import WorkflowThread
from tests.faults.backups import run_lh
from tests.faults.soak import specs
from tests.faults.tracing import SMALL_SEGMENTS
from tests.server.cluster.live.probe import ALONE
from tests.server.cluster.live.servers import MEMORY
from tests.support.driver import ServerProcess, eventually

EVENT, TASK, LIMIT = "paid", "ship", "trucks"
PERMITS = 2
SECONDS = 180.0
"""Limit of every wait, for several servers on a busy machine."""
CALL_SECONDS = 20.0
TASK_SECONDS = 3600


def _order(thread: WorkflowThread) -> None:
    thread.wait_for_event(EVENT, correlation_id=thread.declare_str("key"))
    thread.execute(TASK, timeout_seconds=TASK_SECONDS)


def shard_of(root: str, shards: int) -> int:
    """Returns the shard of a run, or of `paid/KEY`, in a cluster that has not split."""
    return _core.shard_of("default", root, shards)


def retried(call: Callable[[], Any]) -> Any:
    """Repeats a call while servers elect leaders. ALREADY_EXISTS is the success of an earlier attempt."""

    def attempt() -> list[Any] | None:
        try:
            return [call()]
        except grpc.RpcError as error:
            if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                return None
            if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED and "has no leader" in error.details():
                return None
            if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
                raise
            return [None]

    return eventually(attempt, "the call succeeds", SECONDS)[0]


class Ledger:
    """Calls one server at a time, and records what was acknowledged."""

    def __init__(self) -> None:
        self.started: list[str] = []
        self.paid: set[str] = set()
        self.shipped: Counter[str] = Counter()
        self._channel: grpc.Channel | None = None

    def connect(self, server: ServerProcess) -> None:
        """Uses this server from now on."""
        self.close()
        self._channel = grpc.insecure_channel(server.address, options=ALONE)
        self.stub, self.admin = LittleHorseStub(self._channel), AdminClient(self._channel)

    def close(self) -> None:
        """Closes the connection."""
        if self._channel is not None:
            self._channel.close()

    def deploy(self, workflow: str = "order") -> None:
        """Puts the definitions."""
        config = CorrelatedEventConfig()
        event = PutExternalEventDefRequest(name=EVENT, correlated_event_config=config)
        retried(lambda: self.stub.PutExternalEventDef(event))
        retried(lambda: self.stub.PutTaskDef(PutTaskDefRequest(name=TASK)))
        retried(lambda: self.stub.PutWfSpec(specs.wf_spec(workflow, _order)))
        retried(lambda: self.admin.call("PutLimit", Limit(name=LIMIT, task=TASK, running=PERMITS), SECONDS))

    def start(self, *runs: str, workflow: str = "order") -> None:
        """Starts orders, each with its id as the key."""
        for run in runs:
            request = RunWfRequest(wf_spec_name=workflow, id=run, variables={"key": VariableValue(str=run)})
            retried(lambda request=request: self.stub.RunWf(request, timeout=CALL_SECONDS))  # type: ignore[misc]
            self.started.append(run)

    def pay(self, *runs: str) -> None:
        """Puts the events of orders."""
        for run in runs:
            event = PutCorrelatedEventRequest(key=run, external_event_def_id=ExternalEventDefId(name=EVENT))
            retried(lambda event=event: self.stub.PutCorrelatedEvent(event, timeout=CALL_SECONDS))  # type: ignore[misc]
            self.paid.add(run)

    @contextlib.contextmanager
    def load(self, prefix: str) -> Iterator[None]:
        """Starts and pays orders during the block."""
        is_over = threading.Event()

        def work() -> None:
            for number in itertools.takewhile(lambda _: not is_over.wait(0.05), itertools.count()):
                self.start(f"{prefix}-{number}")
                if number % 2:
                    self.pay(f"{prefix}-{number}")

        with ThreadPoolExecutor(1) as pool:
            working = pool.submit(work)
            try:
                yield
            finally:
                is_over.set()
            working.result()

    def take(self) -> ScheduledTask:
        """Polls the next task."""
        is_delivered = threading.Event()

        def polls() -> Iterator[PollTaskRequest]:
            yield PollTaskRequest(task_def_id=TaskDefId(name=TASK), client_id="ledger")
            is_delivered.wait(SECONDS)

        try:
            task: ScheduledTask = next(iter(self.stub.PollTask(polls(), timeout=SECONDS))).result
        finally:
            is_delivered.set()
        return task

    def report(self, task: ScheduledTask) -> None:
        """Reports the success of a task."""
        report = ReportTaskRun(task_run_id=task.task_run_id, status=TaskStatus.TASK_SUCCESS, output=VariableValue())
        report.time.GetCurrentTime()
        retried(lambda: self.stub.ReportTask(report, timeout=CALL_SECONDS))
        self.shipped[task.task_run_id.wf_run_id.id] += 1

    def runs(self, status: LHStatus | None = None) -> set[str]:
        """Returns the runs that the server finds."""
        found: set[str] = set()
        request = SearchWfRunRequest(limit=1000, status=status)
        while True:
            page = retried(lambda: self.stub.SearchWfRun(request, timeout=CALL_SECONDS))
            found.update(id.id for id in page.results)
            if not page.bookmark:
                return found
            request.bookmark = page.bookmark

    def finish(self, unpaid: Collection[str]) -> None:
        """Pays these orders, and ships all that are open. Each has its task once, and no permit is left."""
        open_runs, before = self.runs(LHStatus.RUNNING), self.shipped.copy()
        self.pay(*unpaid)
        for _ in open_runs:
            self.report(self.take())
        assert self.shipped - before == Counter(open_runs)
        for run in open_runs:
            id = WfRunId(id=run)
            assert retried(lambda id=id: self.stub.GetWfRun(id)).status == LHStatus.COMPLETED  # type: ignore[misc]
        eventually(lambda: self.permits() == (0, 0), "all permits have returned", SECONDS)

    def permits(self) -> tuple[int, int]:
        """Returns how many tasks have a permit, and how many wait for one."""
        use = retried(lambda: self.admin.call("ListLimitUse", ListLimitUseRequest(), CALL_SECONDS))
        [rows] = [value for field, value in use.ListFields() if field.message_type] or [[]]
        return sum(row.running for row in rows), sum(row.waiting for row in rows)


class Servers(contextlib.ExitStack):
    """Starts servers in one folder, and kills them at the end of the block."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder

    def start(self, name: str, *arguments: str, has_small_log: bool = True) -> ServerProcess:
        """Starts a server on the directory with this name."""
        server = ServerProcess(self.folder / name, *MEMORY, "--split", "off", *arguments)
        server.environment, server.start_seconds = SMALL_SEGMENTS if has_small_log else {}, SECONDS
        self.callback(server.kill)
        server.start()
        return server

    def restore(self, backup: Path | str, name: str, count: int, *options: str) -> list[ServerProcess]:
        """Fills and starts a cluster with `lh backups restore`. Each server gets the addresses of the earlier ones."""
        plan = self.folder / f"{name}.plan"
        rows = json.loads(
            run_lh("backups", "restore", backup, plan, "--servers", str(count), *options, "--output", "json")
        )["servers"]
        servers: list[ServerProcess] = []
        for number, row in enumerate(rows, 1):
            data_dir = self.folder / f"{name}-{number}"
            run_lh("backups", "restore", backup, data_dir, "--plan", plan, "--server", str(number))
            assert stored(data_dir) == set(row["shards"])
            others = ("--servers", ",".join(server.address for server in servers)) if servers else ()
            servers.append(self.start(data_dir.name, *others))
        return servers


def stored(data_dir: Path) -> set[int]:
    """Returns the run shards of which a directory has a store."""
    return {int(path.name) for path in (data_dir / "shards").iterdir() if path.name.isdigit()}
