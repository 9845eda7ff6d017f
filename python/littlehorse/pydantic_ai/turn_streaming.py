"""Withdraws the text of a turn if a hook or a validator of Pydantic AI rejects or replaces it (11/E-6615)."""

from __future__ import annotations

from typing import Any

from pydantic_ai import CallToolsNode, ModelRequestNode, ModelResponse, RetryFeedbackPart, RunContext, TextPart
from pydantic_ai.output import OutputContext

from littlehorse.agents.followed_text import Passage
from littlehorse.pydantic_ai.durability import Streaming
from littlehorse.pydantic_ai.steps import TurnSteps


class TurnStreaming(Streaming):
    """Shows the text of each new response as a passage."""

    def __init__(self, steps: TurnSteps) -> None:
        super().__init__(self._show)
        self._steps = steps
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
            self._passage = self._steps.text.begin(Passage(is_draft=True, is_complete=True))
        return node

    async def before_output_process(self, ctx: RunContext[Any], *, output_context: OutputContext, output: Any) -> Any:
        """Notes the output, which may be only a part of the text."""
        self._offered_output = output
        return output

    def settle_output(self, output: str) -> None:
        """Shows a changed output in place of the last response, unless it has come from a call of a tool."""
        if self._passage.is_draft and output != self._offered_output:
            self._settle(output)

    def _show(self, text: str) -> None:
        if self._steps.is_streaming:
            self._steps.text.add(self._passage, text)

    def _settle(self, accepted: str) -> None:
        responses = self._steps.streamed_responses
        if responses:
            self._passage.written = "".join(map(_text_of, responses))
            responses.clear()
        if self._passage.text and not self._steps.is_past:
            self._steps.text.settle(self._passage, accepted)


def _text_of(response: ModelResponse) -> str:
    return "".join(part.content for part in response.parts if isinstance(part, TextPart))
