"""What a task starts from a pool of threads derives its key from the task's key (04/E-7002)."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from littlehorse.client import Client
from littlehorse.durable import CONTEXT, Backoff, task
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.task_threads import TaskThreads
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS

CHARGES: list[int] = []


@pytest.fixture(autouse=True)
def no_charges() -> None:
    CHARGES.clear()


@task
def charge(cents: int) -> None:
    CHARGES.append(cents)


@task(retries=1, backoff=Backoff(initial=0.01))
def charge_all(amounts: list[int], context: WorkerContext = CONTEXT) -> None:
    with Client() as client, ThreadPoolExecutor(2) as pool:
        for job in pool.map(lambda cents: client.run_task(charge, cents), amounts):
            job.result(timeout=DEADLINE_SECONDS)
    if context.attempt_number == 0:
        raise ConnectionError("after the charges")


def test_a_retry_repeats_no_job_that_a_pool_has_started(lh_server: Server) -> None:
    with served(lh_server, charge, charge_all) as client:
        client.run_task(charge_all, [1, 2, 2]).result(timeout=DEADLINE_SECONDS)
    assert sorted(CHARGES) == [1, 2, 2]


@task(retries=1, backoff=Backoff(initial=0.01))
async def charge_in_executor(context: WorkerContext = CONTEXT) -> None:
    def start() -> None:
        with Client() as client:
            client.run_task(charge, 7).result(timeout=DEADLINE_SECONDS)

    await asyncio.get_running_loop().run_in_executor(TaskThreads(None), start)
    if context.attempt_number == 0:
        raise ConnectionError("after the charge")


def test_a_retry_repeats_no_job_that_the_default_executor_of_lh_work_has_started(lh_server: Server) -> None:
    with served(lh_server, charge, charge_in_executor) as client:
        client.run_task(charge_in_executor).result(timeout=DEADLINE_SECONDS)
    assert CHARGES == [7]
