"""Starting runs, finding them again, and their results."""

from __future__ import annotations

import asyncio
import json
import pickle
from datetime import UTC, datetime, timedelta

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, Conflict, InvalidRequest, NotFound, RunFailed, TimedOut
from littlehorse.config import LHConfig
from littlehorse.testing import async_until
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.client.loop import with_client
from tests.client.workflows import RECEIPT, Receipt

pytestmark = pytest.mark.usefixtures("workflows")


@with_client
async def test_the_same_key_is_the_same_run(client: AsyncClient) -> None:
    """A key is for one set of inputs; without a key each call starts a run (03/E-120)."""
    first = await client.start("echo", key="2026/001", inputs={"item": "tea"})
    second = await client.start("echo", key="2026/001", inputs={"item": "tea"})
    with pytest.raises(InvalidRequest, match="with other inputs: item"):
        await client.start("echo", key="2026/001", inputs={"item": "coffee"})
    assert (first.id, first.is_new, second.is_new) == (second.id, True, False)
    assert await client.run("2026/001").variable("item", str) == "tea!"
    assert await client.run_by_id(first.id).status() == "COMPLETED"
    assert (await client.start("echo")).id != (await client.start("echo")).id
    together = await asyncio.gather(*[client.start("echo", key="at once") for _ in range(5)])
    assert [run.is_new for run in together].count(True) == 1


@with_client
async def test_a_key_belongs_to_one_workflow(client: AsyncClient) -> None:
    """Otherwise a program could mistake a refund for an order."""
    await client.start("echo", key="a/7")
    with pytest.raises(Conflict, match="'a/7' belongs to a run of echo, not of payment"):
        await client.start("payment", key="a/7")


@with_client
async def test_results_have_their_types(client: AsyncClient) -> None:
    """The output of the workflow, or a variable; as the caller's class, or as plain data."""
    run = await client.start("echo", inputs={"receipt": RECEIPT, "tags": ["a", "b"]})
    assert await run.result(Receipt) == RECEIPT
    assert await run.result() == {"day": "2026-12-24", "amount": "9.90", "notes": ["paid", "in cash"]}
    assert await run.result(list[str], variable="tags") == ["a", "b"]
    with pytest.raises(NotFound):
        await run.result(variable="colour")


@with_client
async def test_what_cannot_be_started_says_why(client: AsyncClient) -> None:
    """An exception of this package, caused by that of gRPC."""
    with pytest.raises(NotFound) as raised:
        await client.start("brunch")
    assert raised.value.__cause__ is not None
    with pytest.raises(InvalidRequest, match="colour"):
        await client.start("echo", inputs={"colour": "green"})
    with pytest.raises(InvalidRequest, match="item cannot be sent"):
        await client.start("echo", inputs={"item": object})


@with_client
async def test_a_failed_run_raises_its_failure(client: AsyncClient) -> None:
    """With the name that handlers match, its message and its content."""
    run = await client.start("doomed", key="x")
    with pytest.raises(RunFailed, match=r"Run x of doomed ended as EXCEPTION: .*there is no tea") as raised:
        await run.result()
    assert (raised.value.status, raised.value.name, raised.value.content) == ("EXCEPTION", "out-of-stock", {"left": 0})
    assert await run.wait() == "EXCEPTION"
    assert [wait.kind for wait in await run.waits_for()] == ["failure"]
    assert "there is no tea" in await run.explain()


def unpaid(thread: WorkflowThread) -> None:
    """Ends with the exception of a handler, not with that of the handled step."""
    child = thread.spawn_thread(lambda child: child.fail("card-expired", "since May"), "charge")
    charged = thread.wait_for_threads(SpawnedThreads.from_list(child))
    thread.handle_any_failure(charged, lambda handler: handler.fail("not-paid", "no money for the order"))


@with_client
async def test_the_failure_that_ended_the_run_is_raised(client: AsyncClient) -> None:
    """03/E-532: a failure before it has been handled."""
    with LHConfig() as config:
        create_workflow_spec(Workflow("unpaid", unpaid), config)
    run = await client.start("unpaid")
    with pytest.raises(RunFailed, match="no money for the order") as raised:
        await run.result()
    assert raised.value.name == "not-paid"
    assert "no money for the order" in await run.explain()


@with_client
async def test_waiting_too_long_tells_for_what(client: AsyncClient) -> None:
    """The text of the exception contains the reason why the run waits."""
    run = await client.start("payment", key="p", inputs={"reference": "r-1"})
    with pytest.raises(TimedOut, match="has not ended within 0 s: it waits for event paid with key r-1"):
        await run.wait(timeout=0)
    with pytest.raises(TimedOut, match="has not thrown booked within 0 s: it waits for event paid"):
        await run.event("booked", timeout=0)
    assert await run.explain() == "it waits for event paid with key r-1"
    (wait,) = await run.waits_for("paid")
    assert (wait.kind, await run.waits_for("godot")) == ("event", ())


@with_client
async def test_events_reach_runs(client: AsyncClient) -> None:
    """By run or by key; sending an event twice is harmless (05/E-13, E-46)."""
    first = await client.start("payment", inputs={"reference": "r-1"})
    second = await client.start("payment", inputs={"reference": "r-2"})
    thrown = asyncio.create_task(first.event("booked", float, timeout=10))
    assert await first.send_event("paid", 3.5, event_id="delivery/1")
    assert not await first.send_event("paid", 3.5, event_id="delivery/1")
    assert await client.send_event("paid", "r-2", 4.5)
    assert not await client.send_event("paid", "r-2", 4.5)
    assert await thrown == 3.5
    assert await second.result(variable="amount", timeout=60) == 4.5
    with pytest.raises(InvalidRequest):
        await first.send_event("Godot")


@with_client
async def test_the_result_says_whether_a_run_has_taken_the_event(client: AsyncClient) -> None:
    """05/E-18, E-20, E-47: not if no run waits for the key. Its truth says whether it is new."""
    waiting = await client.start("payment", key="w", inputs={"reference": "r-1"})
    taken = await client.send_event("paid", "r-1", 9.5)
    assert (bool(taken), taken.is_taken, taken.runs) == (True, True, (waiting.id,))
    again = await client.send_event("paid", "r-1", 9.5)
    assert (bool(again), again.is_taken, again.runs) == (False, True, (waiting.id,))
    early = await client.send_event("paid", "r-2", 9.5)
    assert (early == True, early.is_taken, early.runs) == (True, False, ())  # noqa: E712  # callers may compare
    await waiting.wait(timeout=60)
    with pytest.raises(Conflict, match="has ended"):
        await waiting.send_event("paid", 9.5, event_id="late")
    other = await client.start("payment", inputs={"reference": "r-3"})
    assert (await other.send_event("paid", 9.5, event_id="once")).is_taken
    repeated = await other.send_event("paid", 9.5, event_id="once")
    assert (bool(repeated), repeated.is_taken, json.dumps(repeated)) == (False, True, "0")
    assert pickle.loads(pickle.dumps(taken)).runs == (waiting.id,)


@with_client
async def test_an_event_that_never_comes_ends_with_the_run(client: AsyncClient) -> None:
    """The wait ends because the event can no longer occur."""
    run = await client.start("echo")
    with pytest.raises(Conflict, match="ended without the event booked"):
        await run.event("booked")


@with_client
async def test_searches_give_runs(client: AsyncClient) -> None:
    """All pages, by the current state of the runs."""
    keys = [f"run-{number:03}" for number in range(105)]
    await asyncio.gather(*[client.start("echo", key=key) for key in keys])
    waiting = await client.start("payment", inputs={"reference": "r-9"})
    assert sorted([run.id async for run in client.runs("echo", status="COMPLETED")]) == keys
    assert [run.id async for run in client.runs("payment", variables={"reference": "r-9"})] == [waiting.id]
    assert [run async for run in client.runs("payment", status="COMPLETED")] == []
    future = datetime.now(UTC) + timedelta(days=1000)  # other tests advance the clock of the server
    assert [run async for run in client.runs("payment", earliest=future)] == []
    assert len([run async for run in client.runs("payment", latest=future)]) == 1
    with pytest.raises(ValueError, match="no time zone"):
        [run async for run in client.runs("payment", latest=datetime(2026, 1, 1))]


@with_client
async def test_the_story_is_data(client: AsyncClient) -> None:
    """It has all steps of the run; fetching it does not block the event loop."""
    run = await client.start("payment", inputs={"reference": "r-1"})
    await async_until(lambda: run.waits_for("paid"))
    story, _ = await asyncio.gather(run.story(), client.send_event("paid", "r-1", 1.5))
    assert [step.kind for step in story.threads[0].steps][:2] == ["entrypoint", "external_event"]
