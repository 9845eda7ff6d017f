"""Workflows and typed clients call an agent like a function."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from pydantic_ai import (
    Agent,
    ModelMessage,
    ModelResponse,
    RunContext,
    TextOutput,
    TextPart,
    Tool,
    ToolCallPart,
    ToolOutput,
)
from pydantic_ai.models.function import AgentInfo, FunctionModel

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, workflow
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from tests.pydantic_ai.features import World, calls
from tests.pydantic_ai.test_durable_agent import Customer, Reply, approval, in_event_loop
from tests.server.security.readable_data import caller_on, readable_data, rpcs_with

pytestmark = pytest.mark.usefixtures("lh_server")


async def greet(ctx: RunContext[Customer]) -> str:
    """Greets the customer, unless the name is empty."""
    if not ctx.deps.name:
        raise LookupError("no name")
    return f"{ctx.prompt} {ctx.deps.name}"


def reply(messages: list[ModelMessage], _info: AgentInfo) -> ModelResponse:
    """Calls the tool, and then returns its result."""
    last: Any = messages[-1].parts[-1]
    call = ("greet", {}) if len(messages) == 1 else ("final_result", {"text": last.content, "mood": 3})
    return ModelResponse(parts=[ToolCallPart(*call)])


def echo(messages: list[ModelMessage], _info: AgentInfo) -> ModelResponse:
    """Returns the prompt in capitals."""
    last: Any = messages[-1].parts[-1]
    return ModelResponse(parts=[TextPart(last.content.upper())])


greeter = DurableAgent(
    Agent(FunctionModel(reply), name="greeter", tools=[greet], deps_type=Customer, output_type=ToolOutput(Reply)),
    streams=False,
)
shouter = DurableAgent(Agent(FunctionModel(echo), name="shouter"), streams=False)
WORLD = World()
payer = DurableAgent(
    Agent(WORLD.model(calls("pay"), "paid"), name="payer", tools=[Tool(WORLD.tool("pay"), requires_approval=True)]),
    reveals=True,
)


@workflow
async def welcome(name: str) -> str:
    """Uses the typed output of one agent as the prompt of another, and catches the exception of a tool."""
    try:
        answer = await greeter("hello", deps=Customer(name))
    except LookupError as error:
        return f"failed: {error}"
    return await shouter(f"{answer.text} {answer.mood + 1}")


@workflow(masked="prompt")
async def settle(prompt: str) -> str:
    """Waits for an agent that waits for an approval."""
    return await payer(prompt)


def split(ctx: RunContext[list[str]], text: str) -> list[str]:
    """Returns the words of a text, followed by the dependencies."""
    return [*text.split(), *ctx.deps]


splitter = DurableAgent(
    Agent(FunctionModel(echo), name="splitter", deps_type=list[str], output_type=TextOutput(split)), streams=False
)
either = DurableAgent(Agent(FunctionModel(echo), name="either", deps_type=str, output_type=[Reply, str]), streams=False)


@workflow
async def spread(text: str) -> list[str]:
    """Has a list as dependencies and as output, an output of several types, and agents that run at the same time."""
    words = await splitter(text, ["end"])
    last = await either(text, "unused")
    return [*await asyncio.gather(*[shouter(word) for word in words]), str(last)]


@in_event_loop
async def test_a_workflow_awaits_agents() -> None:
    """Its deployment and its workers include them, and it returns what it does as plain Python."""
    await asyncio.to_thread(deploy, welcome, settle, spread)
    async with Workers([welcome, settle, spread]), AsyncClient() as client:
        for name, expected in (("ada", "HELLO ADA 4"), ("", "failed: no name")):
            assert await (await client.start(welcome, name)).result(timeout=30) == await welcome(name) == expected
        assert await (await client.start(spread, "a b")).result(timeout=30) == await spread("a b")
        run = await client.start(settle, "pay the clinic")
        form = await approval(client)
        await asyncio.to_thread(deploy, welcome, settle, spread)  # the check finds no schemas of the waiting agent
        await form.complete("ada", {"approved": True})
        assert await run.result(timeout=30) == "paid"
    assert main(["tenants", "put", "default", "--changes"]) == 0
    assert rpcs_with("the clinic", readable_data(caller_on(LHConfig().channel()))) == set()


@in_event_loop
async def test_a_client_starts_an_agent_with_its_types() -> None:
    """The result is an object of the output type."""
    await asyncio.to_thread(deploy, greeter)
    async with Workers([greeter]), AsyncClient() as client:
        run = await client.start(greeter, "hi", Customer("ada"))
        assert await run.result(timeout=30) == Reply(text="hi ada", mood=3)
