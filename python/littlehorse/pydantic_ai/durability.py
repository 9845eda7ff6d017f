"""Connects a run of Pydantic AI to steps: its requests to the model, tool calls, outputs and durable operations.

The base class of Pydantic AI contributes durable operations and workspaces. Its wrappers of toolsets and models are
made for engines that execute them in another process: they need ids and registered models, skip custom toolsets and
refuse `ctx.enqueue`. Here everything runs in one process, so the wrappers in `recorded_calls` replace them.

A *step* is an operation whose outcome is recorded, and is replayed in later *passes* through the agent's loop. A *turn*
is one request to the model with the tool calls of its response. A *capability* is a plug-in of Pydantic AI.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Awaitable, Callable
from typing import Any

from pydantic_ai import (
    AbstractToolset,
    AgentStreamEvent,
    DeferredToolRequests,
    DeferredToolResults,
    ModelRequestNode,
    PartDeltaEvent,
    PartStartEvent,
    RunContext,
    TextPart,
    TextPartDelta,
    ToolApproved,
    ToolDenied,
)
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability, CapabilityOrdering
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    BaseDurabilityCapability,
    DurabilityEngineSpec,
    JournalCallableOperationBackend,
    RoleBasedOperationConfig,
)
from pydantic_ai.models import Model, ModelRequestContext
from pydantic_ai.output import OutputContext

from littlehorse.agents.agent_workflow import AgentOptions
from littlehorse.agents.approvals import InvalidAnswer, Review, refusal_text
from littlehorse.agents.recorded_values import decode
from littlehorse.pydantic_ai.approvals import Decisions, approval_request, check_edit
from littlehorse.pydantic_ai.recorded_calls import RecordedModel, RecordedToolset, encode_result
from littlehorse.pydantic_ai.recorded_requests import RecordedRequests
from littlehorse.pydantic_ai.resumed_turns import ResumedTurns
from littlehorse.pydantic_ai.run_changes import RunChanges
from littlehorse.pydantic_ai.steps import TurnSteps


class Operations(JournalCallableOperationBackend[None]):
    """Makes steps of the durable operations of capabilities, and of the calls of a workspace."""

    def __init__(self, name: str, steps: TurnSteps, options: AgentOptions) -> None:
        config = RoleBasedOperationConfig[None](model=None, event=None, capability=None, tool=None)
        super().__init__(agent_name=name, config=config)
        self._prefix = f"{name}__"
        self._steps = steps
        self._options = options

    async def execute(
        self, *, name: str, body: Callable[[], Awaitable[object]], cache_key: tuple[object, ...], **_: Any
    ) -> object:
        """Returns the result of an operation as JSON."""
        name = name.removeprefix(self._prefix)
        # Hooks of parallel tool calls can reach the same operation in any order, so the key includes the call's id.
        call = next((each.tool_call_id for each in cache_key if isinstance(each, RunContext)), None)
        step = self._steps.next(f"operation/{name}/{call or ''}", name, self._options.model)
        if step.key in self._steps.journal.records:
            return await self._steps.replay(step)
        async with self._steps.execute(step) as record:
            record["result"] = await body()
        return record["result"]


class Durability(BaseDurabilityCapability[Any]):
    """Makes one pass through the loop of an agent durable.

    Parameters: `on_turn` gets the context before each wait for approvals, and also the request before each turn.
    """

    engine_spec = DurabilityEngineSpec(
        engine_name="LittleHorse",
        durable_unit_noun="step",
        durable_container_noun="workflow",
        codec=JSON_CODEC,
        wrapped_toolset_kinds=frozenset(),
    )

    def __init__(
        self,
        name: str,
        steps: TurnSteps,
        options: AgentOptions,
        decisions: Decisions,
        changes: RunChanges,
        resumed: ResumedTurns,
        on_turn: Callable[..., None],
    ) -> None:
        super().__init__(name=name)
        self._steps = steps
        self._options = options
        self._decisions = decisions
        self._changes = changes
        self._on_turn = on_turn
        self._requests = RecordedRequests(steps)
        self._resumed = resumed

    @property
    def in_durable_context(self) -> bool:
        """True, since only the runs in tasks have this capability."""
        return True

    def get_durable_operation_backend(self) -> Operations:
        """Returns what executes durable operations."""
        return Operations(self.name, self._steps, self._options)

    def _bind_to_agent(self, agent: AbstractAgent[Any, Any]) -> None:
        """Registers no toolsets, so that they need no ids."""

    def get_wrapper_toolset(self, toolset: AbstractToolset[Any]) -> AbstractToolset[Any]:
        """Records the calls of all tools."""
        return RecordedToolset(toolset, self._steps, self._options, self._decisions, self._changes)

    def get_wrapper_model(self, model: Model) -> Model:
        """Records the responses of whichever model serves a request."""
        return RecordedModel(model, self._steps, self._requests, self._options.model)

    async def wrap_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, handler: Any
    ) -> Any:
        """Leaves the model as it is."""
        return await handler(request_context)

    async def before_model_request(
        self, ctx: RunContext[Any], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        """Leaves the model as it is."""
        return request_context

    prepare_model_request = before_model_request

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        """Begins a turn."""
        if isinstance(node, ModelRequestNode):
            await self._resumed.before_turn(ctx, node)
            self._steps.turn += 1
            self._requests.begin_turn(node.request)
            self._on_turn(ctx, node.request)
        return node

    async def wrap_output_process(
        self, ctx: RunContext[Any], *, output_context: OutputContext, output: Any, handler: Any
    ) -> Any:
        """Records what output functions and validators make of an output."""
        call = output_context.tool_call
        title = output_context.function_name or "output"
        step = self._steps.next(f"output/{call.tool_call_id if call else ''}", title, self._options.model)
        if (record := self._steps.journal.records.get(step.key)) is not None:
            await self._changes.repeat(ctx, record)
            result = await self._steps.replay(step)
            return decode(result)
        async with self._steps.execute(step) as record:
            with self._changes.observing(ctx, record):
                result = await handler(output)
            record["result"] = encode_result(result, title)
        return result

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        """Returns the decisions of approvers, or suspends the loop until every call has a decision."""
        while True:
            results, missing = self._decide(ctx, requests)
            if not missing:
                return results
            self._on_turn(ctx)
            self._steps.suspend(missing)
            await self._steps.wait_for_answers()

    def _decide(self, ctx: RunContext[Any], requests: DeferredToolRequests) -> tuple[DeferredToolResults, list[Review]]:
        """Returns the decisions so far, and the forms for the other calls."""
        results, missing = DeferredToolResults(), []
        for call in requests.approvals:
            try:
                decision, remark = self._decisions.on(self._steps.turn, call), ""
                if isinstance(decision, ToolApproved) and not self._steps.is_past:
                    check_edit(call, decision, ctx)
            except InvalidAnswer as problem:
                decision, remark = None, refusal_text(problem)
            # A turn that has already ended must not open a form. A call without a decision is denied there.
            if decision is None and not self._steps.is_past:
                missing.append(approval_request(self._steps.turn, call, remark))
            results.approvals[call.tool_call_id] = ToolDenied() if decision is None else decision
            if call.tool_call_id in requests.metadata:
                results.metadata[call.tool_call_id] = requests.metadata[call.tool_call_id]
        return results, missing


class Streaming(AbstractCapability[Any]):
    """Shows the text of the model to the followers of the run while it arrives."""

    def __init__(self, stream: Callable[[str], None]) -> None:
        self._stream = stream

    def get_ordering(self) -> CapabilityOrdering:
        """Followers get the events that the caller of the agent would, after other capabilities have changed them."""
        return CapabilityOrdering(position="outermost")

    async def wrap_run_event_stream(
        self, ctx: RunContext[Any], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        """Passes on all events."""
        async for event in stream:
            match event:
                case PartStartEvent(part=TextPart(content=text)) if text:
                    self._stream(text)
                case PartDeltaEvent(delta=TextPartDelta(content_delta=text)) if text:
                    self._stream(text)
            yield event
