"""The limit on all tasks of a worker together (04/E-3230)."""

import asyncio
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from littlehorse.client import Client
from littlehorse.durable import CONTEXT, deploy, task
from littlehorse.model import ListTaskRunsRequest
from littlehorse.testing import Server, until
from littlehorse.testing.workers import ReadyWorkers
from littlehorse.worker import WorkerContext, Workers
from littlehorse.worker.workers import functions_of

SECONDS = 60


class Exports:
    """Tasks without retries, every other one `async`, which run until `may_end` is set."""

    def __init__(self, count: int) -> None:
        self.may_end = threading.Event()
        self.begun: list[str] = []
        self.running = 0
        self.peak = 0
        self._lock = threading.Lock()

        def in_thread(context: WorkerContext = CONTEXT) -> None:
            with self._counted(context.task_def_name):
                self.may_end.wait(SECONDS)
                time.sleep(0.01)

        async def in_loop(context: WorkerContext = CONTEXT) -> None:
            with self._counted(context.task_def_name):
                await asyncio.sleep(0.01)
                while not self.may_end.is_set():  # noqa: ASYNC110 - the test sets it in another thread
                    await asyncio.sleep(0.05)

        self.tasks = [task(name=f"export-{number}")((in_thread, in_loop)[number % 2]) for number in range(count)]
        deploy(*self.tasks)

    @contextmanager
    def _counted(self, name: str) -> Iterator[None]:
        with self._lock:
            self.begun.append(name)
            self.running += 1
            self.peak = max(self.peak, self.running)
        yield
        with self._lock:
            self.running -= 1

    def start(self, client: Client, jobs_per_task: int) -> list[Any]:
        return client.start_many(client.task(export).prepare() for export in self.tasks for _ in range(jobs_per_task))

    def workers(self, server: Server, **options: Any) -> ReadyWorkers:
        return ReadyWorkers(functions_of(self.tasks), server.now, **options)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


@pytest.mark.parametrize(
    ("options", "threads", "peak"),
    [
        ({}, None, 32),
        ({"concurrency": 7}, None, 42),
        ({}, "8", 48),
        ({"concurrency": {"export-0": 9}}, None, 41),
        ({"concurrency": 9, "total_concurrency": 5}, None, 5),
    ],
)
def test_the_peak_of_a_backlog(
    lh_server: Server, client: Client, monkeypatch: pytest.MonkeyPatch, options: Any, threads: str | None, peak: int
) -> None:
    if threads:
        monkeypatch.setenv("LHW_NUM_WORKER_THREADS", threads)
    exports = Exports(6)
    jobs = exports.start(client, 10)
    with exports.workers(lh_server, **options):
        until(lambda: exports.running >= peak, seconds=SECONDS)
        exports.may_end.set()
        assert {job.wait(SECONDS) for job in jobs} == {"COMPLETED"}
    assert (exports.peak, len(exports.begun)) == (peak, 60)


def test_more_functions_than_turns_take_turns(lh_server: Server, client: Client) -> None:
    exports = Exports(6)
    jobs = exports.start(client, 30)
    with exports.workers(lh_server, total_concurrency=2):
        until(lambda: exports.running == 2, seconds=SECONDS)
        exports.may_end.set()
        assert {job.wait(SECONDS) for job in jobs} == {"COMPLETED"}
    first_half = Counter(exports.begun[:90])
    assert min(first_half[export.name] for export in exports.tasks) >= 7


def test_a_full_worker_leaves_a_task_to_another_one(
    lh_server: Server, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its polls were open before it became full. It hands the task back once, and that counts against no maximum."""
    monkeypatch.setattr("littlehorse.worker.HAND_BACKS_MAX", 0)
    exports = Exports(2)
    stub = client._connection.config.stub()
    with exports.workers(lh_server, total_concurrency=1) as full:
        until(lambda: full._workers["export-1"].slots.open_polls() > 2, seconds=SECONDS)
        first = client.run_task(exports.tasks[0])
        until(lambda: exports.running, seconds=SECONDS)
        second = client.run_task(exports.tasks[1])

        def attempts() -> int:
            return len(stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": second.id})).results[0].attempts)

        until(lambda: attempts() > 1, seconds=SECONDS)
        with exports.workers(lh_server):
            until(lambda: exports.running == 2, seconds=SECONDS)
            exports.may_end.set()
            assert [first.wait(SECONDS), second.wait(SECONDS), attempts()] == ["COMPLETED", "COMPLETED", 2]


@pytest.mark.parametrize("total", [0, -1, 1.5, "8"])
def test_an_invalid_total_is_refused(total: Any) -> None:
    with pytest.raises(ValueError, match="total_concurrency is"):
        Workers([], total_concurrency=total)
