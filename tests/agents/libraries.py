"""Builds the same support agent with each library, and runs it with that library alone.

The libraries take seconds to import, so only the tests that use them do so.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from littlehorse.agents import worker_context
from littlehorse.agents.definition import AgentDefinition

PROMPT = "Where is my tea?"


@dataclass
class Shop:
    """The tools of the agent, and what a release can change."""

    instructions: str = "Help the customer."
    needs_approval: bool = True
    effects: list[str] = field(default_factory=list)
    keys: list[tuple[str, str]] = field(default_factory=list)

    def find_order(self, number: int) -> str:
        """Finds an order."""
        return self.note(f"order {number} is lost")

    async def read_policy(self, topic: str) -> str:
        """Reads a policy."""
        return self.note(f"refund after {topic}")

    async def send_mail(self, body: str, to: str) -> str:
        """Sends a mail."""
        return self.note(f"sent {len(body)} characters to {to}")

    def note(self, effect: str) -> str:
        """Lists an effect with its idempotency key."""
        self.effects.append(effect)
        with suppress(LookupError):  # the library runs alone
            self.keys.append((effect, worker_context().unique_idempotency_key))
        return effect


@dataclass
class Verdict:
    """What the approver does."""

    approved: bool = True
    changes: Mapping[str, object] = field(default_factory=dict)

    def as_form(self) -> dict[str, object]:
        """Returns the answers of the user task."""
        if not self.approved:
            return {"approved": False, "reason": "too much"}
        return {"approved": True} | ({"arguments": json.dumps(self.changes)} if self.changes else {})


DENIAL = "The tool call was denied: too much"
Built = tuple[Callable[..., AgentDefinition], Callable[[Verdict], Awaitable[object]]]
"""A function that makes the agent durable, and a function that runs it without the engine."""


def with_pydantic_ai(shop: Shop, **options: Any) -> Built:
    """Uses Chat Completions."""
    from pydantic_ai import Agent, Tool, ToolApproved, ToolDenied
    from pydantic_ai.capabilities import HandleDeferredToolCalls
    from pydantic_ai.models.openai import OpenAIChatModel

    from littlehorse.pydantic_ai import DurableAgent

    tools = [shop.find_order, shop.read_policy, Tool(shop.send_mail, requires_approval=shop.needs_approval)]
    agent = Agent(OpenAIChatModel("fake"), name="support", instructions=shop.instructions, tools=tools, **options)

    async def alone(verdict: Verdict) -> object:
        def decide(_: object, requests: Any) -> object:
            (call,) = requests.approvals
            approval = ToolApproved(override_args={**call.args_as_dict(), **verdict.changes})
            decision = approval if verdict.approved else ToolDenied(DENIAL)
            return requests.build_results(approvals={call.tool_call_id: decision})

        return (await agent.run(PROMPT, capabilities=[HandleDeferredToolCalls(decide)])).output

    return partial(DurableAgent, agent), alone


def with_openai_agents(shop: Shop, **options: Any) -> Built:
    """Uses the Responses API. The SDK cannot edit a call, so without the engine the tool applies the changes."""
    from agents import Agent, Runner, function_tool

    from littlehorse.openai_agents import DurableAgent

    def create(send: Callable[..., object]) -> Agent[None]:
        mail = function_tool(send, needs_approval=shop.needs_approval)
        tools = [function_tool(shop.find_order), function_tool(shop.read_policy), mail]
        return Agent(name="support", model="fake", instructions=shop.instructions, tools=tools, **options)

    async def alone(verdict: Verdict) -> object:
        async def send_mail(body: str, to: str) -> str:
            return await shop.send_mail(**{"body": body, "to": to, **verdict.changes})

        agent = create(send_mail)
        result = await Runner.run(agent, PROMPT)
        state = result.to_state()
        decide = state.approve if verdict.approved else partial(state.reject, rejection_message=DENIAL)
        decide(*result.interruptions)
        return (await Runner.run(agent, state)).final_output

    return partial(DurableAgent, create(shop.send_mail), max_turns=None), alone


def with_langgraph(shop: Shop, **review: str) -> Built:
    """Uses LangChain's agent, with its middleware for approvals."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import HumanInTheLoopMiddleware
    from langchain_openai import ChatOpenAI
    from langgraph.checkpoint.memory import InMemorySaver
    from langgraph.types import Command

    from littlehorse.langgraph import DurableGraph

    graph = create_agent(
        ChatOpenAI(model="fake"),
        [shop.find_order, shop.read_policy, shop.send_mail],
        system_prompt=shop.instructions,
        middleware=[HumanInTheLoopMiddleware({"send_mail": shop.needs_approval}, **review)],
        checkpointer=InMemorySaver(),
        name="support",
    )

    async def alone(verdict: Verdict) -> object:
        config = {"configurable": {"thread_id": "1"}}
        state = await graph.ainvoke({"messages": [("user", PROMPT)]}, config)
        (action,) = state["__interrupt__"][0].value["action_requests"]
        decision: object = {"type": "approve"} if verdict.approved else {"type": "reject", "message": "too much"}
        if verdict.changes:
            edited = {"name": action["name"], "args": {**action["args"], **verdict.changes}}
            decision = {"type": "edit", "edited_action": edited}
        return (await graph.ainvoke(Command(resume={"decisions": [decision]}), config))["messages"][-1].content

    return partial(DurableGraph, graph), alone


Library = Callable[[Shop], Built]
LIBRARIES: dict[str, Library] = {
    "pydantic_ai": with_pydantic_ai,
    "openai_agents": with_openai_agents,
    "langgraph": with_langgraph,
}
