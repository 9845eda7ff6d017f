"""What surrounds task functions, with a real server: the lifespan, subtasks, and threads that never end."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from typing import Annotated, Any

import pytest

from littlehorse.client import AsyncClient
from littlehorse.durable import CONTEXT, DirectRun, task, workflow
from littlehorse.testing import Server
from littlehorse.worker import LHType, TaskInfo, WorkerContext, Workers
from tests.worker.runs import SECONDS, start, until

pytestmark = pytest.mark.usefixtures("lh_server")

Secret = Annotated[str, LHType("card", masked=True)]


@task
def price(item: str, context: WorkerContext = CONTEXT) -> int:
    return int(context.resources[item])


@workflow
async def quote() -> int:
    return await price("tea")


def test_tests_replace_the_lifespan(lh_server: Server) -> None:
    """09/E-1606: with a server, and without one."""

    async def scenario() -> None:
        assert await DirectRun(quote(), resources={"tea": 3}).result() == 3
        workers = lh_server.workers(price, lifespan=lambda _: contextlib.nullcontext({"tea": 4}))
        async with workers, AsyncClient() as client:
            assert await (await client.run_task(price, "tea")).result(timeout=SECONDS) == 4

    asyncio.run(scenario())


def test_the_lifespan_outlasts_the_tasks_that_drain() -> None:
    """09/E-1606."""
    events: list[str] = []

    async def opened(_: Workers) -> AsyncIterator[list[str]]:
        events.append("open")
        yield events
        events.append("closed")

    async def job(value: str, context: WorkerContext) -> None:
        context.resources.append("begun")
        await until(lambda: context._attempt.is_draining, "the worker stops")
        context.resources.append("ended")

    async def scenario() -> None:
        lifespan = contextlib.asynccontextmanager(opened)
        async with Workers({"job": job}, lifespan=lifespan, drain_seconds=SECONDS) as workers, AsyncClient() as client:
            await workers.ready()
            await start(client)
            await until(lambda: "begun" in events, "the function runs")

    asyncio.run(scenario())
    assert events == ["open", "begun", "ended", "closed"]
    with pytest.raises(ValueError, match=r"the lifespan .* needs @contextmanager"):
        Workers({"job": job}, lifespan=opened)  # type: ignore[arg-type]


def test_hooks_see_the_arguments_but_no_secrets() -> None:
    """09/E-1607: by parameter, with defaults."""
    seen: list[dict[str, Any]] = []

    @contextlib.contextmanager
    def hook(info: TaskInfo) -> Iterator[None]:
        seen.append(dict(info.arguments))
        yield

    @task
    def pay(card: Secret, cents: int = 5, *, context: WorkerContext = CONTEXT) -> str:
        return card[-2:]

    @task
    async def ship(items: list[str]) -> None:
        pass

    async def scenario() -> None:
        async with Workers([pay, ship], hooks=[hook]), AsyncClient() as client:
            assert await (await client.run_task(pay, "4242")).result(timeout=SECONDS) == "42"
            await (await client.run_task(ship, ["tea"])).result(timeout=SECONDS)

    asyncio.run(scenario())
    assert seen == [{"card": "*****", "cents": 5}, {"items": ["tea"]}]


def test_an_exit_in_a_subtask_fails_only_its_attempt() -> None:
    """09/E-1604: the application's factory still creates the subtasks, and one may be cancelled at once."""
    created: list[object] = []

    async def convert(name: str) -> str:
        return name or sys.exit(2)

    async def job(value: str) -> str:
        asyncio.create_task(convert("unused")).cancel()
        subtask = asyncio.create_task(convert(value))
        assert subtask in created
        return await subtask

    def factory(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        created.append(new := asyncio.Task(coroutine, loop=loop, **options))
        return new

    async def scenario() -> None:
        asyncio.get_running_loop().set_task_factory(factory)
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            failed = await start(client, "")
            assert await failed.wait(SECONDS) == "ERROR"
            assert "a subtask raised SystemExit(2)" in await failed.explain()
            assert await (await start(client, "good")).result(timeout=SECONDS) == "good"

    asyncio.run(scenario())


def test_a_worker_is_unhealthy_while_a_thread_outlives_its_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1603. 04/E-1600: its late result does not reach the run that has taken over the id."""
    monkeypatch.setattr("littlehorse.worker.STUCK_FUNCTION_SECONDS", 0)
    may_end, begun = {"old": threading.Event(), "new": threading.Event()}, set()

    def job(value: str) -> str:
        begun.add(value)
        may_end[value].wait(SECONDS)
        return value

    async def scenario() -> None:
        async with Workers({"job": job}) as workers, AsyncClient() as client:
            await workers.ready()
            old = await start(client, "old", key="statement-7")
            await until(lambda: begun, "the function runs")
            assert workers.health().healthy
            await old.delete()
            new = await start(client, "new", key="statement-7")
            await until(lambda: len(begun) == 2 and not workers.health().healthy, "the worker is unhealthy")
            assert workers.problems() == {"job": "its function still runs for 1 attempt that the server has ended"}
            may_end["old"].set()
            await until(lambda: workers.health().healthy, "the worker has recovered")
            may_end["new"].set()
            assert await new.result(timeout=SECONDS) == "new"

    asyncio.run(scenario())
