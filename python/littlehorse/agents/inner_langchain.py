"""Makes inner steps of LangChain's requests and tool calls inside a step of another library (11/E-6600).

Importing this module wraps six public methods of LangChain for the whole process. It does not need LangGraph, whose
adapter records the calls inside a durable graph itself.

A blocking call in an `async` tool may be holding up the event loop, so it cannot wait for a record. It only gets its
own idempotency key.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import replace
from functools import partial, wraps
from typing import Any

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import BaseMessage
from langchain_core.tools import BaseTool, StructuredTool, Tool

from littlehorse.agents.paths import Call, EnclosingStep, enclosing_step, identifying_json
from littlehorse.agents.recorded_values import decode, encode_exactly
from littlehorse.agents.recorder import StepRecorder

Describe = Callable[[StepRecorder, partial[object], bool], Call | None]
"""Gets the original call, and whether it can be recorded. Returns its step, or None if it needs none."""

_awaiting_step: ContextVar[EnclosingStep | None] = ContextVar("awaiting_step", default=None)


def arguments_of(tool: BaseTool, tool_input: object) -> dict[str, object]:
    """Returns the arguments that the model has given. LangGraph injects further ones, such as the state."""
    if isinstance(tool_input, dict):
        return {name: tool_input[name] for name in tool.args if name in tool_input}
    return {"input": tool_input}


def variant_of(model: object, options: Mapping[str, object]) -> list[object]:
    """Returns the model and the schema of a request, in which alone parallel requests often differ."""
    variant = [getattr(model, "model_name", None) or getattr(model, "model", None), options.get("tool_choice")]
    variant.append(getattr(options.get("response_format"), "__name__", None))
    return [each for each in variant if isinstance(each, str | dict)]


def _request(recorder: StepRecorder, send: partial[object], is_recorded: bool) -> Call | None:
    if not is_recorded:
        return None
    messages: list[list[BaseMessage]] = send.args[1] if len(send.args) > 1 else send.keywords["messages"]
    texts = [[each.type, each.content] for row in messages for each in row]
    return recorder._request([variant_of(send.args[0], send.keywords), texts], send)


def _tool_call(recorder: StepRecorder, call: partial[object], is_recorded: bool) -> Call:
    tool = call.args[0]
    tool_input = call.args[1] if len(call.args) > 1 else call.keywords["tool_input"]
    arguments = identifying_json(arguments_of(tool, tool_input))
    # If the response has no record, each attempt gets another id. So the id must not be part of the key.
    return recorder._tool_call(tool.name, arguments, call, "")


def _foreign_step() -> EnclosingStep | None:
    """A run that 0.4.0 has begun keeps its keys."""
    outer = enclosing_step.get()
    if outer is None or outer.recorder._records_langchain or not outer.recorder._steps.journal.has_paths:
        return None
    return outer


def _wrap(kind: type, name: str, describe: Describe) -> None:
    plain, asynchronous = getattr(kind, name), getattr(kind, f"a{name}")

    @wraps(plain)
    def call(*arguments: object, **options: object) -> object:
        if (outer := _foreign_step()) is None:
            return plain(*arguments, **options)
        original = partial(plain, *arguments, **options)
        is_recorded = outer.records_steps and (outer.is_in_thread or _awaiting_step.get() is outer)
        if (step := describe(outer.recorder, original, is_recorded)) is None:
            return original()
        if is_recorded:
            return outer.recorder._from_thread(outer.recorder._step(_exactly(step)))
        with outer.recorder._unrecorded(step):
            return original()

    @wraps(asynchronous)
    async def call_async(*arguments: object, **options: object) -> object:
        if (outer := _foreign_step()) is None:
            return await asynchronous(*arguments, **options)
        original = partial(asynchronous, *arguments, **options)
        if (step := describe(outer.recorder, original, outer.records_steps)) is None:
            return await original()
        if outer.records_steps:
            return await outer.recorder._step(_exactly(step))
        with outer.recorder._unrecorded(step):
            return await original()

    setattr(kind, name, call)
    setattr(kind, f"a{name}", call_async)


def _wrap_threaded(kind: type[BaseTool]) -> None:
    """Notes that a tool is awaited, which LangChain then calls in a thread if it has no `async`."""
    original = kind.ainvoke

    @wraps(original)
    async def call(tool: BaseTool, *arguments: Any, **options: Any) -> object:
        token = _awaiting_step.set(enclosing_step.get() if vars(tool).get("coroutine") is None else None)
        try:
            return await original(tool, *arguments, **options)
        finally:
            _awaiting_step.reset(token)

    kind.ainvoke = call  # type: ignore[method-assign, assignment]


def _exactly(call: Call) -> Call:
    return replace(call, encode=encode_exactly, decode=decode)


_wrap(BaseChatModel, "generate", _request)
_wrap(BaseTool, "run", _tool_call)
_wrap_threaded(StructuredTool)
_wrap_threaded(Tool)
