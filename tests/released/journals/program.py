"""The agents whose steps a release has saved: each has found an order, and waits before a refund. Never edit them.

The libraries take seconds to import, so each function imports its own.
"""

import operator
from functools import partial
from typing import Annotated, TypedDict

from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.definition import AgentDefinition

EFFECTS: list[str] = []


def note(effect: str) -> str:
    EFFECTS.append(effect)
    return effect


def find_order(number: int) -> str:
    """Finds an order."""
    return note(f"found {number}")


def refund(euros: int) -> str:
    """Refunds an order."""
    return note(f"refunded {euros}")


def with_loop() -> AgentDefinition:
    async def support(loop: Loop, prompt: str) -> list[object]:
        plan = await loop.model(prompt, partial(note, "planned"))
        order = await loop.tool("find_order", {"number": 7}, partial(find_order, 7))
        decision = await loop.approve("refund", {"euros": 90})
        return [plan, order, await loop.tool("refund", decision.arguments, partial(refund, **decision.arguments))]

    return DurableLoop(support, name="loop")


def with_openai_agents() -> AgentDefinition:
    from agents import Agent, function_tool

    from littlehorse.openai_agents import DurableAgent

    tools = [function_tool(find_order), function_tool(refund, needs_approval=True)]
    return DurableAgent(Agent(name="openai", model="fake", tools=tools))


class State(TypedDict):
    parts: Annotated[list[str], operator.add]


def with_langgraph() -> AgentDefinition:
    from langchain_core.tools import tool
    from langgraph.graph import StateGraph
    from langgraph.types import interrupt

    from littlehorse.langgraph import DurableGraph

    def plan(_: State) -> State:
        return {"parts": [note("planned")]}

    def settle(_: State) -> State:
        order = tool(find_order).invoke({"number": 7})
        return {"parts": [order, refund(interrupt("How many euros?", response_schema=int))]}

    graph = StateGraph(State).add_sequence([plan, settle]).set_entry_point("plan").compile()
    return DurableGraph(graph, name="graph", input=lambda prompt, _: {"parts": [prompt]})
