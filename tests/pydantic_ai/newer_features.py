"""Agents with features that the oldest supported version of Pydantic AI lacks."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from pydantic_ai import Agent, ModelRetry, RunContext, Tool
from pydantic_ai.capabilities import AbstractCapability

from tests.pydantic_ai.features import World, calls, feature


@dataclass
class Compactor(AbstractCapability[Any]):
    """Shows the model that it was asked to compact the history, and declines."""

    name: str
    request: str = ""

    async def compact_history(self, ctx: RunContext[Any], request: Any) -> None:
        """Remembers the request."""
        self.request += f"{self.name}: {request.reason}, {request.focus}, {request.fallback}. "

    def get_instructions(self) -> Any:
        """Returns the requests so far."""
        return lambda: self.request


if hasattr(RunContext, "request_compaction"):

    @feature()
    def tools_request_compaction(world: World) -> Agent[Any, Any]:
        """Two requests are merged, and a later one is for a single capability."""
        first, second = Compactor("first"), Compactor("second")

        def tool(name: str, **arguments: Any) -> Tool[Any]:
            async def request(ctx: RunContext[Any]) -> None:
                world.effects.append(name)
                ctx.request_compaction(focus=name, **arguments)  # type: ignore[attr-defined]

            return Tool(request, name=name, sequential=True)

        tools = [tool("a", reason="threshold"), tool("b"), tool("c", capability=second), Tool(world.tool("d"))]
        model = world.model(calls("a", "b"), calls("c"), calls("d"), "done")
        return Agent(model, tools=tools, capabilities=[first, second])

    @feature()
    def output_function_requests_compaction(world: World) -> Agent[Any, Any]:
        """It also asks the model to try again."""

        async def check(ctx: RunContext[Any], amount: int) -> int:
            if amount > 5:
                ctx.request_compaction(focus="amounts")  # type: ignore[attr-defined]
                raise ModelRetry("at most 5")
            return amount

        model = world.model([("final_result", {"amount": 9})], calls("d"), [("final_result", {"amount": 1})])
        return Agent(model, tools=[world.tool("d")], output_type=check, capabilities=[Compactor("only")])
