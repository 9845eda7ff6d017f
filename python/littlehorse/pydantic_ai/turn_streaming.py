"""Holds or withdraws the text of a turn that a hook or a validator of Pydantic AI may reject (11/E-6615)."""

from __future__ import annotations

from collections.abc import AsyncIterable
from typing import Any

from pydantic_ai import (
    AgentStreamEvent,
    CallToolsNode,
    FunctionToolCallEvent,
    ModelRequestNode,
    ModelResponse,
    RetryFeedbackPart,
    RunContext,
    TextPart,
)
from pydantic_ai.agent import AbstractAgent, WrapperAgent
from pydantic_ai.capabilities import AbstractCapability, Hooks
from pydantic_ai.output import OutputContext

from littlehorse.agents.followed_text import Passage
from littlehorse.pydantic_ai.durability import Streaming
from littlehorse.pydantic_ai.steps import TurnSteps

_JUDGING_HOOKS = frozenset(
    (
        *("after_run", "wrap_run", "after_model_request", "wrap_model_request"),
        *(
            f"{time}_{event}"
            for time in ("before", "after", "wrap")
            for event in ("node_run", "output_validate", "output_process")
        ),
    )
)
"""The hooks that get a response after it has arrived, and can reject or replace it."""

_OBSERVING_PACKAGES = ("littlehorse.", "pydantic_ai.capabilities.", "pydantic_ai.durable_exec.")
"""The capabilities of these packages use such hooks only to record, to trace, or to retry after an error."""


class TurnStreaming(Streaming):
    """Shows the text of each new response as a passage. If it `holds_text`, only once the agent has accepted it."""

    def __init__(self, steps: TurnSteps, agent: AbstractAgent[Any, Any], *, holds_text: bool) -> None:
        super().__init__(self._show)
        self._steps = steps
        self._agent = agent
        self._holds_text = holds_text
        self._passage = Passage()
        """The text of the current turn."""
        self._offered_output: object = None
        """The output before its validators."""

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        """Compares the text of the model with what the hooks and validators have left of it."""
        if isinstance(node, CallToolsNode):
            self._settle(_text_of(node.model_response))
            self._passage.is_draft = not node.model_response.tool_calls
        elif isinstance(node, ModelRequestNode):
            if any(isinstance(part, RetryFeedbackPart) for part in node.request.parts):
                self._settle("")
            self._passage.is_draft = False
            self._steps.streamed_responses.clear()
            is_held = self._holds_text and self._may_reject(ctx)
            self._passage = self._steps.text.begin(Passage(is_draft=True, is_complete=True, is_held=is_held))
        return node

    async def wrap_run_event_stream(
        self, ctx: RunContext[Any], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        """A call of a tool shows that the agent has accepted the text beside it."""
        async for event in super().wrap_run_event_stream(ctx, stream=stream):
            if isinstance(event, FunctionToolCallEvent) and self._steps.is_streaming:
                self._steps.text.release(self._passage)
            yield event

    async def before_output_process(self, ctx: RunContext[Any], *, output_context: OutputContext, output: Any) -> Any:
        """Notes the output, which may be only a part of the text."""
        self._offered_output = output
        return output

    def accept_output(self, output: object) -> None:
        """Shows a changed output in place of the last response, unless it has come from a call of a tool."""
        is_text = isinstance(output, str) and (self._agent.output_type is str or _has_validators(self._agent))
        if is_text and self._passage.is_draft and output != self._offered_output:
            self._settle(str(output))
        self._steps.text.release(self._passage)

    def _may_reject(self, ctx: RunContext[Any]) -> bool:
        """Any output type but `str` validates the text."""
        capabilities: list[AbstractCapability[Any]] = []
        (ctx.root_capability or self._agent.root_capability).apply(capabilities.append)
        return self._agent.output_type is not str or _has_validators(self._agent) or any(map(_judges, capabilities))

    def _show(self, text: str) -> None:
        if self._steps.is_streaming or self._passage.is_held:  # a crash may have come before the verdict
            self._steps.text.add(self._passage, text)

    def _settle(self, accepted: str) -> None:
        responses = self._steps.streamed_responses
        if responses:
            self._passage.written = "".join(map(_text_of, responses))
            responses.clear()
        if self._passage.text and not self._steps.is_past:
            self._steps.text.settle(self._passage, accepted)


def _has_validators(agent: AbstractAgent[Any, Any]) -> bool:
    if isinstance(agent, WrapperAgent):
        return _has_validators(agent.wrapped)
    return bool(getattr(agent, "_output_validators", ()))


def _judges(capability: AbstractCapability[Any]) -> bool:
    classes = [each for each in type(capability).__mro__ if not each.__module__.startswith(_OBSERVING_PACKAGES)]
    hooks = [name for each in classes for name in vars(each)]
    if isinstance(capability, Hooks):
        hooks += [name for name, functions in capability._registry.items() if functions]
    return not _JUDGING_HOOKS.isdisjoint(hooks)


def _text_of(response: ModelResponse) -> str:
    return "".join(part.content for part in response.parts if isinstance(part, TextPart))
