"""Makes inner steps of the requests and tool calls of an agent that a step or a node runs (11/E-6600).

A tool does not show which agents it runs. `Agent.iter`, through which all runs go, is therefore wrapped for the whole
process. Outside durable agents, it only calls the original method.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import cache, partial, wraps
from typing import Any

from pydantic_ai import (
    AbstractToolset,
    Agent,
    ModelMessage,
    ModelResponse,
    ModelSettings,
    RunContext,
    ToolsetTool,
    WrapperToolset,
)
from pydantic_ai.capabilities import AbstractCapability, CapabilityOrdering
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.models import CompletedStreamedResponse, Model, ModelRequestParameters, StreamedResponse
from pydantic_ai.models.wrapper import WrapperModel

from littlehorse.agents.paths import InnerRunPath, begin_inner_run, identifying_json
from littlehorse.agents.recorded_values import decode, encode_exactly


@cache
def wrap_agents() -> None:
    """Wraps the method that starts a run, once."""
    original = Agent.iter

    @wraps(original)
    def iterate(agent: Agent[Any, Any], user_prompt: object = None, **options: Any) -> Any:
        if (place := begin_inner_run(agent.name, user_prompt)) is not None:
            options["capabilities"] = [*(options.get("capabilities") or ()), InnerRun(place)]
        return original(agent, user_prompt, **options)  # type: ignore[call-overload]

    Agent.iter = iterate  # type: ignore[method-assign, assignment]


class InnerRun(AbstractCapability[Any]):
    """Records one run of an inner agent."""

    def __init__(self, place: InnerRunPath) -> None:
        self.place = place

    def get_ordering(self) -> CapabilityOrdering:
        """Stays closest to the model and the tools, so that hooks run around the steps."""
        return CapabilityOrdering(position="innermost")

    def get_wrapper_model(self, model: Model) -> Model:
        """Records the responses of whichever model serves a request."""
        return InnerModel(model, self.place) if self.place.is_recorded else model

    def get_wrapper_toolset(self, toolset: AbstractToolset[Any]) -> AbstractToolset[Any]:
        """Records the calls of all tools."""
        return InnerToolset(toolset, self.place)


class InnerModel(WrapperModel):
    """A model whose requests are inner steps. They are told apart by their order in the run."""

    def __init__(self, wrapped: Model, run: InnerRunPath) -> None:
        super().__init__(wrapped)
        self._run = run

    async def request(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> ModelResponse:
        """Returns the response to a request."""

        async def send() -> ModelResponse:
            return await self.wrapped.request(messages, model_settings, model_request_parameters)

        return await self._record(send)

    @asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncIterator[StreamedResponse]:
        """Yields the response once it is complete, so that a retry does not show its beginning twice."""

        async def send() -> ModelResponse:
            arguments = messages, model_settings, model_request_parameters, run_context
            async with self.wrapped.request_stream(*arguments) as stream:
                async for _ in stream:
                    pass
            return stream.get()

        response = await self._record(send)
        yield CompletedStreamedResponse(response, model_request_parameters=model_request_parameters, replay_events=True)

    async def _record(self, send: Callable[[], Awaitable[ModelResponse]]) -> ModelResponse:
        recorder = self._run.recorder
        call = replace(
            recorder._request(self._run.path, send),
            title=f"request to {self.model_name}",
            encode=partial(JSON_CODEC.dump, ModelResponse),
            decode=partial(JSON_CODEC.load, ModelResponse),
        )
        response: ModelResponse = await recorder._step(self._run.adapt(call))
        return response


@dataclass
class InnerToolset(WrapperToolset[Any]):
    """Tools whose calls are inner steps."""

    run: InnerRunPath

    async def call_tool(
        self, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: ToolsetTool[Any]
    ) -> Any:
        """Returns the result of a tool."""
        recorder = self.run.recorder

        async def invoke() -> object:
            call = self.wrapped.call_tool(name, tool_args, ctx, tool)
            return await (recorder._steps.finish_despite_interruption(call) if runs_in_thread(tool) else call)

        id = self.run.call_id(f"{self.run.path}/{ctx.run_step}/{ctx.tool_call_id}")
        call = self.run.adapt(recorder._tool_call(name, identifying_json(tool_args), invoke, id))
        return await recorder._step(replace(call, context=ctx.deps, encode=encode_exactly, decode=decode))


def runs_in_thread(tool: Any) -> bool:
    """Returns whether a tool is an ordinary function. A combined toolset keeps the original tool in `source_tool`."""
    while hasattr(tool, "source_tool"):
        tool = tool.source_tool
    return not getattr(tool, "is_async", True)
