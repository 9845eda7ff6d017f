"""A paused response is continued, and a run without an answer fails (11/E-6620)."""

from functools import partial
from typing import Any

import pytest
from pydantic import BaseModel

from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, Crashes, failure, in_event_loop, started

pytestmark = pytest.mark.usefixtures("lh_server")


@in_event_loop
async def test_pydantic_ai_continues_a_paused_response_after_a_crash() -> None:
    from pydantic_ai import Agent, ModelResponse, TextPart
    from pydantic_ai.models.function import FunctionModel

    from littlehorse.pydantic_ai import DurableAgent

    requests = []

    def respond(messages: list[Any], _: object) -> ModelResponse:
        requests.append(len(messages))
        if len(messages) == 1:
            return ModelResponse([TextPart("The contract ")], state="suspended")
        return ModelResponse([TextPart("is void")])

    agent = Agent(FunctionModel(respond), name="lawyer")
    alone = (await agent.run("Check it")).output
    async with started(partial(DurableAgent, agent, model=PATIENT, streams=False), Crashes()) as run:
        assert await run.result() == alone == "The contract is void"
    assert requests == [1, 2, 1, 2]


@in_event_loop
async def test_the_sdk_stops_for_an_unknown_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    """A pause that the adapter does not see stands for such a reason."""
    from agents import Agent
    from agents.result import RunResult
    from agents.testing import ModelStep, ScriptedModel

    from littlehorse.openai_agents import DurableAgent

    monkeypatch.setattr(RunResult, "checkpoint_reason", None)
    agent = Agent(name="lawyer", model=ScriptedModel([ModelStep(checkpoint_reason="reasoning_deadline_exceeded")]))
    async with started(partial(DurableAgent, agent, streams=False)) as run:
        assert "has ended without an output" in await failure(run)


class Finding(BaseModel):
    is_void: bool


@in_event_loop
async def test_a_graph_ends_without_its_structured_response(provider: Provider) -> None:
    from langchain.agents import create_agent
    from langchain.agents.structured_output import ToolStrategy

    from littlehorse.langgraph import DurableGraph
    from tests.agents.libraries import Shop

    provider.script = []
    graph = create_agent("openai:fake", [Shop().find_order], response_format=ToolStrategy(Finding), name="lawyer")
    async with started(partial(DurableGraph, graph)) as run:
        assert "without its structured response" in await failure(run)


@in_event_loop
async def test_a_graph_ends_with_a_paused_response() -> None:
    from langchain_core.messages import AIMessage
    from langgraph.graph import MessagesState, StateGraph

    from littlehorse.langgraph import DurableGraph

    paused = AIMessage("Let me search", response_metadata={"stop_reason": "pause_turn"})
    graph = StateGraph(MessagesState).add_node("ask", lambda _: {"messages": [paused]}).set_entry_point("ask").compile()
    async with started(partial(DurableGraph, graph, name="lawyer")) as run:
        assert "has paused its response" in await failure(run)
