"""Collects agents that each use a feature of Pydantic AI's documentation, and gives them a model."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai import Agent, ModelMessage, ModelResponse, TextPart, ToolCallPart, UsageLimits
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from pydantic_core import to_json, to_jsonable_python

Turn = str | list[tuple[str, dict[str, Any]]] | Exception
"""A text, tool calls with their arguments, or an error of the provider."""


@dataclass
class World:
    """What exists outside of the processes of workers."""

    effects: list[Any] = field(default_factory=list)
    """Calls of models and tools. Each must happen as often as without the engine."""

    hooks: list[Any] = field(default_factory=list)
    """Calls of hooks. A replay repeats them."""

    def model(self, *turns: Turn, name: str = "scripted") -> FunctionModel:
        """Returns a model without memory, which gives the turn that follows the responses in its messages.

        Like some providers, it uses the same ids of calls in each response.
        """

        def next_turn(messages: list[ModelMessage], info: AgentInfo) -> tuple[str | list[ToolCallPart]]:
            number = sum(isinstance(message, ModelResponse) for message in messages)
            tools = [(tool.name, tool.description) for tool in info.function_tools]
            self.effects.append((name, comparable(messages), tools, info.instructions, info.model_settings))
            turn = turns[min(number, len(turns) - 1)]
            if isinstance(turn, Exception):
                raise turn
            if isinstance(turn, str):
                return (turn,)
            return ([ToolCallPart(tool, given, f"call-{index}") for index, (tool, given) in enumerate(turn)],)

        async def respond(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
            (turn,) = next_turn(messages, info)
            return ModelResponse(parts=[TextPart(turn)] if isinstance(turn, str) else turn)

        async def stream(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
            (turn,) = next_turn(messages, info)
            if isinstance(turn, str):
                yield turn[:2]
                yield turn[2:]
                return
            for index, call in enumerate(turn):
                yield {
                    index: DeltaToolCall(call.tool_name, to_json(call.args).decode(), tool_call_id=call.tool_call_id)
                }

        return FunctionModel(respond, stream_function=stream, model_name=name)

    def tool(self, name: str, result: Any = "ok") -> Callable[..., Any]:
        """Returns a tool without parameters that returns or raises `result`."""

        async def call() -> Any:
            self.effects.append(name)
            if isinstance(result, Exception):
                raise result
            return result

        call.__name__ = name
        return call


@dataclass(frozen=True)
class Feature:
    """Creates an agent. `approvals` are the answers of approvers by call; `fails` names a class of its exception."""

    create: Callable[[World], Agent[Any, Any]]
    deps: Any
    limits: UsageLimits | None
    approvals: dict[str, bool]
    fails: str


FEATURES: dict[str, Feature] = {}


def feature(
    deps: Any = None, limits: UsageLimits | None = None, approvals: dict[str, bool] | None = None, fails: str = ""
) -> Callable[[Callable[[World], Agent[Any, Any]]], None]:
    """Adds the agent of a function to FEATURES."""

    def add(create: Callable[[World], Agent[Any, Any]]) -> None:
        FEATURES[create.__name__] = Feature(create, deps, limits, approvals or {}, fails)

    return add


def calls(*names: str) -> list[tuple[str, dict[str, Any]]]:
    """Returns a turn that calls tools without arguments."""
    return [(name, {}) for name in names]


def comparable(value: Sequence[Any] | Any) -> Any:
    """Returns JSON that only says whether there are times and ids, because they differ between any two runs."""

    def strip(plain: Any) -> Any:
        if isinstance(plain, dict):
            random = ("timestamp", "request_timestamp", "run_id", "conversation_id", "enqueue_id", "duration")
            return {key: item is not None if key in random else strip(item) for key, item in plain.items()}
        return [strip(item) for item in plain] if isinstance(plain, list) else plain

    return strip(to_jsonable_python(value, bytes_mode="base64"))
