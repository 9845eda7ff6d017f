"""Executes the tasks of agents that earlier releases have deployed: one for each model request and each tool call."""

from __future__ import annotations

from typing import Any, TypedDict

from pydantic_ai import (
    DeferredToolRequests,
    DeferredToolResults,
    ModelRequest,
    ModelResponse,
    UserError,
    UserPromptPart,
)
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.conversation import ConversationTypeAdapter
from pydantic_core import to_jsonable_python

from littlehorse.agents.step_context import current_context
from littlehorse.pydantic_ai.agent_tasks import AgentSettings
from littlehorse.pydantic_ai.durability import Streaming
from littlehorse.pydantic_ai.task_per_call.step_hooks import ModelStepHooks, ToolStepHooks
from littlehorse.pydantic_ai.task_per_call.tool_results import (
    ToolCall,
    approval_metadata,
    approved_results,
    part_of,
    rejected_call,
    to_deferred_results,
    tool_calls,
)
from littlehorse.worker import WorkerContext


class ModelTurn(TypedDict):
    """The result of a request to the model."""

    conversation: dict[str, Any]
    calls: list[ToolCall]
    answer: dict[str, Any]
    """The final output, as `output`; empty before."""


class AgentSteps:
    """Executes parts of the runs of an agent."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings
        self._agent = settings.agent

    async def request_model(
        self, prompt: str, conversation: dict[str, Any], calls: list[Any], deps: dict[str, Any], context: WorkerContext
    ) -> dict[str, Any]:
        """Sends the prompt, or the results of all tool calls, to the model."""
        hooks: list[AbstractCapability[Any]] = [ModelStepHooks(context, approved_results(calls))]
        if self._settings.streams:
            hooks.append(Streaming(context.stream))
        try:
            result = await self._agent.run(
                None if calls else prompt,
                conversation=ConversationTypeAdapter.validate_python(conversation) if conversation else None,
                deferred_tool_results=to_deferred_results(calls) if calls else None,
                output_type=_with_deferred_tools(self._agent.output_type),
                deps=self._settings.dependencies.create(deps),
                usage_limits=self._settings.usage_limits,
                capabilities=hooks,
            )
        except UserError as error:
            if "output validators" in str(error) and DeferredToolRequests not in _types(self._agent.output_type):
                message = "An agent with output validators needs DeferredToolRequests in its output_type"
                raise UserError(message) from error
            raise
        is_done = not isinstance(result.output, DeferredToolRequests)
        stored: dict[str, Any] = ConversationTypeAdapter.dump_python(result.conversation, mode="json")
        turn = ModelTurn(
            conversation=stored,
            calls=[] if is_done else tool_calls(result.output, calls),
            answer={"output": to_jsonable_python(result.output)} if is_done else {},
        )
        return dict(turn)

    async def call_tool(
        self, prompt: str, call: dict[str, Any], deps: dict[str, Any], context: WorkerContext
    ) -> dict[str, Any]:
        """Executes a tool call of the model."""
        current_context.set(context)
        requested = ToolCall(**call)  # type: ignore[typeddict-item]
        part = part_of(requested)
        is_approved = requested.get("decision", {}).get("approved") is True
        approval = DeferredToolResults(
            approvals={part.tool_call_id: True}, metadata={part.tool_call_id: approval_metadata(requested)}
        )
        hooks = ToolStepHooks(requested["retries"])
        async with self._agent.iter(
            message_history=[ModelRequest(parts=[UserPromptPart(prompt)]), ModelResponse(parts=[part])],
            deferred_tool_results=approval if is_approved else None,
            deps=self._settings.dependencies.create(deps),
            capabilities=[hooks],
        ) as run:
            async for node in run:
                if hooks.outcome is not None:
                    return dict(hooks.outcome)
                if self._agent.is_model_request_node(node):
                    return dict(rejected_call(node.request, requested))
        raise UserError(f"The agent does not execute the tool {part.tool_name!r} itself")


def _types(output_type: Any) -> list[Any]:
    """Returns the single types of an output."""
    return list(output_type) if isinstance(output_type, (list, tuple)) else [output_type]


def _with_deferred_tools(output_type: Any) -> Any:
    """Adds the type of output with which Pydantic AI returns tool calls instead of executing them."""
    types = _types(output_type)
    return None if DeferredToolRequests in types else [*types, DeferredToolRequests]
