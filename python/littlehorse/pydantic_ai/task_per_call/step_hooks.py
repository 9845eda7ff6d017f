"""Changes what happens in a run of the agent while a task executes a part of it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic_ai import (
    ApprovalRequired,
    CallDeferred,
    ModelMessagesTypeAdapter,
    ModelResponse,
    RunContext,
    ToolCallPart,
    ToolDefinition,
)
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.models import ModelRequestContext

from littlehorse.pydantic_ai.task_per_call.tool_results import ToolOutcome, to_result
from littlehorse.worker import CheckpointContext, WorkerContext


class ModelStepHooks(AbstractCapability[Any]):
    """Stores each response of the model, and leaves the tool calls to other tasks.

    A task usually sends one request. It sends another one if the agent rejects the response, for example because the
    output is invalid. If the worker then crashes, the next attempt continues with the stored responses.
    """

    def __init__(self, context: WorkerContext, approved_results: Mapping[str, Any]) -> None:
        self._context = context
        self._approved_results = approved_results

    async def wrap_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, handler: Any
    ) -> ModelResponse:
        """Sends a request to the model, unless an earlier attempt has received the response."""

        async def request(_: CheckpointContext) -> list[Any]:
            response = await handler(request_context)
            messages: list[Any] = ModelMessagesTypeAdapter.dump_python([response], mode="json")
            return messages

        (stored,) = ModelMessagesTypeAdapter.validate_python(await self._context.execute_and_checkpoint(request))
        assert isinstance(stored, ModelResponse)
        return stored

    async def wrap_tool_execute(
        self, ctx: RunContext[Any], *, call: ToolCallPart, tool_def: ToolDefinition, args: Any, handler: Any
    ) -> Any:
        """Returns the result that a task has stored, or defers the call to a task."""
        if call.tool_call_id not in self._approved_results:
            raise CallDeferred
        result = self._approved_results[call.tool_call_id]
        if isinstance(result, Exception):
            raise result
        return result


class ToolStepHooks(AbstractCapability[Any]):
    """Executes the only tool call of a task, and keeps its result.

    Parameters: `retries` is the number of directly preceding calls that asked the model to try again.
    """

    def __init__(self, retries: int) -> None:
        self._retries = retries
        self.outcome: ToolOutcome | None = None
        """The result, or the request for an approval; None if the tool has another answer for the model."""

    async def wrap_tool_execute(
        self, ctx: RunContext[Any], *, call: ToolCallPart, tool_def: ToolDefinition, args: Any, handler: Any
    ) -> Any:
        """Executes the tool. Its exceptions fail the task, except those that Pydantic AI defines as answers."""
        ctx.retry = self._retries
        try:
            result = await handler(args)
        except ApprovalRequired as request:
            self.outcome = ToolOutcome(needs_approval=True, metadata=request.metadata or {})
            return None
        self.outcome = ToolOutcome(needs_approval=False, result=to_result(result))
        return result
