"""Every attempt begins with the context variables that its worker had at its start."""

import asyncio
import contextvars

import pytest

from littlehorse.client import AsyncClient
from littlehorse.durable import deploy, task, workflow
from littlehorse.worker import Workers
from littlehorse.worker.session.worker_session import WorkerSession
from tests.support.driver import DEADLINE_SECONDS

tenant = contextvars.ContextVar("tenant", default="nobody")


@task
async def in_loop() -> str:
    return tenant.get()


@task
def in_thread() -> str:
    return tenant.get()


@workflow
async def whose() -> list[str]:
    return [tenant.get(), await in_loop(), await in_thread()]


@pytest.mark.usefixtures("lh_server")
def test_an_attempt_inherits_nothing_from_another_task(monkeypatch: pytest.MonkeyPatch) -> None:
    """A session also reads responses in a timer, which has the context of the task whose call has started it."""
    of_other_task = contextvars.Context()
    of_other_task.run(tenant.set, "another tenant")
    dispatch = WorkerSession._dispatch
    monkeypatch.setattr(WorkerSession, "_dispatch", lambda session: of_other_task.copy().run(dispatch, session))

    async def scenario() -> list[str]:
        tenant.set("the worker")
        async with Workers([whose]), AsyncClient() as client:
            run = await client.start(whose)
            return await run.result(timeout=DEADLINE_SECONDS)

    deploy(whose)
    assert asyncio.run(scenario()) == ["the worker"] * 3
