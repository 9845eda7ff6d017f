"""What a task starts from another thread derives its key from the task's key (04/E-7002)."""

from __future__ import annotations

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import pytest

from littlehorse.client import Client
from littlehorse.durable import CONTEXT, Backoff, task
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from littlehorse.worker.call_keys import current_scope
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


@task(retries=1, backoff=Backoff(initial=0.01))
def charge_in_own_threads(context: WorkerContext = CONTEXT) -> None:
    def start(cents: int) -> None:
        with Client() as client:
            client.run_task(charge, cents).result(timeout=DEADLINE_SECONDS)

    (thread := threading.Thread(target=start, args=(1,))).start()
    thread.join()
    with ThreadPool(2) as pool:
        pool.map(start, [2, 3, 3])
    if context.attempt_number == 0:
        raise ConnectionError("after the charges")


def test_a_retry_repeats_no_job_that_a_thread_of_the_task_has_started(lh_server: Server) -> None:
    with served(lh_server, charge, charge_in_own_threads) as client:
        client.run_task(charge_in_own_threads).result(timeout=DEADLINE_SECONDS)
    assert sorted(CHARGES) == [1, 2, 3, 3]


QUESTIONS: queue.SimpleQueue[None] = queue.SimpleQueue()
ANSWERS: queue.SimpleQueue[bool] = queue.SimpleQueue()


def has_scope_in_background() -> bool:
    QUESTIONS.put(None)
    return ANSWERS.get(timeout=DEADLINE_SECONDS)


@task
def start_service() -> bool:
    def serve() -> None:
        for _ in range(2):
            QUESTIONS.get()
            ANSWERS.put(current_scope() is not None)

    threading.Thread(target=serve, daemon=True).start()
    return has_scope_in_background()


def test_a_thread_that_outlives_its_task_loses_the_keys_of_that_task(lh_server: Server) -> None:
    with served(lh_server, start_service) as client:
        assert client.run_task(start_service).result(timeout=DEADLINE_SECONDS) is True
    assert not has_scope_in_background()
