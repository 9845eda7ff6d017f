"""Copies agents of the OpenAI Agents SDK, so that their models, tools, guardrails and handoffs are steps.

A *step* is an operation whose outcome is recorded, so that it is replayed in each later *pass* through the agent's
loop. A *turn* is one request to the model with the tool calls of its response.
"""

from __future__ import annotations

import inspect
import json
import weakref
from collections.abc import AsyncIterator, Callable, Iterable
from copy import copy
from dataclasses import replace
from functools import partial, wraps
from typing import Any, TypeVar

import agents
from agents import Agent, FunctionTool, Handoff, Model, ModelProvider, ModelResponse, RunConfig
from agents.items import TResponseOutputItem, TResponseStreamEvent
from agents.tool_context import ToolContext

from littlehorse.agents.failures import Unsupported
from littlehorse.agents.loop import Loop

Guardrail = TypeVar("Guardrail", agents.InputGuardrail[Any], agents.OutputGuardrail[Any])

_HOSTED_TOOLS = (agents.WebSearchTool, agents.FileSearchTool, agents.CodeInterpreterTool, agents.ImageGenerationTool)
"""Tools that the provider executes during a request, so that the response has their results."""


def supported_agents(first: Agent[Any]) -> list[Agent[Any]]:
    """Returns an agent and all agents that it can hand off to. Raises Unsupported."""
    found = [first]
    for agent in found:
        if agent.mcp_servers:
            raise Unsupported(f"The MCP servers of {agent.name} cannot be recorded: call them from function tools")
        for tool in agent.tools:
            if not isinstance(tool, (FunctionTool, *_HOSTED_TOOLS)):
                raise Unsupported(f"The {type(tool).__name__} of {agent.name} cannot be recorded: use a function tool")
            inner = getattr(tool, "_agent_instance", None)
            if inner is not None and any(_has_function_tool(each) for each in supported_agents(inner)):
                raise Unsupported(f"The tool {tool.name} is an agent whose tools cannot be recorded: use a handoff")
        found += [target for target in map(_target_of, agent.handoffs) if not any(target is each for each in found)]
    return found


def parse_arguments(text: str) -> dict[str, object]:
    """Returns the arguments of a call. The SDK reports invalid JSON to the model, so it is kept as text here."""
    try:
        arguments = json.loads(text or "{}")
    except ValueError:
        arguments = None
    return arguments if isinstance(arguments, dict) else {"invalid_json": text}


def _has_function_tool(agent: Agent[Any]) -> bool:
    return any(isinstance(tool, FunctionTool) for tool in agent.tools)


def _target_of(handoff: Agent[Any] | Handoff[Any, Any]) -> Agent[Any]:
    if isinstance(handoff, Agent):
        return handoff
    target = handoff._agent_ref() if handoff._agent_ref else None
    if not isinstance(target, Agent):
        raise Unsupported(f"The handoff {handoff.tool_name} has no fixed agent: create it with handoff(agent)")
    return target


class _RecordedProvider(ModelProvider):
    def __init__(self, provider: ModelProvider, record: Callable[[Model], Model]) -> None:
        self._provider = provider
        self._record = record

    def get_model(self, model_name: str | None) -> Model:
        return self._record(self._provider.get_model(model_name))


class RecordedAgents:
    """The copies for one pass through the loop."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._copies: dict[int, Agent[Any]] = {}
        self._turn = 0
        self.edited_calls: set[str] = set()

    def unique_id(self, call_id: str) -> str:
        """Identifies a call of the latest response. Some models use the same ids in each turn."""
        return f"{self._turn}/{call_id}"

    def config(self, config: RunConfig) -> RunConfig:
        """Returns a copy that records the models which agents name."""
        return replace(
            config,
            model=self._model(config.model) if isinstance(config.model, Model) else config.model,
            model_provider=_RecordedProvider(config.model_provider, self._model),
            input_guardrails=[self._guardrail(each) for each in config.input_guardrails or ()],
            output_guardrails=[self._guardrail(each) for each in config.output_guardrails or ()],
        )

    def agent(self, agent: Agent[Any]) -> Agent[Any]:
        """Returns the copy of an agent. Handoffs may form a cycle."""
        if id(agent) not in self._copies:
            own = self._copies[id(agent)] = agent.clone(
                tools=[self._tool(each) if isinstance(each, FunctionTool) else each for each in agent.tools],
                input_guardrails=[self._guardrail(each) for each in agent.input_guardrails],
                output_guardrails=[self._guardrail(each) for each in agent.output_guardrails],
            )
            own.model = self._model(agent.model) if isinstance(agent.model, Model) else agent.model
            own.handoffs = [self.agent(it) if isinstance(it, Agent) else self._handoff(it) for it in agent.handoffs]
        return self._copies[id(agent)]

    def _model(self, model: Model) -> Model:
        """Returns a copy of the same class, because the SDK chooses settings and features by the class."""

        async def get_response(*arguments: Any, **options: Any) -> ModelResponse:
            response: ModelResponse = await self._loop.model(
                self._turn, partial(model.get_response, *arguments, **options)
            )
            self._begin_turn(response.output)
            return response

        async def stream_response(*arguments: Any, **options: Any) -> AsyncIterator[TResponseStreamEvent]:
            send = partial(self._read_stream, partial(model.stream_response, *arguments, **options))
            last: Any = await self._loop.model(self._turn, send)
            self._begin_turn(last.response.output)
            yield last

        # This agent serves as a tool. The record of that tool call covers its requests.
        if self._loop._is_in_step:
            return model
        own = copy(model)
        vars(own).update(get_response=get_response, stream_response=stream_response)
        return own

    async def _read_stream(self, send: Callable[[], AsyncIterator[TResponseStreamEvent]]) -> TResponseStreamEvent:
        """Returns the event that has the whole response."""
        items, last = [], None
        async for event in send():
            if event.type == "response.output_text.delta":
                self._loop.stream(event.delta)
            elif event.type == "response.output_item.done":
                items.append(event.item)
            elif event.type == "response.completed":
                last = event
        if last is None:
            raise ConnectionAbortedError("The stream of the model has ended without a complete response")
        last.response.output = last.response.output or items
        # Providers repeat these parts of the request in each response. They are dropped to keep the record small.
        last.response.tools = []
        last.response.instructions = None
        return last

    def _begin_turn(self, output: Iterable[TResponseOutputItem]) -> None:
        """Puts an approver's changes into the response, so that guardrails, the tool and the model all see them."""
        if self._loop._is_in_step:
            return
        self._turn += 1
        for item in output:
            if item.type == "function_call":
                id = self.unique_id(item.call_id)
                if (edited := self._loop._take_edit(item.name, parse_arguments(item.arguments), id)) is not None:
                    item.arguments = json.dumps(edited, ensure_ascii=False)
                    self.edited_calls.add(id)

    def _tool(self, tool: FunctionTool) -> FunctionTool:
        own = copy(tool)
        invoker = own.on_invoke_tool
        # The invoker of `@function_tool` stays in place, because it prepares the arguments for `needs_approval`.
        holder, name = (
            (invoker, "_invoke_tool_impl") if hasattr(invoker, "_invoke_tool_impl") else (own, "on_invoke_tool")
        )
        invoke = getattr(holder, name)

        @wraps(invoke, assigned=())
        async def recorded(context: ToolContext[Any], arguments: str) -> object:
            async def call() -> object:
                if getattr(invoker, "__agents_sync_function_tool__", False):
                    return await self._loop._steps.finish_despite_interruption(invoke(context, arguments))
                return await invoke(context, arguments)

            id = self.unique_id(getattr(context, "tool_call_id", ""))
            return await self._loop.tool(tool.name, parse_arguments(arguments), call, id)

        setattr(holder, name, recorded)
        return own

    def _handoff(self, handoff: Handoff[Any, Any]) -> Handoff[Any, Any]:
        target = self.agent(_target_of(handoff))

        async def invoke(context: agents.RunContextWrapper[Any], arguments: str) -> Agent[Any]:
            async def call() -> None:
                await handoff.on_invoke_handoff(context, arguments)

            await self._loop.tool(handoff.tool_name, parse_arguments(arguments), call, self.unique_id(""))
            return target

        own = replace(handoff, on_invoke_handoff=invoke)
        own._agent_ref = weakref.ref(target)
        return own

    def _guardrail(self, guardrail: Guardrail) -> Guardrail:
        """Records a guardrail like a request, because it often asks a model."""

        async def check(*arguments: Any) -> Any:
            async def call() -> object:
                result = guardrail.guardrail_function(*arguments)
                return await result if inspect.isawaitable(result) else result

            return await self._loop.model([type(guardrail).__name__, guardrail.get_name()], call)

        return replace(guardrail, guardrail_function=check, name=guardrail.get_name())
