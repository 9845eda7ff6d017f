"""Holds or withdraws the text of a response that a guardrail of the OpenAI Agents SDK may reject (11/E-6615)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from agents import Agent, RunConfig
from openai.types.responses import Response

from littlehorse.agents.followed_text import FollowedText, Passage


class ResponseTexts:
    """The passages of the outermost run in one pass. They wait for the guardrails and output types of `guarded`."""

    def __init__(self, text: FollowedText, guarded: Sequence[Agent[Any]], config: RunConfig) -> None:
        self._text = text
        self._checks_output = any(
            each.output_guardrails or config.output_guardrails or each.output_type not in (None, str)
            for each in guarded
        )
        self._holds_text = bool(guarded)
        self._open_checks = 0
        """Number of input guardrails that have yet to let the input pass."""
        self._latest: Passage | None = None
        self._beside_calls: list[Passage] = []
        """The held texts that wait only for input guardrails."""

    def begin_response(self) -> None:
        """Notes that the model is asked."""
        if self._latest is not None:
            self._latest.is_draft = False
            if not self._latest.is_complete:  # the SDK retries a request
                self._text.settle(self._latest, "")
                self._text.complete(self._latest)
        self._latest = self._text.begin(Passage(is_draft=True, is_held=self._holds_text))

    def add(self, piece: str) -> None:
        """Takes the next piece of a new response."""
        assert self._latest is not None
        self._text.add(self._latest, piece)
        if not (self._checks_output or self._open_checks) and self._latest.is_held:
            self._text.release(self._latest, is_complete=False)

    def end_response(self, response: Response) -> None:
        """Output guardrails judge only a response without calls of tools."""
        assert self._latest is not None
        self._latest.written = response.output_text
        self._latest.is_draft = all(item.type != "function_call" for item in response.output)
        self._text.complete(self._latest)
        self._beside_calls += [] if self._latest.is_draft else [self._latest]
        self._release_beside_calls()

    def expect_input_checks(self, count: int) -> None:
        """Notes how many guardrails get the input of the run. They may run beside the model."""
        self._open_checks = count

    def on_input_passed(self) -> None:
        """Notes that an input guardrail has no objection."""
        self._open_checks = max(self._open_checks - 1, 0)
        self._release_beside_calls()

    def accept_answer(self) -> None:
        """Shows the last response of a run that has completed, also if an earlier attempt has recorded it."""
        if self._latest is not None and self._latest.is_held:
            self._latest.pieces = [self._latest.text]
            self._text.release(self._latest)

    def _release_beside_calls(self) -> None:
        while self._beside_calls and not self._open_checks:
            self._text.release(self._beside_calls.pop(0))
