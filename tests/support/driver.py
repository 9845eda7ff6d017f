"""Runs servers, clients and workers for tests.

Runs under the published client and under our own SDK: imports only `littlehorse`, `grpc`, this folder and
the standard library.
"""

import asyncio
import os
import re
import signal
import subprocess
import threading
import time
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

import grpc
from google.protobuf.empty_pb2 import Empty

from littlehorse import create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.model import (
    LHStatus,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    NodeRun,
    PollTaskRequest,
    RunWfRequest,
    ScheduledTask,
    TaskDefId,
    TaskRun,
    VariableId,
    VariableValue,
    WfRun,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import LHTaskWorker
from littlehorse.workflow import Workflow, WorkflowThread

ROOT = Path(__file__).resolve().parents[2]
# The build under test; `LH_BINARY` names the `lh` of another one.
LH = os.environ.get("LH_BINARY", str(ROOT / ".venv/bin/lh"))
DEADLINE_SECONDS = 30.0
# Short enough for a test to notice a state that lasts a second.
GROWN_PAUSE_SECONDS_MAX = 0.1
# A server on any free port (`:0`) also takes free ports for these. With a fixed port it would take the default ones.
ANY_PORTS = {"LHS_HEALTH": "127.0.0.1:0", "LHS_DASHBOARD": "127.0.0.1:0"}
T = TypeVar("T")


def eventually(look: Callable[[], T | None], what: str, seconds: float = DEADLINE_SECONDS, pause: float = 0.01) -> T:
    """Calls `look` until it returns a true value and returns that; fails with `what` when the deadline has passed.

    In a long wait, the pause grows to a tenth of the time so far, because each look costs processor time.
    """
    began = time.monotonic()
    while True:
        found = look()
        if found:
            return found
        waited = time.monotonic() - began
        assert waited < seconds, f"within {seconds} s: {what}"
        threading.Event().wait(max(pause, min(waited / 10, GROWN_PAUSE_SECONDS_MAX)))


class HangingServer(Exception):
    """A server that was killed because it neither became ready nor exited."""


class ServerProcess:
    """`lh server start` as a child process; it can be restarted on its data directory."""

    # Time limit of a start. A server that copies the data of another one needs more.
    start_seconds = DEADLINE_SECONDS
    # The `lh` of the next start.
    program = LH

    def __init__(self, data_dir: Path, *arguments: str) -> None:
        self.data_dir = data_dir
        self.arguments = arguments
        self.environment: dict[str, str] = {}
        self.address = ""
        self._process: subprocess.Popen[str] | None = None
        self._drain = threading.Thread()
        self._log_path = data_dir.with_name(data_dir.name + ".log")

    def command(self) -> list[str]:
        """The command line of the server."""
        listen = self.address or "127.0.0.1:0"
        return [self.program, "server", "start", "--data-dir", str(self.data_dir), "--listen", listen, *self.arguments]

    def start(self) -> str:
        """Starts the server on its previous port, if any, waits for its `ready` line and returns its HOST:PORT.

        A server that neither becomes ready nor exits is killed after `start_seconds`.
        """
        with self._log_path.open("a") as log:
            environment = os.environ | (ANY_PORTS if self.address else {}) | self.environment
            self._process = subprocess.Popen(
                self.command(), stdout=subprocess.PIPE, stderr=log, text=True, env=environment
            )
        output = self._process.stdout
        assert output is not None
        timed_out = threading.Event()

        def give_up() -> None:
            timed_out.set()
            self._kill_process()

        watchdog = threading.Timer(self.start_seconds, give_up)
        watchdog.daemon = True
        watchdog.start()
        try:
            for line in output:
                ready = re.fullmatch(r"ready (\S+:\d+)", line.strip())
                if ready:
                    self.address = ready[1]
                    # Reads the rest of the output, because the server would block on a full pipe.
                    self._drain = threading.Thread(target=output.read, daemon=True)
                    self._drain.start()
                    return self.address
        finally:
            watchdog.cancel()
        output.close()
        code = self._process.wait(timeout=DEADLINE_SECONDS)
        if timed_out.is_set():
            raise HangingServer(f"the server neither started nor ended within {self.start_seconds} s:\n{self.log()}")
        raise AssertionError(f"the server ended with {code} before it was ready:\n{self.log()}")

    @property
    def process(self) -> subprocess.Popen[str]:
        """The running process."""
        assert self._process is not None, "not started"
        return self._process

    def terminate(self) -> int:
        """Sends SIGTERM and returns the exit code once the server has drained."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(timeout=DEADLINE_SECONDS)
        self._close()
        return code

    def kill(self) -> None:
        """Sends SIGKILL to a running server and waits for its end."""
        if self._process is not None:
            self._kill_process()
            self._process.wait()
            self._close()

    def _kill_process(self) -> None:
        self.process.kill()

    def _close(self) -> None:
        if self._drain.ident is not None:
            self._drain.join()
        assert self.process.stdout is not None
        self.process.stdout.close()

    def threads(self) -> int:
        """Returns the current number of threads; Linux only."""
        return len(list(Path(f"/proc/{self.process.pid}/task").iterdir()))

    def log(self) -> str:
        """Returns what the server has written to standard error."""
        return self._log_path.read_text(errors="replace") if self._log_path.exists() else ""


class EventLoopThread:
    """An asyncio loop on a separate thread. All workers share it because aio channels are bound to one loop."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()

    def run(self, coroutine: Coroutine[Any, Any, T], seconds: float = DEADLINE_SECONDS) -> T:
        """Runs a coroutine to its end on the loop and returns its result."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(seconds)

    def close(self) -> None:
        """Stops the loop."""
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()


async def _cancel(tasks: list["asyncio.Task[None]"]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


class Client:
    """Registers tasks and workflows under unique names, runs them and waits for their results."""

    def __init__(
        self, address: str, loop: EventLoopThread, purpose: str, settings: "dict[str, str] | None" = None
    ) -> None:
        """`settings` are client settings in addition to the address."""
        self.address = address
        host, _, port = address.rpartition(":")
        self.config = LHConfig()
        self.config.load({**(settings or {}), "LHC_API_HOST": host, "LHC_API_PORT": port})
        self.stub = self.config.stub()
        self._loop = loop
        self._suffix = re.sub(r"[^a-z0-9]+", "-", purpose.lower()).strip("-")[:40] + "-" + uuid.uuid4().hex[:8]
        self._workers: list[LHTaskWorker] = []
        self._running: list[asyncio.Task[None]] = []

    def __enter__(self) -> "Client":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for worker in self._workers:
            self.call_soon(worker.stop)
        self._loop.run(_cancel(self._running))

    def is_reached(self) -> bool:
        """Returns whether the server responds; false while the channel still uses the connection to a killed server."""
        try:
            self.stub.GetServerVersion(Empty(), timeout=DEADLINE_SECONDS, wait_for_ready=True)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            return False
        return True

    def call_soon(self, function: Callable[[], Any]) -> None:
        """Calls `function` on the loop that the workers run on."""
        self._loop.loop.call_soon_threadsafe(function)

    def name(self, word: str) -> str:
        """Returns `word` with a suffix that is unique to this client."""
        return f"{word}-{self._suffix}"

    def work(self, word: str, function: Callable[..., Awaitable[Any]]) -> str:
        """Registers the TaskDef of `function`, starts a worker for it and returns the TaskDef's name."""
        name = self.register(word, function)
        self.serve(name, function)
        return name

    def register(self, word: str, function: Callable[..., Awaitable[Any]]) -> str:
        """Registers the TaskDef of `function` and returns its name."""
        name = self.name(word)
        LHTaskWorker(function, name, self.config).register_task_def()
        return name

    def serve(self, task_def: str, function: Callable[..., Awaitable[Any]]) -> None:
        """Starts a worker for an existing TaskDef."""
        worker = LHTaskWorker(function, task_def, self.config)
        self._workers.append(worker)

        async def start() -> None:
            self._running.append(asyncio.ensure_future(worker.start()))

        self._loop.run(start())

    def take(self, task_def: str) -> ScheduledTask:
        """Polls the next task of a TaskDef without a worker; the test reports it."""
        is_delivered = threading.Event()

        def polls() -> Iterator[PollTaskRequest]:
            yield PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id="by-hand")
            # The end of the requests would withdraw the poll (04/TW-34f).
            is_delivered.wait(DEADLINE_SECONDS)

        task: ScheduledTask = next(iter(self.stub.PollTask(polls(), timeout=DEADLINE_SECONDS))).result
        is_delivered.set()
        return task

    def deploy(self, word: str, entrypoint: Callable[[WorkflowThread], None]) -> str:
        """Compiles and registers a workflow; returns its name."""
        create_workflow_spec(Workflow(self.name(word), entrypoint), self.config)
        return self.name(word)

    def start(self, wf_spec: str, id: str | None = None, **variables: Any) -> WfRun:
        """Calls RunWf with Python values as variables."""
        values = {
            name: value if isinstance(value, VariableValue) else to_variable_value(value)
            for name, value in variables.items()
        }
        return self.stub.RunWf(RunWfRequest(wf_spec_name=wf_spec, id=id, variables=values), timeout=DEADLINE_SECONDS)

    def wait(self, run: WfRun | WfRunId, status: "LHStatus" = LHStatus.COMPLETED) -> WfRun:
        """Waits until the WfRun has this status; fails at once if it ended with another one."""
        wf_run_id = run.id if isinstance(run, WfRun) else run

        def reached() -> WfRun | None:
            now: WfRun = self.stub.GetWfRun(wf_run_id)
            ends = (LHStatus.COMPLETED, LHStatus.ERROR, LHStatus.EXCEPTION)
            if now.status != status and now.status in ends:
                raise AssertionError(f"{LHStatus.Name(now.status)} instead of {LHStatus.Name(status)}: {now}")
            return now if now.status == status else None

        return eventually(reached, f"{wf_run_id.id} is {LHStatus.Name(status)}")

    def run(self, wf_spec: str, status: "LHStatus" = LHStatus.COMPLETED, **variables: Any) -> WfRun:
        """Starts a WfRun and waits until it has this status."""
        return self.wait(self.start(wf_spec, **variables), status)

    def node_runs(self, run: WfRun) -> list[NodeRun]:
        """Returns all NodeRuns of thread 0, by position."""
        listed = self.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.id)).results
        return sorted(listed, key=lambda node: node.id.position)

    def task_runs(self, run: WfRun) -> list[TaskRun]:
        """Returns all TaskRuns in the order in which they were scheduled."""
        listed = list(self.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.id)).results)
        positions = {node.task.task_run_id.task_guid: node.id.position for node in self.node_runs(run)}
        return sorted(listed, key=lambda task: positions[task.id.task_guid])

    def variable(self, run: WfRun, name: str) -> VariableValue:
        """Returns the value of a variable of thread 0."""
        return self.stub.GetVariable(VariableId(wf_run_id=run.id, thread_run_number=0, name=name)).value

    def variables(self, run: WfRun) -> dict[str, VariableValue]:
        """Returns all variables of thread 0."""
        listed = self.stub.ListVariables(ListVariablesRequest(wf_run_id=run.id)).results
        return {variable.id.name: variable.value for variable in listed}
