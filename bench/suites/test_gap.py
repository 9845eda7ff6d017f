"""Measures the time from the completion of a task to the next task of its run, for a worker with a single poll."""

import itertools
import queue
import uuid
from collections.abc import Iterator

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from bench.contract import TIMEOUT_S, Contract, task
from littlehorse.model import PollTaskRequest, ReportTaskRun, RunWfRequest, ScheduledTask, TaskDefId, TaskStatus

pytestmark = pytest.mark.usefixtures("_described_servers")

RUNS = 100


def test_task_to_task(benchmark: BenchmarkFixture, contracts: Iterator[Contract]) -> None:
    """Each round has a new run of two tasks, so the rounds cover all shards, wherever they are led."""
    contract, name = next(contracts), f"suite-gap-{uuid.uuid4().hex}"
    contract.put_task_def(name)
    contract.put_wf_spec(name, [task(name), task(name)])
    poll = PollTaskRequest(task_def_id=TaskDefId(name=name), client_id=name)
    polls = queue.SimpleQueue[PollTaskRequest | None]()
    responses = contract.stub.PollTask(itertools.chain([poll], iter(polls.get, None)), timeout=2 * TIMEOUT_S)
    tasks: list[ScheduledTask] = []

    def receive() -> None:
        tasks.append(next(responses).result)
        polls.put(poll)

    def complete() -> None:
        report = ReportTaskRun(task_run_id=tasks[-1].task_run_id, status=TaskStatus.TASK_SUCCESS, output={"str": ""})
        report.time.GetCurrentTime()
        contract.call("ReportTask", report)

    def begin_run() -> None:
        contract.call("RunWf", RunWfRequest(wf_spec_name=name))
        receive()

    def advance() -> None:
        complete()
        receive()

    try:
        benchmark.pedantic(advance, setup=begin_run, teardown=complete, rounds=RUNS)
    finally:
        polls.put(None)
        responses.cancel()
    runs = [each.task_run_id.wf_run_id.id for each in tasks]
    assert all(runs)
    assert runs[::2] == runs[1::2]
