"""What a task starts from a pool of threads derives its key from the task's key (04/E-7002)."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from littlehorse.client import Client
from littlehorse.durable import CONTEXT, Backoff, task
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS

CHARGES: list[int] = []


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
