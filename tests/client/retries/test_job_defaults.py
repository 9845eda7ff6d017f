"""Every entrance gives a job the present inputs and defaults of its task."""

from __future__ import annotations

import asyncio
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, Client
from littlehorse.config import LHConfig
from littlehorse.durable import Backoff, deploy, task
from littlehorse.testing import Server
from littlehorse.worker import Workers
from littlehorse.worker.task_definition import remember_task
from littlehorse.worker.task_registration import register_task_def
from tests.cli.conftest import restored_logging as restored_logging
from tests.client.retries.test_retries import task_run
from tests.web.api.conftest import ok, serving


async def first(days: int | None = 30) -> None: ...


async def second(days: int | None = 365, size: int = 1) -> None: ...


def publish(function: Any, how: str) -> None:
    """Registers the task `purge` as another program would."""

    async def work() -> None:
        async with Workers([task(name="purge")(function)]) as workers:
            assert "it is starting" in workers.problems()["purge"]
            await workers.ready()

    if how == "deployment" or (how == "worker after deployment" and function is first):
        deploy(task(name="purge")(function))
    elif how == "plain":
        with LHConfig() as config:
            register_task_def(config.stub(), function, "purge")
    else:
        asyncio.run(work())
    remember_task("purge", None)


def inputs(run: Any) -> list[int | None]:
    """Returns what the task of a job gets."""
    return [each.value.int if each.value.ListFields() else None for each in task_run(run).input_variables]


@pytest.mark.parametrize(
    "how",
    [
        "deployment",
        *(pytest.param(it, marks=pytest.mark.slow) for it in ("worker", "worker after deployment", "plain")),
    ],
)
def test_all_entrances_agree(lh_server: Server, how: str) -> None:
    """03/E-1880, 09/E-1884: also a schedule and a client from before the change."""
    with Client() as client, serving(lh_server.address) as http:

        def scheduled(key: str) -> list[int | None]:
            return inputs(client.run_by_id(client.get_schedule(key).run_now().run_id or ""))

        def posted(body: dict[str, Any]) -> list[int | None]:
            return inputs(client.run_by_id(ok(http.post("/workflows/task-purge/runs", json=body), 201)["run"]))

        publish(first, how)
        client.schedule("task-purge", "0 3 * * *", key="omits", overlap="allow")
        client.schedule("task-purge", "0 3 * * *", key="none", inputs={"days": None}, overlap="allow")
        assert inputs(client.run_task("purge")) == scheduled("omits") == [30]
        assert inputs(client.run_task("purge", None)) == scheduled("none") == posted({"days": None}) == [None]
        publish(second, how)
        assert [it[0] for it in (inputs(client.run_task("purge")), scheduled("omits"), posted({}))] == [365] * 3
        if how != "plain":
            assert inputs(client.start("task-purge", inputs={"size": 2})) == [365, 2]
        assert posted({"size": 2}) == [365, 2]
        client.get_schedule("none").update(inputs={"size": 3})
        assert scheduled("none") == [None, 3]
        if how == "deployment":
            assert posted({"size": None}) == [365, 1]  # it does not allow None
            assert main(["tasks", "start", "purge", "--id", "lh", "--var", "days=null"]) == 0
            assert inputs(client.run("lh")) == [None, 1]


def test_a_task_is_scheduled_and_lends_its_backoff(lh_server: Server) -> None:
    """09/E-1884."""
    purge = task(name="purge", backoff=Backoff(initial=3600))(first)
    deploy(purge)

    async def check() -> None:
        async with AsyncClient() as client:
            schedule = await client.schedule(purge, "0 3 * * *", time_zone=ZoneInfo("Asia/Tokyo"))
            assert (schedule.workflow, (await schedule.status()).time_zone) == ("task-purge", "Asia/Tokyo")
            assert [each.id async for each in client.schedules(purge)] == [schedule.id]
            with pytest.raises(TypeError, match="remove with_options"):
                await client.schedule(purge.with_options(retries=1), "0 3 * * *")
            for _ in range(2):
                policy = task_run(await client.run_task("purge", retries=2)).exponential_backoff
                assert policy.base_interval_ms == policy.max_delay_ms == 3_600_000

    asyncio.run(check())
