"""Generated agents have the calls and results of their library alone, although each wait replaces the worker."""

from __future__ import annotations

import asyncio
import bisect
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from typing import Any

import pytest

from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest
from tests.agents.libraries import DENIAL, PROMPT
from tests.agents.patterns.pattern import approves
from tests.agents.provider import Call, Provider
from tests.agents.runs import PATIENT, Crashes, in_event_loop, started
from tests.support.variants import variants

pytestmark = pytest.mark.usefixtures("lh_server")

Built = tuple[Callable[..., Any], Callable[[], Awaitable[object]]]


class Cart:
    def __init__(self) -> None:
        self.items: list[str] = []


@dataclass
class Till:
    """The dependencies. `effects` is shared by all passes of a run."""

    effects: list[str]
    cart: Cart = field(default_factory=Cart)
    paid: dict[int, tuple[Decimal, list[str]]] = field(default_factory=dict)

    def add(self, item: str) -> str:
        bisect.insort(self.cart.items, item)  # parallel calls have no order
        return self.note(f"added {item}")

    def pay(self, amount: int) -> str:
        self.paid[len(self.paid)], self.cart = (Decimal(amount) / 100, self.cart.items), Cart()
        return self.note(f"paid {self.paid}")

    def note(self, effect: str) -> str:
        self.effects.append(effect)
        return effect


def script_of(dice: random.Random) -> list[list[Call]]:
    """Returns turns of parallel additions, and of payments that need an approval."""
    additions = [[("add", {"item": f"{turn}{it}"}) for it in "abc"[: dice.randint(1, 3)]] for turn in range(4)]
    payments = [[("pay", {"amount": dice.choice([turn, turn, 9000 * 10 + turn])})] for turn in range(3)]
    return dice.sample([*additions, *payments], 7)


def with_pydantic_ai(effects: list[str]) -> Built:
    from pydantic_ai import Agent, RunContext, Tool, ToolDenied
    from pydantic_ai.capabilities import HandleDeferredToolCalls

    from littlehorse.pydantic_ai import DurableAgent

    async def add(context: Any, item: str) -> str:
        return str(context.deps.add(item))

    async def pay(context: Any, amount: int) -> str:
        return str(context.deps.pay(amount))

    add.__annotations__["context"] = pay.__annotations__["context"] = RunContext[Till]
    agent = Agent("openai-chat:fake", name="till", tools=[add, Tool(pay, requires_approval=True)])

    def decide(_: object, requests: Any) -> object:
        decisions = {it.tool_call_id: approves(it.args) or ToolDenied(DENIAL) for it in requests.approvals}
        return requests.build_results(approvals=decisions)

    async def alone() -> object:
        return (await agent.run(PROMPT, deps=Till(effects), capabilities=[HandleDeferredToolCalls(decide)])).output

    return partial(DurableAgent, agent), alone


def with_openai_agents(effects: list[str]) -> Built:
    from agents import Agent, RunContextWrapper, Runner, function_tool

    from littlehorse.openai_agents import DurableAgent

    async def add(context: Any, item: str) -> str:
        return str(context.context.add(item))

    async def pay(context: Any, amount: int) -> str:
        return str(context.context.pay(amount))

    add.__annotations__["context"] = pay.__annotations__["context"] = RunContextWrapper[Till]
    agent = Agent(name="till", model="fake", tools=[function_tool(add), function_tool(pay, needs_approval=True)])

    async def alone() -> object:
        result = await Runner.run(agent, PROMPT, context=Till(effects))
        while result.interruptions:
            state, (call,) = result.to_state(), result.interruptions
            state.approve(call) if approves(call.arguments) else state.reject(call, rejection_message=DENIAL)
            result = await Runner.run(agent, state)
        return result.final_output

    return partial(DurableAgent, agent), alone


def with_langgraph(effects: list[str]) -> Built:
    from langchain.agents import create_agent
    from langchain.agents.middleware import HumanInTheLoopMiddleware
    from langgraph.checkpoint.memory import InMemorySaver
    from langgraph.runtime import get_runtime
    from langgraph.types import Command

    from littlehorse.langgraph import DurableGraph

    async def add(item: str) -> str:
        """Adds an item."""
        return get_runtime(Till).context.add(item)

    async def pay(amount: int) -> str:
        """Pays the cart."""
        return get_runtime(Till).context.pay(amount)

    review = HumanInTheLoopMiddleware({"pay": True})
    graph = create_agent("openai:fake", [add, pay], middleware=[review], checkpointer=InMemorySaver(), name="till")

    async def alone() -> object:
        invoke = partial(graph.ainvoke, config={"configurable": {"thread_id": "1"}}, context=Till(effects))
        state = await invoke({"messages": [("user", PROMPT)]})
        while "__interrupt__" in state:
            is_approved = approves(state["__interrupt__"][0].value["action_requests"])
            decision = {"type": "approve"} if is_approved else {"type": "reject", "message": "too much"}
            state = await invoke(Command(resume={"decisions": [decision]}))
        return state["messages"][-1].content

    return partial(DurableGraph, graph), alone


LIBRARIES = {"pydantic_ai": with_pydantic_ai, "openai_agents": with_openai_agents, "langgraph": with_langgraph}
CASES = [f"{library} {seed}" for library in LIBRARIES for seed in range(6)]


@pytest.mark.parametrize("case", variants(CASES, quick=[f"{library} 0" for library in LIBRARIES]))
@in_event_loop
async def test_an_agent_equals_its_library_alone(
    case: str, provider: Provider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """11/E-6622, E-6624: with an odd seed, the worker also crashes after each step. Seeds 4 and 5 replay all turns."""
    # A graph has up to 60 steps between two approvals. The last assertion shows that only crashes use these retries.
    monkeypatch.setattr("littlehorse.agents.agent_workflow.CRASH_RETRIES", 100)
    library, seed = case.split()
    monkeypatch.setattr("littlehorse.agents.resume_points.TASKS_WITHOUT_POINT", 1 if int(seed) < 4 else 100)
    provider.script = script_of(random.Random(int(seed)))
    plain, effects = list[str](), list[str]()
    expected = await LIBRARIES[library](plain)[1]()
    create = partial(LIBRARIES[library](effects)[0], model=PATIENT, deps=lambda _: Till(effects))
    crashes = Crashes()
    async with started(create, crashes if int(seed) % 2 else None) as run:
        while await run.status() == "RUNNING":
            for form in [each async for each in run.user_tasks() if each.is_open]:
                await form.complete("ada", {"approved": approves(form.notes), "reason": "too much"})
            await asyncio.sleep(0.05)
        assert (await run.result(), sorted(effects)) == (expected, sorted(plain))
    assert len(plain) >= 4
    with LHConfig() as config:
        tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": run.id})).results
    assert sum(len(task.attempts) - 1 for task in tasks) <= crashes.count
