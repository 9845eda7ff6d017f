"""Which failed steps are tried again, how often, and what an approver may change."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial

import pytest

from littlehorse.agents import DurableLoop, Loop, worker_context
from tests.agents.libraries import LIBRARIES, Library, Shop
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, Crashes, answer, failure, in_event_loop, started

pytestmark = pytest.mark.usefixtures("lh_server")
each_library = pytest.mark.parametrize("library", LIBRARIES.values(), ids=list(LIBRARIES))


@each_library
@in_event_loop
async def test_a_400_is_not_retried(library: Library, provider: Provider) -> None:
    """11/E-5605: a rescue sends it again."""
    provider.script, provider.faults = [], {0: "400"}
    async with started(partial(library(Shop())[0], model=PATIENT)) as run:
        assert "400" in await failure(run)
        assert len(provider.requests) == 1
        await run.rescue()
        await run.result()


@pytest.mark.parametrize("status", ["401", "403", "404"])
@in_event_loop
async def test_a_refusal_that_may_pass_is_retried(status: str, provider: Provider) -> None:
    """11/E-5605: a key is being replaced, or a model is being deployed."""
    provider.script, provider.faults = [], {0: status}
    async with started(partial(LIBRARIES["pydantic_ai"](Shop())[0], model=PATIENT)) as run:
        await run.result()
    assert len(provider.requests) == 2


class FlakyShop(Shop):
    """Its first two searches fail."""

    def find_order(self, number: int) -> str:
        """Finds an order."""
        found = super().find_order(number)
        if len(self.effects) <= 2:
            raise ConnectionError("the archive is closed")
        return found


@each_library
@pytest.mark.parametrize("retries", [pytest.param(1, marks=pytest.mark.slow), 2])
@in_event_loop
async def test_a_tool_gets_its_retries(library: Library, provider: Provider, retries: int) -> None:
    """11/E-5603: also from the OpenAI Agents SDK, which hands every exception to the model."""
    provider.script, shop = [[("find_order", {"number": 7})]], FlakyShop()
    async with started(partial(library(shop)[0], tools={"find_order": replace(PATIENT, retries=retries)})) as run:
        await run.wait()
    assert shop.keys == (retries + 1) * shop.keys[:1]
    assert (provider.requests[-1].results == ["order 7 is lost"]) == (retries == 2)


@each_library
@in_event_loop
async def test_an_edit_of_the_wrong_type_gets_the_form_back(library: Library, provider: Provider) -> None:
    """11/E-5622: neither the tool nor the model sees it."""
    shop = Shop()
    del provider.script[0]
    async with started(library(shop)[0]) as run:
        await answer(run, {"approved": True, "arguments": '{"to": 5}'})
        assert "was not accepted: to" in await answer(run, {"approved": True, "arguments": '{"to": "ada"}'})
        await run.result()
    assert ([effect.split()[-1] for effect in shop.effects], len(provider.requests)) == (["ada"], 2)


@in_event_loop
async def test_the_attempts_of_a_request_do_not_depend_on_its_text() -> None:
    """11/E-6602."""
    shop = Shop()

    async def refuse() -> str:
        raise ConnectionError(shop.note("overloaded"))

    async def advise(loop: Loop, prompt: str) -> str:
        return await loop.model(f"It is {datetime.now()}", refuse)

    async with started(partial(DurableLoop, advise, model=replace(PATIENT, retries=2))) as run:
        assert "overloaded" in await failure(run)
    assert len(shop.effects) == 3


@in_event_loop
async def test_an_inner_request_is_retried_without_the_tool_around_it() -> None:
    """11/E-6600: even if a parallel tool does the same."""
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> list[str]:
        async def ask(name: str) -> str:
            if shop.effects.count(shop.note(f"asked {name}")) < 3:
                raise ConnectionError
            return name

        async def delegate(name: str) -> str:
            shop.note(f"began {name}")
            return await loop.model("same", partial(ask, name))

        return await asyncio.gather(*(loop.tool("delegate", {}, partial(delegate, name), name) for name in "ab"))

    async with started(partial(DurableLoop, work, model=PATIENT)) as run:
        assert await run.result() == ["a", "b"]
    assert sorted(shop.effects) == [*3 * ["asked a"], *3 * ["asked b"], "began a", "began b"]


async def with_retries(loop: Loop, delegate: Callable[[], Awaitable[None]]) -> None:
    await loop.tool("delegate", {}, delegate)


async def with_another_exception(loop: Loop, delegate: Callable[[], Awaitable[None]]) -> None:
    async def report() -> None:
        with suppress(ConnectionError):
            return await delegate()
        raise ValueError("the clerk has failed")

    await loop.tool("delegate", {}, report)


async def with_its_own_retry(loop: Loop, delegate: Callable[[], Awaitable[None]]) -> None:
    try:
        await loop.tool("once", {}, delegate)
    except ConnectionError:
        await loop.tool("once", {}, delegate)


@pytest.mark.parametrize("call", [with_retries, with_another_exception, with_its_own_retry])
@in_event_loop
async def test_another_attempt_of_a_tool_repeats_its_failed_inner_tool(call: Callable[..., Awaitable[None]]) -> None:
    """11/E-6600: with the same key. It repeats neither a finished one, nor one whose failure the tool has handled."""
    shop = Shop()

    async def pay(name: str) -> None:
        if shop.effects.count(shop.note(name)) == 1 and name != "first":
            raise ConnectionError("the bank is closed")

    async def work(loop: Loop, prompt: str) -> None:
        async def delegate() -> None:
            with suppress(ConnectionError):
                await loop.tool("pay", {"name": "optional"}, partial(pay, "optional"))
            for name in ("first", "second"):
                await loop.tool("pay", {"name": name}, partial(pay, name))

        await call(loop, delegate)

    async with started(partial(DurableLoop, work, tools={"delegate": replace(PATIENT, retries=1)})) as run:
        await run.result()
    assert shop.effects == ["optional", "first", "second", "second"]
    assert [shop.keys.index(each) for each in shop.keys] == [0, 1, 2, 2]


@in_event_loop
async def test_the_retries_of_an_inner_and_an_outer_tool_add_up() -> None:
    """11/E-6600: the run fails after both."""
    shop = Shop()

    async def pay() -> None:
        raise ConnectionError(shop.note("the bank is closed"))

    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("delegate", {}, partial(loop.tool, "pay", {}, pay))

    tools = {"delegate": replace(PATIENT, retries=2), "pay": replace(PATIENT, retries=3)}
    async with started(partial(DurableLoop, work, tools=tools)) as run:
        assert "the bank is closed" in await failure(run)
    assert len(shop.effects) == 6


@in_event_loop
async def test_the_retries_of_a_tool_cover_a_crash_in_its_inner_tool() -> None:
    """11/E-5601."""
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("delegate", {}, partial(loop.tool, "pay", {}, partial(shop.note, "paid")))

    create = partial(DurableLoop, work, model=PATIENT, tools={"delegate": PATIENT})
    async with started(create, Crashes(loses_results=True)) as run:
        await run.result()
    assert shop.keys == 2 * shop.keys[:1]


@each_library
@in_event_loop
async def test_the_retries_of_a_tool_reach_the_agent_in_it(library: Library, provider: Provider) -> None:
    """11/E-6600: an agent of Pydantic AI in a tool of each library. No answered request is sent again."""
    from pydantic_ai import Agent
    from pydantic_ai.models.test import TestModel

    import littlehorse.pydantic_ai  # noqa: F401

    archive = FlakyShop()
    clerk = Agent(TestModel(), tools=[archive.find_order])

    class Delegating(Shop):
        async def read_policy(self, topic: str) -> str:
            """Asks the clerk."""
            return (await clerk.run(topic)).output

    provider.script = [[("read_policy", {"topic": "loss"})]]
    async with started(partial(library(Delegating())[0], tools={"read_policy": replace(PATIENT, retries=2)})) as run:
        assert "is lost" in await run.result()
    assert (archive.keys, len(provider.requests)) == (3 * archive.keys[:1], 2)


@in_event_loop
async def test_a_crash_between_inner_steps_repeats_no_tool_without_retries() -> None:
    """11/E-5601: its own code may have had an effect. An inner result without a JSON form is no error."""
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> None:
        async def delegate() -> None:
            shop.note("began")
            await loop.model("first", partial(shop.note, "asked"))
            await loop.tool("connect", {}, object)

        await loop.tool("delegate", {}, delegate)

    crashes = Crashes(within=["delegate"])
    async with started(partial(DurableLoop, work, model=PATIENT), crashes) as run:
        assert "Give retries to a tool that only runs another agent" in await failure(run)
        assert shop.effects == ["began", "asked"]
        crashes.attach = lambda _: None
        await run.rescue()
        await run.result()
    assert shop.effects == ["began", "asked", "began"]


@in_event_loop
async def test_the_nodes_of_a_graph_in_a_tool_have_their_own_keys() -> None:
    """11/E-5612."""
    from langchain_core.tools import tool

    from tests.agents.test_langgraph import State, chain, durable

    keys = []

    def first(_: State) -> None:
        keys.append(worker_context().unique_idempotency_key)

    def second(_: State) -> None:
        keys.append(worker_context().unique_idempotency_key)

    @tool
    def delegate() -> None:
        """Runs a graph twice."""
        for _ in range(2):
            chain(first, second).compile().invoke({"parts": []})

    def outer(_: State) -> None:
        delegate.invoke({})

    await durable(chain(outer).compile())("hi")
    assert len(set(keys)) == 4
