"""The patterns of the examples and the manual of Pydantic AI. The library is imported only when it is used.

The examples are in the repository pydantic/pydantic-ai.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from tests.agents.patterns.pattern import DENIAL, Built, Ledger, approves, call, pattern


def agent(role: str, *tools: Any, **options: Any) -> Any:
    """Returns an agent with a client of the local provider."""
    from pydantic_ai import Agent
    from pydantic_ai.models.openai import OpenAIChatModel

    return Agent(OpenAIChatModel("fake"), name=role, instructions=role, tools=tools, **options)


def payment(ledger: Ledger, **options: Any) -> Any:
    """Returns a tool with an effect."""
    from pydantic_ai import Tool

    def pay(euros: int) -> str:
        return ledger.note(f"paid {euros}")

    return Tool(pay, **options)


def built(first: Any, own_deps: object = None, **options: Any) -> Built:
    """Holds the conversation with a handler for approvals."""
    from pydantic_ai import ToolDenied
    from pydantic_ai.capabilities import HandleDeferredToolCalls

    from littlehorse.pydantic_ai import DurableAgent

    def decide(_: object, requests: Any) -> object:
        decisions = {each.tool_call_id: approves(each.args) or ToolDenied(DENIAL) for each in requests.approvals}
        return requests.build_results(approvals=decisions)

    async def alone(prompts: Sequence[str]) -> list[object]:
        conversation, outputs = None, []
        for prompt in prompts:
            handler = HandleDeferredToolCalls(decide)
            result = await first.run(prompt, deps=own_deps, conversation=conversation, capabilities=[handler])
            conversation = result.conversation
            outputs.append(to_jsonable_python(result.output))
        return outputs

    return Built(partial(DurableAgent, first, name="pattern", **options), alone)


@pattern(
    {"manager": [[call("delegate", request="Pay")]], "clerk": [[call("pay", euros=1), call("pay", euros=2)]]},
    ["paid 1", "paid 2"],
    delegating_tools=["delegate"],
    example="examples/pydantic_ai_examples/flight_booking.py",
)
def delegation(ledger: Ledger) -> Built:
    """A tool runs a second agent, whose usage counts for the first."""
    from pydantic_ai import RunContext

    clerk = agent("clerk", payment(ledger))

    async def delegate(ctx: RunContext[None], request: str) -> str:
        result = await clerk.run(request, usage=ctx.usage)
        return f"{result.output} after {ctx.usage.requests} requests"

    return built(agent("manager", delegate))


@pattern(
    {"lead": [[call("research", topics=["tea", "jam"])]], "searcher: jam": [[call("pay", euros=3)]]},
    ["paid 3"],
    delegating_tools=["research"],
    has_parallel_requests=True,
)
def parallel_research(ledger: Ledger) -> Built:
    """A tool runs agents at the same time, and reads the stream of a writer."""
    searcher, writer = agent("searcher", payment(ledger)), agent("writer")

    async def research(topics: list[str]) -> str:
        results = await asyncio.gather(*map(searcher.run, topics))
        async with writer.run_stream(" and ".join(each.output for each in results)) as stream:
            return "".join([text async for text in stream.stream_text(delta=True)])

    return built(agent("lead", research))


@pattern(
    {"cashier": [[call("pay", euros=9000), call("pay", euros=5)], [call("pay", euros=7)]]},
    ["paid 5", "paid 7"],
    example="docs/deferred-tools.md: tool_requires_approval.py",
)
def parallel_approvals(ledger: Ledger) -> Built:
    """One of two calls is refused, and a third follows."""
    return built(agent("cashier", payment(ledger, requires_approval=True)))


@pattern(
    {"chat: Pay": [[call("pay", euros=5)]]},
    ["paid 5"],
    prompts=["Hello", "Pay", "Thanks"],
    example="docs/message-history.md: Using Messages as Input for Further Agent Runs",
)
def chat(ledger: Ledger) -> Built:
    """Each turn has the messages of the earlier ones."""
    return built(agent("chat", payment(ledger)))


class Query(BaseModel):
    """An output that a validator checks."""

    sql: str


@pattern(
    {"analyst": [[call("final_result", sql="DROP")], [call("final_result", sql="SELECT")]]},
    ["explained DROP", "explained SELECT"],
    example="examples/pydantic_ai_examples/sql_gen.py",
)
def output_validator(ledger: Ledger) -> Built:
    """A validator with an effect sends the first query back."""
    from pydantic_ai import ModelRetry

    analyst = agent("analyst", output_type=Query)

    @analyst.output_validator
    def explain(query: Query) -> Query:
        if "SELECT" not in ledger.note(f"explained {query.sql}"):
            raise ModelRetry("Write a SELECT")
        return query

    return built(analyst)


@dataclass
class Bank:
    """Dependencies with a resource."""

    connection: object
    fees: list[int] = field(default_factory=list)


@pattern(
    {"teller": [[call("quote")], [call("charge")]]},
    ["charged [3]"],
    example="examples/pydantic_ai_examples/data_analyst.py",
)
def dependencies_with_a_connection(ledger: Ledger) -> Built:
    """A function builds the dependencies. What a tool has put there outlasts an approval."""
    from pydantic_ai import RunContext, Tool

    def quote(ctx: RunContext[Bank]) -> str:
        ctx.deps.fees.append(3)
        return "3 euros"

    def charge(ctx: RunContext[Bank]) -> str:
        return ledger.note(f"charged {ctx.deps.fees}")

    teller = agent("teller", quote, Tool(charge, requires_approval=True), deps_type=Bank)
    return built(teller, Bank(object()), deps=lambda _: Bank(object()))


@pattern(
    {"manager": [[call("delegate")]], "clerk": [[call("book", seat="4A")], [call("book", seat="4B")]]},
    ["booked 4A", "booked 4B"],
    delegating_tools=["delegate"],
)
def inner_agent_with_its_own_context(ledger: Ledger) -> Built:
    """A tool creates the context of its agent, and reads what the agent's tools have put there."""
    from pydantic_ai import RunContext

    def book(ctx: RunContext[dict[str, list[str]]], seat: str) -> str:
        ctx.deps["seats"].append(seat)
        return ledger.note(f"booked {seat}")

    async def delegate() -> str:
        trip: dict[str, list[str]] = {"seats": []}
        await agent("clerk", book, deps_type=dict).run("Book", deps=trip)
        return f"{trip}"

    return built(agent("manager", delegate))
