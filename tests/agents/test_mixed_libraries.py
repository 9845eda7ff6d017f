"""An agent of one library inside a step of another, or inside the node of a graph (11/E-6600, 11/E-5601)."""

from __future__ import annotations

import inspect
import subprocess
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from littlehorse.agents import DurableLoop, Loop, worker_context
from littlehorse.agents.definition import AgentDefinition
from tests.agents.libraries import Shop
from tests.agents.patterns import with_langgraph, with_openai_agents, with_pydantic_ai
from tests.agents.patterns.pattern import Actors, Ledger, call
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, failure, in_event_loop, started
from tests.support.variants import variants

Delegate = Callable[[], Awaitable[str]]
PLANS = {"manager": [[call("delegate")]], "clerk": [[call("pay", euros=1), call("pay", euros=2)]]}


def of_pydantic_ai(ledger: Ledger) -> Callable[[], Any]:
    return partial(with_pydantic_ai.agent("clerk", with_pydantic_ai.payment(ledger)).run, "Pay")


def of_openai_agents(ledger: Ledger) -> Callable[[], Any]:
    from agents import Runner

    return lambda: Runner.run(with_openai_agents.agent("clerk", with_openai_agents.payment(ledger)), "Pay")


def of_langchain(ledger: Ledger, method: str = "ainvoke") -> Callable[[], Any]:
    clerk = with_langgraph.agent("clerk", with_langgraph.payment(ledger))
    return partial(getattr(clerk, method), {"messages": [("user", "Pay")]})


def of_blocking_langchain(ledger: Ledger) -> Callable[[], Any]:
    invoke = of_langchain(ledger, "invoke")

    async def block() -> object:
        return invoke()

    return block


def in_pydantic_ai(delegate: Callable[[], Any]) -> Callable[..., AgentDefinition]:
    return with_pydantic_ai.built(with_pydantic_ai.agent("manager", delegate)).durable


def in_openai_agents(delegate: Callable[[], Any]) -> Callable[..., AgentDefinition]:
    return with_openai_agents.built(with_openai_agents.agent("manager", delegate)).durable


def in_langchain(delegate: Callable[[], Any]) -> Callable[..., AgentDefinition]:
    return with_langgraph.built(with_langgraph.agent("manager", delegate)).durable


def in_node(delegate: Delegate) -> Callable[..., AgentDefinition]:
    from langgraph.graph import MessagesState, StateGraph

    async def node(_: object) -> object:
        return {"messages": [("ai", await delegate())]}

    return with_langgraph.built(StateGraph(MessagesState).add_node(node).set_entry_point("node").compile()).durable


def in_request(delegate: Delegate) -> Callable[..., AgentDefinition]:
    async def work(loop: Loop, prompt: str) -> str:
        return await loop.model(prompt, delegate)

    return partial(DurableLoop, work)


INNER = {each.__name__: each for each in (of_pydantic_ai, of_openai_agents, of_langchain, of_blocking_langchain)}
OUTER = {each.__name__: each for each in (in_pydantic_ai, in_openai_agents, in_langchain, in_node, in_request)}
REFUSED = ("of_blocking_langchain in_langchain", "of_blocking_langchain in_node")
"""A graph refuses a blocking call in an `async` node (11/E-5614)."""
PAIRS = [pair for inner in INNER for outer in OUTER if (pair := f"{inner} {outer}") not in REFUSED]
QUICK = (
    "of_langchain in_pydantic_ai",
    "of_blocking_langchain in_openai_agents",
    "of_pydantic_ai in_node",
    "of_openai_agents in_request",
)


@pytest.fixture
def actors(provider: Provider) -> Actors:
    actors = Actors()
    actors.plans, provider.reply = PLANS, actors.reply
    return actors


@pytest.mark.usefixtures("lh_server", "actors")
@pytest.mark.parametrize("pair", variants(PAIRS, quick=QUICK))
@in_event_loop
async def test_each_inner_payment_has_its_own_key(pair: str) -> None:
    """11/E-6612: the caller fails once after the payments. They are replayed, or repeated with the same keys."""
    inner, outer = pair.split()
    ledger, shop = Ledger(), Shop()
    run_clerk = INNER[inner](ledger)

    async def delegate() -> str:
        """Runs the clerk."""
        await run_clerk()
        if shop.effects.count(shop.note("delegated")) == 1:
            raise ConnectionError
        return "done"

    async with started(partial(OUTER[outer](delegate), model=PATIENT, tool=PATIENT)) as run:
        await run.result()
    times = 2 if "blocking" in inner or outer == "in_request" else 1
    assert (sorted(ledger.effects), len(shop.effects)) == (sorted(times * ["paid 1", "paid 2"]), 2)
    assert len(set(ledger.keys)) == 2


@pytest.mark.usefixtures("lh_server", "actors")
@in_event_loop
async def test_blocking_langchain_is_recorded_in_a_tool_without_async() -> None:
    ledger, shop = Ledger(), Shop()
    invoke = of_langchain(ledger, "invoke")

    def delegate() -> str:
        invoke()
        if shop.effects.count(shop.note("delegated")) == 1:
            raise ConnectionError
        return "done"

    async with started(partial(in_pydantic_ai(delegate), tool=PATIENT)) as run:
        await run.result()
    assert (sorted(ledger.effects), len(set(ledger.keys)), len(shop.effects)) == (["paid 1", "paid 2"], 2, 2)


FRESH_PROCESS = """
import asyncio, sys
from littlehorse.agents import DurableLoop
from tests.agents.test_mixed_libraries import INNER, Ledger

async def work(loop, prompt):
    ledger = Ledger()

    async def delegate():
        await INNER[sys.argv[1]](ledger)()

    await loop.tool("delegate", {}, delegate)
    return len(set(ledger.keys))

assert not {"agents", "pydantic_ai", "langchain_core"} & sys.modules.keys()
print(asyncio.run(DurableLoop(work).function("Pay")))
"""


@pytest.mark.slow
@pytest.mark.usefixtures("actors")
@pytest.mark.parametrize("inner", ["of_pydantic_ai", "of_openai_agents", "of_langchain"])
def test_a_library_that_a_tool_imports_gets_its_adapter(inner: str, repository: Path) -> None:
    command = sys.executable, "-c", FRESH_PROCESS, inner
    assert subprocess.run(command, cwd=repository, stdout=subprocess.PIPE, text=True, check=True).stdout == "2\n"


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_an_unsupported_sdk_gives_no_shared_key(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-6612: the run fails before the first payment."""
    import agents

    import littlehorse.agents.libraries as libraries

    libraries.adapt_libraries()
    for name in ("run", "run_sync", "run_streamed"):
        monkeypatch.setattr(agents.Runner, name, classmethod(inspect.unwrap(getattr(agents.Runner, name).__func__)))
    monkeypatch.setitem(sys.modules, "littlehorse.openai_agents", None)
    libraries._adapt(agents)
    provider.script, keys = [[("pay", {})]], []

    @agents.function_tool
    def pay() -> None:
        keys.append(worker_context().unique_idempotency_key)

    async def delegate() -> None:
        await agents.Runner.run(agents.Agent(name="clerk", model="fake", tools=[pay]), "Pay")

    async def manage(loop: Loop, prompt: str) -> None:
        await loop.tool("delegate", {}, delegate)

    async with started(partial(DurableLoop, manage)) as run:
        assert "share one idempotency key" in await failure(run)
    assert keys == []
