"""Records the verdicts of guardrails, so that each is given once (11/E-6604).

A release may add or remove a guardrail while a run waits. A new guardrail does not judge what the run has already left
behind. The verdicts of a removed one still hold.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from agents import (
    GuardrailFunctionOutput,
    InputGuardrail,
    OutputGuardrail,
    ToolGuardrailFunctionOutput,
    ToolInputGuardrail,
    ToolOutputGuardrail,
)
from pydantic_core import to_jsonable_python

from littlehorse.agents.journal import Record
from littlehorse.agents.paths import Call, digest_of
from littlehorse.agents.recorded_values import decode, encode_exactly
from littlehorse.openai_agents.originals import copy_of, original_of

if TYPE_CHECKING:
    from littlehorse.openai_agents.recorded_agents import RecordedAgents

AgentGuardrail = TypeVar("AgentGuardrail", InputGuardrail[Any], OutputGuardrail[Any])
ToolGuardrail = TypeVar("ToolGuardrail", ToolInputGuardrail[Any], ToolOutputGuardrail[Any])

_SCOPE = "verdicts"
"""A scope that no replay has to reach. Only the guardrails of the outermost agents have the keys of requests."""


def is_agent_verdict(record: Record) -> bool:
    """Returns whether the record of a request has the verdict of an agent's guardrail."""
    result = record.get("result")
    return isinstance(result, dict) and result.get("instance", [""])[0].endswith(":GuardrailFunctionOutput")


class RecordedGuardrails:
    """Copies the guardrails of one run of the SDK."""

    def __init__(self, run: RecordedAgents) -> None:
        self._run = run
        self._recorder = run.recorder
        self._journal = run.recorder._steps.journal
        self._recorded_names = {key.split("/")[2] for key in self._journal.records if f"{_SCOPE}/guardrail/" in key}

    def of_agent(self, given: AgentGuardrail) -> AgentGuardrail:
        """Returns a copy of an input or output guardrail."""
        guardrail = original_of(given)
        identity = [type(guardrail).__name__, guardrail.get_name()]

        async def check(*arguments: Any) -> Any:
            verdict = await judge(*arguments)
            if isinstance(guardrail, InputGuardrail) and not verdict.tripwire_triggered and self._run.texts is not None:
                self._run.texts.on_input_passed()
            return verdict

        async def judge(*arguments: Any) -> Any:
            content = self._content("", identity) if self._run.path else self._recorder._content("model", "", identity)
            # 0.4.0 did not mark a guardrail that had begun, but its forms opened only after all verdicts.
            is_past = self._run.is_past() and (self._journal.has_paths or self._run.has_answers())
            if is_past and self._is_new(content):
                return GuardrailFunctionOutput(None, tripwire_triggered=False)
            return await self._verdict(content, guardrail.get_name(), partial(guardrail.guardrail_function, *arguments))

        return copy_of(guardrail, replace(guardrail, guardrail_function=check, name=guardrail.get_name()))

    def of_tool(self, tool: str, kind: type[ToolGuardrail], given: list[ToolGuardrail] | None) -> list[ToolGuardrail]:
        """Returns copies of a tool's guardrails of one kind, and stand-ins for those that a release has removed."""
        prefix = f"{kind.__name__} {tool} ".replace("/", ".")
        present = [(each.get_name(), each.guardrail_function) for each in given or ()]
        recorded = {name.removeprefix(prefix) for name in self._recorded_names if name.startswith(prefix)}
        removed = sorted(recorded - {name.replace("/", ".") for name, _ in present})
        check = partial(self._check_call, tool, issubclass(kind, ToolInputGuardrail))
        stand_ins = [kind(partial(check, prefix + name, None), name) for name in removed]
        return stand_ins + [kind(partial(check, prefix + name, function), name) for name, function in present]

    async def _check_call(
        self, tool: str, is_input: bool, name: str, function: Callable[[Any], object] | None, data: Any
    ) -> Any:
        content = self._content(name, self._run.unique_id(data.context.tool_call_id))
        # 0.4.0 did not record these verdicts, so a guardrail must judge again unless the call has shown its consent.
        is_past = self._journal.has_paths and self._run.is_past()
        is_past |= is_input and self._run.was_called(tool, data.context)
        has_verdict = self._recorder._first_key(content) in self._journal.records
        if not has_verdict and (function is None or (is_past and self._is_new(content))):
            return ToolGuardrailFunctionOutput.allow()
        return await self._verdict(content, name, partial(function or _allow, data))

    def _content(self, name: str, identity: object) -> str:
        content = self._recorder._content("guardrail", name, [self._run.path, identity])
        return f"{_SCOPE}/{content.partition('/')[2]}"

    def _is_new(self, content: str) -> bool:
        """Returns whether a guardrail has never begun. One that runs beside the model may lack only its verdict."""
        return not {self._recorder._first_key(content), _marker(content)} & self._journal.records.keys()

    async def _verdict(self, content: str, name: str, function: Callable[[], object]) -> object:
        """A guardrail has the retries of a request, because it often asks a model."""

        async def call() -> object:
            result = function()
            return await result if inspect.isawaitable(result) else result

        if self._is_new(content):
            self._journal.note(_marker(content), {})
        step = Call(content, f"guardrail {name}", self._recorder._options.model, call, is_verdict=True)
        return await self._recorder._step(
            replace(step, is_retried_first=bool(self._run.path), encode=_encode_verdict, decode=decode)
        )


def _allow(_: object) -> ToolGuardrailFunctionOutput:
    return ToolGuardrailFunctionOutput.allow()


def _marker(content: str) -> str:
    return f"begun/{digest_of(content)}"


def _encode_verdict(verdict: Any) -> object:
    try:
        return encode_exactly(verdict)
    except TypeError, ValueError, RecursionError:  # the decision does not depend on the additional information
        information = to_jsonable_python(verdict.output_info, bytes_mode="base64", fallback=repr)
        return encode_exactly(replace(verdict, output_info=information))
