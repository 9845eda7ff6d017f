"""A worker that stops never makes a task without retries begin twice (04/E-1844, E-2305)."""

from __future__ import annotations

import asyncio

import pytest

from littlehorse.client import AsyncClient, RunFailed
from littlehorse.model import TaskStatus
from littlehorse.worker import Workers
from tests.worker.runs import SECONDS, attempts, start, until
from tests.worker.session.test_heartbeats import Job

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]


async def test_the_worker_waits_beyond_its_drain_time(caplog: pytest.LogCaptureFixture) -> None:
    """04/E-2305."""
    job = Job()

    async def finish_late() -> None:
        await until(lambda: "it has no retries; the worker waits" in caplog.text, "the drain time is over")
        job.may_end.set()

    async with AsyncClient() as client:
        async with Workers({"job": job}, drain_seconds=0.01) as workers:
            await workers.ready()
            run = await start(client)
            await until(lambda: job.events, "it has begun")
            finishing = asyncio.create_task(finish_late())
        await finishing
        assert (await run.result(timeout=SECONDS), job.events) == ("done", ["begun"])


async def test_the_timeout_ends_that_wait() -> None:
    """04/E-2305."""
    job = Job()
    async with AsyncClient() as client:
        async with Workers({"job": job}, drain_seconds=0.01) as workers:
            await workers.ready()
            run = await start(client, timeout=2)
            await until(lambda: job.events, "it has begun")
        await run.wait(SECONDS)
        assert [attempt.status for attempt in attempts(run)] == [TaskStatus.TASK_TIMEOUT]


@pytest.mark.parametrize(("retries", "drain_seconds"), [(0, 0), (1, 0), (1, 0.01)])
async def test_a_cancelled_task_begins_again_only_with_retries(retries: int, drain_seconds: float) -> None:
    """04/E-1844."""
    job = Job()
    async with AsyncClient() as client:
        async with Workers({"job": job}, drain_seconds=drain_seconds) as workers:
            await workers.ready()
            run = await start(client, retries=retries)
            await until(lambda: job.events, "it has begun")
        assert job.events == ["begun", "cancelled"]
        if retries:
            assert [attempt.status for attempt in attempts(run)] == [TaskStatus.TASK_FAILED, TaskStatus.TASK_SCHEDULED]
        else:
            with pytest.raises(RunFailed, match="It may have had an effect, and it has no retries"):
                await run.result(timeout=SECONDS)
