"""Wraps the model and the tools of an agent, so that each request and each call is a step.

A *step* is an operation whose outcome is recorded, so that it is replayed when the agent's loop starts over. A *turn*
is one request to the model with the tool calls of its response.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any, TypeVar, cast

from pydantic_ai import (
    ApprovalRequired,
    ModelMessage,
    ModelResponse,
    ModelSettings,
    RequestUsage,
    RunContext,
    ToolDefinition,
    ToolDenied,
    ToolFailed,
    ToolsetTool,
    UserError,
    WrapperToolset,
)
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.models import (
    CompletedStreamedResponse,
    Model,
    ModelRequestContext,
    ModelRequestParameters,
    StreamedResponse,
)
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_core import PydanticSerializationError, SchemaValidator, core_schema

from littlehorse.agents.agent_workflow import AgentOptions, StepOptions
from littlehorse.agents.paths import title_of
from littlehorse.agents.recorded_values import decode, encode
from littlehorse.agents.steps import Step, deadline_of, time_limit
from littlehorse.pydantic_ai.approvals import Decisions
from littlehorse.pydantic_ai.inner_agents import runs_in_thread
from littlehorse.pydantic_ai.recorded_requests import RecordedRequests
from littlehorse.pydantic_ai.run_changes import RunChanges
from littlehorse.pydantic_ai.steps import TurnSteps

Result = TypeVar("Result")

_ANY_ARGUMENTS = SchemaValidator(core_schema.any_schema())


class UnrecordableResult(UserError):
    """A function has returned an object without a JSON form. A retry would only repeat its effects."""


def encode_result(result: Any, function: str) -> Any:
    """Converts the result of a tool or an output function to JSON. Raises UnrecordableResult."""
    try:
        return encode(result)
    except (PydanticSerializationError, ValueError) as error:
        raise UnrecordableResult(f"{function} has returned a value that cannot be recorded: {error}") from error


class LimitedStream:
    """A response with a deadline. It is applied separately to each event, since any asyncio task may read the next."""

    def __init__(self, stream: StreamedResponse, step: Step, deadline: float) -> None:
        vars(self).update(_stream=stream, _step=step, _deadline=deadline)

    def __getattr__(self, name: str) -> Any:
        """Returns an attribute of the response."""
        return getattr(self._stream, name)

    def __setattr__(self, name: str, value: Any) -> None:
        """Sets an attribute of the response."""
        setattr(self._stream, name, value)

    def __aiter__(self) -> AsyncIterator[Any]:
        """Returns the events. Their iterator raises TimeoutError at the deadline."""
        return self._limit(aiter(self._stream))

    async def _limit(self, events: AsyncIterator[Any]) -> AsyncIterator[Any]:
        while True:
            async with time_limit(self._step, self._deadline):
                event = await anext(events, None)
            if event is None:
                return
            yield event


class RecordedModel(WrapperModel):
    """A model that is asked only for responses that are not recorded."""

    def __init__(self, wrapped: Model, steps: TurnSteps, requests: RecordedRequests, options: StepOptions) -> None:
        super().__init__(wrapped)
        self._steps = steps
        self._requests = requests
        self._options = options

    async def request(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> ModelResponse:
        """Returns the response to a request."""
        arguments = messages, model_settings, model_request_parameters
        return await self._call(await self._request_step(), ModelResponse, lambda: self.wrapped.request(*arguments))

    @asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncIterator[StreamedResponse]:
        """Yields the response while it arrives. A recorded one has one event for each part."""
        step = await self._request_step()
        # A record with "partial" belongs to a stream that ended early, and has the response as far as it had arrived.
        record = self._steps.journal.records.get(step.key)
        self._steps.is_streaming = record is None
        if record is not None:
            recorded = record["partial"] if "partial" in record else await self._steps.replay(step)
            response = JSON_CODEC.load(ModelResponse, recorded)
            self._steps.streamed_responses.append(response)
            yield CompletedStreamedResponse(
                response, model_request_parameters=model_request_parameters, replay_events=True
            )
            if "partial" in record:
                await self._steps.replay(step)  # raises what has ended the stream
            return
        opening = self.wrapped.request_stream(messages, model_settings, model_request_parameters, run_context)
        async with self._steps.recording(step) as record:
            async with AsyncExitStack() as stack:
                async with time_limit(step, deadline := deadline_of(step)):
                    stream = await stack.enter_async_context(opening)
                try:
                    yield cast(StreamedResponse, LimitedStream(stream, step, deadline))
                except Exception, GeneratorExit:
                    record["partial"] = JSON_CODEC.dump(ModelResponse, stream.get())
                    raise
                finally:
                    self._steps.streamed_responses.append(stream.get())
            record["result"] = JSON_CODEC.dump(ModelResponse, stream.get())

    async def count_tokens(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> RequestUsage:
        """Returns the size of a request."""
        step = self._steps.next("count", f"token count by {self.model_name}", self._options)
        arguments = messages, model_settings, model_request_parameters
        return await self._call(step, RequestUsage, lambda: self.wrapped.count_tokens(*arguments))

    async def _request_step(self) -> Step:
        step = self._steps.next("model", f"request to {self.model_name}", self._options)
        if self._steps.is_past and step.key not in self._steps.journal.records:
            text = f"The agent has changed: it sends a request in turn {self._steps.turn}, which has already ended"
            await self._steps.interrupt(UserError(text))
        self._requests.before_sending(is_replayed=step.key in self._steps.journal.records)
        return step

    async def _call(self, step: Step, kind: type[Result], send: Callable[[], Awaitable[Result]]) -> Result:
        result: Result
        if step.key in self._steps.journal.records:
            result = JSON_CODEC.load(kind, await self._steps.replay(step))
        else:
            async with self._steps.execute(step) as record:
                result = await send()
                record["result"] = JSON_CODEC.dump(kind, result)
        return result

    async def compact_messages(
        self, request_context: ModelRequestContext, *, instructions: str | None = None
    ) -> ModelResponse:
        """Returns a summary of the messages."""
        step = self._steps.next("compaction", f"compaction by {self.model_name}", self._options)
        return await self._call(
            step, ModelResponse, lambda: self.wrapped.compact_messages(request_context, instructions=instructions)
        )


@dataclass
class RecordedToolset(WrapperToolset[Any]):
    """All tools of an agent. They are called only for results that are not recorded."""

    steps: TurnSteps
    options: AgentOptions
    decisions: Decisions
    changes: RunChanges

    async def get_tools(self, ctx: RunContext[Any]) -> dict[str, ToolsetTool[Any]]:
        """Returns the tools, and stand-ins for those that were used in this turn but do not exist any more."""
        tools = await self.wrapped.get_tools(ctx)
        prefix = f"{self.steps.turn}/tool/"
        called = {each.get("tool") for key, each in self.steps.journal.records.items() if key.startswith(prefix)}
        called |= self.decisions.tools_of(self.steps.turn)
        return tools | {
            name: ToolsetTool(
                toolset=self, tool_def=ToolDefinition(name=name), max_retries=1, args_validator=_ANY_ARGUMENTS
            )
            for name in called - tools.keys()
            if name is not None
        }

    async def call_tool(
        self, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: ToolsetTool[Any]
    ) -> Any:
        """Returns the result of a tool."""
        title = title_of(name, tool_args)
        step = self.steps.next(f"tool/{name}/{ctx.tool_call_id}", title, self.options.of_tool(name), is_tool=True)
        if (record := self.steps.journal.records.get(step.key)) is not None:
            await self.changes.repeat(ctx, record)
            return decode(await self.steps.replay(step))
        # A new release may offer a tool, or drop its approval, after the call was refused.
        decision = self.decisions.of(self.steps.turn, ctx.tool_call_id)
        # A tool whose toolset is `self` is a stand-in from `get_tools`, which has no function to call.
        if isinstance(decision, ToolDenied) or self.steps.is_past or tool.toolset is self:
            raise ToolFailed(decision.message if isinstance(decision, ToolDenied) else "The tool was not called.")
        if not ctx.tool_call_approved and self.decisions.has_edit(self.steps.turn, ctx.tool_call_id):
            raise ApprovalRequired  # the decision has the arguments, even if a release has dropped the approval
        async with self.steps.execute(step) as record:
            record["tool"] = name
            with self.changes._inside(step, record), self.changes.recording(ctx, record) as own:
                call = self.wrapped.call_tool(name, tool_args, own, tool)
                result = await (self.steps.finish_despite_interruption(call) if runs_in_thread(tool) else call)
            record["result"] = encode_result(result, name)
        return result
