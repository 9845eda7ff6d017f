"""Log lines of workers in their program."""

import asyncio
import logging
import subprocess
import sys
import threading
from typing import Any

import pytest

import littlehorse.worker
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.logs import Log, TaskFields
from littlehorse.worker import LHTaskWorker, LHTaskWorkerHealth, TaskWorkerHealthReason, blocked_loop
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, config_for, scheduled, serving
from tests.worker.working import NUMBER, TEXT, greet, task_def, text, working


def run_one(function: Any) -> None:
    """Runs one task of the run `run-1` with a worker."""

    async def scenario() -> None:
        async with working(function, task_def(TEXT)) as (server, _):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, text("x"), attempt_number=3))
            await server.until(lambda: bool(server.reports))

    asyncio.run(scenario())


def test_lines_say_which_task_they_are_about(caplog: pytest.LogCaptureFixture) -> None:
    """In their text and as fields; a filter adds the fields to the lines of the task itself."""

    def crash(name: str) -> str:
        logging.getLogger("app").warning("in a thread")
        raise ValueError("boom")

    with caplog.filtering(TaskFields()):
        run_one(crash)
    records: dict[str, Any] = {record.name: record for record in caplog.records if record.levelno >= logging.WARNING}
    error, own = records["littlehorse.worker"], records["app"]
    assert error.getMessage().startswith("Task greet of run run-1, attempt 3: TASK_FAILED\nTraceback")
    for record in (error, own):
        assert (record.task_def_name, record.wf_run_id, record.attempt_number) == ("greet", "run-1", 3)
    assert {record.name.partition(".")[0] for record in caplog.records} <= {"littlehorse", "app", "LHConfig", "asyncio"}


FORMER_NAMES = """
import logging, logging.config, sys
from littlehorse.logs import Log
worker, connection = Log("worker", former="LHTaskWorker"), Log("worker.connection", former="LHConnection")
out = {"class": "logging.StreamHandler", "stream": "ext://sys.stdout", "formatter": "f"}
base = {"version": 1, "formatters": {"f": {"format": "%(message)s"}}, "handlers": {"out": out}}
logging.config.dictConfig(base | {"loggers": {sys.argv[1]: {"level": "ERROR", "handlers": ["out"]}}})
for log in (worker, connection):
    log.warning("no")
    log.error("%s", log.name)
"""


@pytest.mark.parametrize(
    ("configured", "lines"),
    [
        ("littlehorse", ["littlehorse.worker", "littlehorse.worker.connection"]),
        ("LHTaskWorker", ["LHTaskWorker"]),
        ("LHConnection", ["LHConnection"]),
    ],
)
def test_former_names_can_be_configured(configured: str, lines: list[str]) -> None:
    """By level and handlers, also with a configuration that disables loggers it does not name, as is the default."""
    command = [sys.executable, "-c", FORMER_NAMES, configured]
    result = subprocess.run(command, check=True, capture_output=True, text=True, timeout=60)
    assert result.stdout.split() == lines


def test_levels_of_former_names(caplog: pytest.LogCaptureFixture) -> None:
    """A program that disabled a logger by its former name gets none of its lines."""
    former = logging.getLogger("LHTaskWorker")
    former.setLevel(logging.CRITICAL)
    try:
        Log("worker", former="LHTaskWorker").error("silenced")
    finally:
        former.setLevel(logging.NOTSET)
    assert caplog.records == []


def test_a_worker_that_cannot_start_says_so(caplog: pytest.LogCaptureFixture) -> None:
    """09/PY-29: in the log and in its health, because its asyncio task is often not awaited."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def(NUMBER))) as server:
            config = config_for(server)
            worker = LHTaskWorker(greet, "greet", config)
            with pytest.raises(TaskSchemaMismatchException):
                await worker.start()
            assert worker.health() == LHTaskWorkerHealth(False, TaskWorkerHealthReason.UNHEALTHY)
            await config.aclose()

    asyncio.run(scenario())
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert "Worker of greet: it cannot start and takes no tasks: TaskSchemaMismatchException" in error.getMessage()


def test_a_blocked_event_loop_is_logged_once(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-38: with the blocking task and the line that it is executing."""
    monkeypatch.setattr(littlehorse.worker, "BLOCKED_LOOP_SECONDS", 0.5)  # longer than opening a channel takes
    reported = threading.Semaphore(0)
    report = blocked_loop._Watchdog._report

    def report_and_count(watch: Any) -> None:
        report(watch)
        if any(find(asyncio.current_task(watch._loop)) for find in watch.finders):  # a slow machine blocks, too
            reported.release()

    monkeypatch.setattr(blocked_loop._Watchdog, "_report", report_and_count)

    async def blocks(name: str) -> str:
        return name if reported.acquire(timeout=TIMEOUT_SECONDS) else "not noticed"

    async def scenario() -> None:
        async with working(blocks, task_def(TEXT)) as (server, _):
            for number in (1, 2):
                await server.until(lambda: bool(server.waiting))
                server.deliver(scheduled(number, text("x")))
                await server.until(lambda number=number: len(server.reports) == number)  # type: ignore[misc]
            assert [report.output.str for report in server.reports] == ["x", "x"]

    asyncio.run(scenario())
    (line,) = [line for line in caplog.messages if "blocks the event loop" in line]
    assert line.startswith("Task greet of run run-1, attempt 0: it blocks the event loop")
    assert ", in blocks\n" in line.partition("It is now at:\n")[2].splitlines(keepends=True)[0]
