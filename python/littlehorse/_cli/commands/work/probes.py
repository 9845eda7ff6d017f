"""Serves the probes and the metrics of `lh work --health`, for one process or for several (09/E-2351)."""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from http import HTTPStatus
from typing import Literal, NamedTuple

from littlehorse._cli.errors import CliError
from littlehorse._connection.http_server import TEXT_TYPE, PathServer, Response
from littlehorse._process.loggers import logger_of

ProcessState = Literal["starting", "working", "stopping", "stuck"]

_METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class _FunctionMetric(NamedTuple):
    """A metric with the labels `process` and `task_name`."""

    kind: str
    meaning: str
    field: str
    """The field of `FunctionLoad` that has its value."""


FUNCTION_METRICS: dict[str, _FunctionMetric] = {
    "lh_worker_tasks_running": _FunctionMetric("gauge", "Attempts that the function has", "running"),
    "lh_worker_concurrency": _FunctionMetric("gauge", "Attempts that it may execute at a time", "concurrency"),
    "lh_worker_limited": _FunctionMetric("gauge", "1 while tasks wait only because of that limit", "is_limited"),
    "lh_worker_attempts_total": _FunctionMetric("counter", "Attempts that have ended", "ended"),
    "lh_worker_failures_total": _FunctionMetric("counter", "Attempts that have failed or timed out", "failed"),
}


@dataclass(frozen=True, slots=True)
class ProcessStatus:
    """The state of one worker process. A "stuck" process recovers only by a restart."""

    state: ProcessState
    problems: list[str] = field(default_factory=list)
    functions: dict[str, dict[str, int]] = field(default_factory=dict)
    processor_seconds: float = 0

    @property
    def is_ready(self) -> bool:
        """Whether it takes tasks for all its functions."""
        return self.state == "working" and not self.problems

    @property
    def is_blocked(self) -> bool:
        """Whether its event loop has not answered. Only the loop fills in `functions`, so they are missing then."""
        return self.state == "stuck" and not self.functions


class _ProcessMetric(NamedTuple):
    """A metric with the label `process`."""

    kind: str
    meaning: str
    read: Callable[[ProcessStatus], float]


PROCESS_METRICS: dict[str, _ProcessMetric] = {
    "lh_worker_ready": _ProcessMetric(
        "gauge", "1 while the process takes tasks for all functions", lambda status: status.is_ready
    ),
    "lh_worker_stuck": _ProcessMetric(
        "gauge", "1 while only a restart helps it", lambda status: status.state == "stuck"
    ),
    "lh_worker_cpu_seconds_total": _ProcessMetric(
        "counter", "Its processor time", lambda status: status.processor_seconds
    ),
}


@contextlib.contextmanager
def serving_probes(address: tuple[str, int] | None, read: Callable[[], Sequence[ProcessStatus]]) -> Iterator[None]:
    """Serves the status of processes during a block, if there is an address. Raises CliError."""
    if address is None:
        yield
        return
    paths: dict[str, Callable[[], Response]] = {
        "/liveness": lambda: _verdict(read(), lambda status: status.state != "stuck"),
        "/readiness": lambda: _verdict(read(), lambda status: status.is_ready),
        "/metrics": lambda: Response(HTTPStatus.OK, _METRICS_TYPE, _exposition(read()).encode()),
        "/status": lambda: Response(HTTPStatus.OK, "application/json", json.dumps(list(map(asdict, read()))).encode()),
    }
    try:
        server = PathServer("health port", *address, paths, logger_of(__name__))
    except OSError as error:
        raise CliError(f"--health cannot listen on {address[0]}:{address[1]}: {error.strerror or error}.") from error
    server.start()
    print(f"Probes and metrics are at {server.url}", file=sys.stderr, flush=True)
    try:
        yield
    finally:
        server.close()


def _verdict(statuses: Sequence[ProcessStatus], is_well: Callable[[ProcessStatus], bool]) -> Response:
    lines = []
    for number, status in enumerate(statuses, 1):
        if not is_well(status):
            lines += [f"Process {number} is {status.state}", *status.problems]
    code = HTTPStatus.INTERNAL_SERVER_ERROR if lines else HTTPStatus.OK
    return Response(code, TEXT_TYPE, "\n".join(lines or ["OK!"]).encode())


def _exposition(statuses: Sequence[ProcessStatus]) -> str:
    """Returns the metrics in the text format of Prometheus, whose library the package without the server lacks."""
    lines = []
    for metric, (kind, meaning, of_process) in PROCESS_METRICS.items():
        lines += [f"# HELP {metric} {meaning}", f"# TYPE {metric} {kind}"]
        for number, status in enumerate(statuses, 1):
            lines.append(f'{metric}{{process="{number}"}} {float(of_process(status))}')
    for metric, (kind, meaning, key) in FUNCTION_METRICS.items():
        lines += [f"# HELP {metric} {meaning}", f"# TYPE {metric} {kind}"]
        for number, status in enumerate(statuses, 1):
            for name, load in status.functions.items():
                lines.append(f'{metric}{{process="{number}",task_name={json.dumps(name)}}} {float(load[key])}')
    return "\n".join(lines) + "\n"
