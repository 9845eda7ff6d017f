"""Nothing begins after a stop or a cancellation, and a correction reaches the tasks that no worker has yet."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.client import AsyncClient, Client, Conflict, InvalidRequest, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import WaitForThreadsStrategy
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.client.loop import with_client

pytestmark = pytest.mark.usefixtures("workflows")


class Payments:
    """A task with a name of its own. It does not return for a negative amount."""

    def __init__(self, name: str, retries: int = 0) -> None:
        self.name = name
        self.begun: asyncio.Queue[int] = asyncio.Queue()
        self.cancelled: asyncio.Queue[int] = asyncio.Queue()
        with LHConfig() as config:
            create_task_def(self.pay, name, config)

        def entrypoint(thread: WorkflowThread) -> None:
            thread.execute(name, thread.declare_int("amount"), timeout_seconds=600, retries=retries)

        deploy(name, entrypoint)

    async def pay(self, amount: int) -> None:
        """Records its start and its cancellation."""
        self.begun.put_nowait(amount)
        try:
            await asyncio.sleep(600 if amount < 0 else 0)
        except asyncio.CancelledError:
            self.cancelled.put_nowait(amount)
            raise

    def workers(self) -> Workers:
        """Returns workers for this task."""
        return Workers({self.name: self.pay}, drain_seconds=0)


def deploy(name: str, entrypoint: Callable[[WorkflowThread], None]) -> None:
    """Registers a workflow."""
    with LHConfig() as config:
        create_workflow_spec(Workflow(name, entrypoint), config)


async def next_of(amounts: asyncio.Queue[int]) -> int:
    """Returns the next amount. The limit is below the time after which a worker requests its lease again."""
    return await asyncio.wait_for(amounts.get(), 20)


@with_client
async def test_a_stopped_task_waits_and_gets_the_correction(client: AsyncClient) -> None:
    """04/TW-15a, 03/E-752: a later run overtakes it, and after the resumption it has the corrected amount."""
    payments = Payments("pay-after-stop")
    stopped = await client.start(payments.name, inputs={"amount": 5000})
    await stopped.stop()
    assert await stopped.status() == "HALTED"
    assert [wait.kind for wait in await stopped.waits_for()] == ["resume", "withdrawn"]
    assert "task pay-after-stop is withdrawn until the run is resumed" in await stopped.explain()
    await client.start(payments.name, inputs={"amount": 1})
    async with payments.workers():
        assert await next_of(payments.begun) == 1
        assert await stopped.set_variable("amount", 50) == ()
        await stopped.resume()
        assert await next_of(payments.begun) == 50


@with_client
async def test_a_correction_names_the_task_that_a_worker_has(client: AsyncClient) -> None:
    """03/E-752: that attempt keeps the old amount, and the one after a hand-back gets the new one."""
    payments = Payments("pay-at-worker", retries=1)
    async with payments.workers():
        run = await client.start(payments.name, inputs={"amount": -1})
        assert await next_of(payments.begun) == -1
        assert await run.set_variable("amount", 50) == (payments.name,)
    assert await next_of(payments.cancelled) == -1
    async with payments.workers():
        assert await next_of(payments.begun) == 50


@with_client
async def test_a_cancellation_ends_child_runs_and_their_functions(client: AsyncClient) -> None:
    """03/E-710, E-711, E-712: also those that wait for the run. Only a rerun starts the work again."""
    payments = Payments("pay-in-child")
    deploy("pays-below", lambda thread: thread.wait_for_child_wf(thread.run_wf(payments.name, {"amount": -2})) and None)
    async with payments.workers():
        run = await client.start("pays-below")
        assert await next_of(payments.begun) == -2

        async def follow() -> list[object]:
            return [news async for news in run.follow()]

        follower = asyncio.create_task(follow())
        with pytest.raises(InvalidRequest, match="it can have 1000"):
            await run.cancel("x" * 1001)
        await run.cancel("ordered twice")
        await run.cancel("another reason")
        assert await next_of(payments.cancelled) == -2
        assert await asyncio.wait_for(follower, 20)
        with pytest.raises(RunFailed, match=r"it was cancelled at \S+: ordered twice$") as failed:
            await run.result(timeout=20)
        assert (failed.value.status, failed.value.name) == ("EXCEPTION", "cancelled")
        for refused, reason in ((run.resume, "which is final"), (run.rescue, "so it cannot be rescued")):
            with pytest.raises(Conflict, match=f"was cancelled, {reason}"):
                await refused()
        again = await run.rerun("0:1")
        assert await next_of(payments.begun) == -2
        await again.cancel()


@with_client
async def test_the_function_of_a_lost_race_is_cancelled(client: AsyncClient) -> None:
    """03/E-455: an event ends the race here, so that no timer of the run wakes the worker."""
    payments = Payments("pay-in-race")

    def race(thread: WorkflowThread) -> None:
        work = thread.spawn_thread(lambda child: child.execute(payments.name, -3, timeout_seconds=600) and None, "work")
        other = thread.spawn_thread(lambda child: child.wait_for_event("paid") and None, "other")
        thread.wait_for_threads(SpawnedThreads.from_list(work, other), WaitForThreadsStrategy.WAIT_FOR_FIRST)

    deploy("races", race)
    async with payments.workers():
        run = await client.start("races")
        assert await next_of(payments.begun) == -3
        await run.send_event("paid", 1.0)
        assert await next_of(payments.cancelled) == -3
        assert await run.wait(timeout=20) == "COMPLETED"


@with_client
async def test_an_exception_with_the_same_name_is_no_cancellation(client: AsyncClient) -> None:
    """03/E-713: the parent of a cancelled child has failed, and is described so."""
    deploy(
        "waits-below", lambda thread: thread.wait_for_child_wf(thread.run_wf("payment", {"reference": "r"})) and None
    )
    parent = await client.start("waits-below")
    await async_until(parent.waits_for, "the parent waits for its child")
    [wait] = await parent.waits_for()
    child = client.run_by_id(wait.subject)
    await child.cancel()
    assert (await child.story()).cancellation is not None
    assert (await parent.status(), (await parent.story()).cancellation) == ("EXCEPTION", None)
    assert (await parent.explain()).startswith("it failed at")


def test_a_run_is_cancelled_and_deleted_without_an_event_loop() -> None:
    """03/E-941: the deletion can be repeated."""
    with Client() as client:
        run = client.start("payment", inputs={"reference": "r-2"})
        run.cancel()
        assert run.wait(timeout=20) == "EXCEPTION"
        run.delete()
        run.delete()
        with pytest.raises(NotFound):
            run.cancel()
