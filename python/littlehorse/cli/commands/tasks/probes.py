"""Serves the probes and the metrics of `lh work --health`, for one process or for several (09/E-2351)."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import json
import logging
import os
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Literal

from littlehorse.cli.errors import CliError
from littlehorse.connection.http_server import TEXT_TYPE, PathServer, Response
from littlehorse.worker import Workers
from littlehorse.worker.serving.load import FunctionLoad
from littlehorse.worker.session.claims import number_listeners

URL_FILE = "LH_WORK_URL_FILE"
"""Variable in the environment of a process of a group: the file that gets the URL of its probes once it works."""

LOOP_ANSWER_SECONDS = 3
"""Time in which the event loop must answer a probe."""

PULSE_SECONDS = 2
"""Interval at which the event loop of a process of a group shows that it works."""

ProcessState = Literal["starting", "working", "stopping", "stuck"]

_METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

FUNCTION_METRICS: dict[str, tuple[str, str, Callable[[FunctionLoad], int]]] = {
    "lh_worker_tasks_running": ("gauge", "Attempts that the function has", lambda load: load.running),
    "lh_worker_concurrency": ("gauge", "Attempts that it may execute at a time", lambda load: load.concurrency),
    "lh_worker_limited": ("gauge", "1 while tasks wait only because of that limit", lambda load: load.is_limited),
    "lh_worker_attempts_total": ("counter", "Attempts that have ended", lambda load: load.ended),
    "lh_worker_failures_total": ("counter", "Attempts that have failed or timed out", lambda load: load.failed),
}
"""Type, meaning and value by name. Each has the labels `process` and `task_name`."""


@dataclass(frozen=True, slots=True)
class ProcessStatus:
    """The state of one worker process. Only a restart helps one that is "stuck"."""

    state: ProcessState
    problems: list[str] = field(default_factory=list)
    functions: dict[str, FunctionLoad] = field(default_factory=dict)
    processor_seconds: float = 0

    @property
    def is_ready(self) -> bool:
        """Whether it takes tasks for all its functions."""
        return self.state == "working" and not self.problems

    @classmethod
    def from_json(cls, text: bytes) -> ProcessStatus:
        """Reads the response of `/status` of a single process."""
        [fields] = json.loads(text)
        functions = {name: FunctionLoad(**load) for name, load in fields.pop("functions").items()}
        return cls(functions=functions, **fields)


PROCESS_METRICS: dict[str, tuple[str, str, Callable[[ProcessStatus], float]]] = {
    "lh_worker_ready": ("gauge", "1 while the process takes tasks for all functions", lambda status: status.is_ready),
    "lh_worker_stuck": ("gauge", "1 while only a restart helps it", lambda status: status.state == "stuck"),
    "lh_worker_cpu_seconds_total": ("counter", "Its processor time", lambda status: status.processor_seconds),
}
"""The same for the metrics with only the label `process`."""


@dataclass(frozen=True, slots=True)
class ProcessFiles:
    """The files through which a process of a group informs its supervisor."""

    url: Path
    """Has the URL of its probes once it works. Its event loop touches the file once in PULSE_SECONDS."""

    @property
    def workers(self) -> Path:
        """Has the numbers under which it claims attempts."""
        return self.url.with_suffix(".workers")

    @property
    def retiring(self) -> Path:
        """Exists once it wants to be replaced."""
        return self.url.with_suffix(".retiring")

    @property
    def replaced(self) -> Path:
        """Exists once the supervisor has given its place to a successor."""
        return self.url.with_suffix(".replaced")

    def add_worker(self, number: int) -> None:
        """Appends to `workers`."""
        with contextlib.suppress(FileNotFoundError), self.workers.open("a") as file:  # the supervisor may be gone
            print(number, file=file)

    def worker_numbers(self) -> list[int]:
        """Reads `workers`."""
        return [int(word) for word in self.workers.read_text().split()] if self.workers.exists() else []

    def remove(self) -> None:
        """Deletes the files."""
        for path in (self.url, self.workers, self.retiring, self.replaced):
            path.unlink(missing_ok=True)


class OwnStatus:
    """The status of this process. Probes read it from their threads. A process of a group has a `url_file`."""

    def __init__(self, url_file: str | None) -> None:
        self.is_in_group = url_file is not None
        self.url = ""
        self._files = None if url_file is None else ProcessFiles(Path(url_file))
        if self._files is not None:
            number_listeners.append(self._files.add_worker)
        self._running: tuple[Workers, asyncio.AbstractEventLoop] | None = None
        self._is_stopping = False

    def on_started(self, workers: Workers) -> None:
        """Must be called in the event loop of the workers once they have started."""
        self._running = workers, asyncio.get_running_loop()

    def on_ready(self) -> None:
        """Must be called when they have reached their server."""
        if self._files is not None:
            unfinished = self._files.url.with_suffix(".new")
            unfinished.write_text(self.url)
            unfinished.replace(self._files.url)
            self._pulse(self._files)

    def _pulse(self, files: ProcessFiles) -> None:
        asyncio.get_running_loop().call_later(PULSE_SECONDS, self._pulse, files)
        with contextlib.suppress(FileNotFoundError):  # without the file, the supervisor expects no pulse
            os.utime(files.url)

    def on_retiring(self) -> None:
        """Must be called when another process should take their place."""
        if self._files is not None:
            with contextlib.suppress(FileNotFoundError):  # the process is then replaced after its end
                self._files.retiring.touch()

    def awaits_successor(self) -> bool:
        """Returns whether this process has a place in a group that no other has taken."""
        return self._files is not None and not self._files.replaced.exists()

    def on_stopping(self) -> None:
        """Must be called when they begin to stop. A restart would then only cut their last tasks short."""
        self._is_stopping = True

    def read(self) -> list[ProcessStatus]:
        """Returns the status. It asks the event loop, and so finds out whether that is blocked."""
        if self._running is None or self._is_stopping:
            state: ProcessState = "stopping" if self._is_stopping else "starting"
            return [ProcessStatus(state, processor_seconds=time.process_time())]
        workers, loop = self._running
        status: concurrent.futures.Future[ProcessStatus] = concurrent.futures.Future()
        loop.call_soon_threadsafe(lambda: status.set_result(_status_of(workers)))
        try:
            return [status.result(LOOP_ANSWER_SECONDS)]
        except TimeoutError:
            problem = f"its event loop has not answered for {LOOP_ANSWER_SECONDS} s"
            return [ProcessStatus("stuck", [problem], processor_seconds=time.process_time())]


def _status_of(workers: Workers) -> ProcessStatus:
    problems = [f"{name}: {problem}" for name, problem in workers.problems().items()]
    return ProcessStatus("stuck" if workers.is_stuck() else "working", problems, workers.load(), time.process_time())


@contextlib.contextmanager
def serving_probes(address: tuple[str, int], read: Callable[[], Sequence[ProcessStatus]]) -> Iterator[str]:
    """Serves the status of processes during a block, and yields the URL. Raises CliError."""
    paths: dict[str, Callable[[], Response]] = {
        "/liveness": lambda: _verdict(read(), lambda status: status.state != "stuck"),
        "/readiness": lambda: _verdict(read(), lambda status: status.is_ready),
        "/metrics": lambda: (HTTPStatus.OK, _METRICS_TYPE, _exposition(read()).encode()),
        "/status": lambda: (HTTPStatus.OK, "application/json", json.dumps(list(map(asdict, read()))).encode()),
    }
    try:
        server = PathServer("health port", *address, paths, logging.getLogger(__name__))
    except OSError as error:
        raise CliError(f"--health cannot listen on {address[0]}:{address[1]}: {error.strerror or error}.") from error
    server.start()
    try:
        yield server.url
    finally:
        server.close()


def _verdict(statuses: Sequence[ProcessStatus], is_well: Callable[[ProcessStatus], bool]) -> Response:
    lines = []
    for number, status in enumerate(statuses, 1):
        if not is_well(status):
            lines += [f"Process {number} is {status.state}", *status.problems]
    code = HTTPStatus.INTERNAL_SERVER_ERROR if lines else HTTPStatus.OK
    return code, TEXT_TYPE, "\n".join(lines or ["OK!"]).encode()


def _exposition(statuses: Sequence[ProcessStatus]) -> str:
    """Returns the metrics in the text format of Prometheus, whose library the package without the server lacks."""
    lines = []
    for metric, (kind, meaning, of_process) in PROCESS_METRICS.items():
        lines += [f"# HELP {metric} {meaning}", f"# TYPE {metric} {kind}"]
        for number, status in enumerate(statuses, 1):
            lines.append(f'{metric}{{process="{number}"}} {float(of_process(status))}')
    for metric, (kind, meaning, of_function) in FUNCTION_METRICS.items():
        lines += [f"# HELP {metric} {meaning}", f"# TYPE {metric} {kind}"]
        for number, status in enumerate(statuses, 1):
            for name, load in status.functions.items():
                lines.append(f'{metric}{{process="{number}",task_name={json.dumps(name)}}} {float(of_function(load))}')
    return "\n".join(lines) + "\n"
