"""Skips the past turns of an agent, by the state that its run had when a turn began (11/E-6624).

Pydantic AI can continue from messages, but would then count its steps and retries from zero. So the run starts as
usual, and gets the recorded state before its first request. If the library has a state that is unknown here, the run
records no point.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from pydantic_ai import (
    FunctionToolset,
    ModelMessage,
    ModelMessagesTypeAdapter,
    ModelRequest,
    ModelRequestNode,
    RunContext,
    RunUsage,
    ToolReturnPart,
)
from pydantic_ai.capabilities import AbstractCapability, Hooks
from pydantic_ai.durable_exec import JSON_CODEC

from littlehorse._values.compiled.checks import is_plain_json
from littlehorse.agents.journal import Record
from littlehorse.agents.recorded_values import decode, encode
from littlehorse.agents.recorder import StepRecorder
from littlehorse.agents.resume_points import ResumePoints
from littlehorse.pydantic_ai.compaction_requests import pending_compaction
from littlehorse.pydantic_ai.steps import TurnSteps

_RECORDED_STATE = ("run_step", "output_retries_used", "default_output_modes")
_RECORDED_TOOLS = ("established_tool_names", "offered_tool_names")

_OTHER_STATE = frozenset(
    (
        *("message_history", "usage", "appended_messages", "compaction_requests"),
        *("run_id", "conversation_id", "last_max_tokens", "last_model_request_parameters"),
    )
)
"""The fields of the library's state that are handled separately, or that each run or request sets again."""

_STATELESS_CAPABILITIES = frozenset(("ToolSearch", "PendingMessageDrainCapability", "Instrumentation"))
"""The capabilities of the library that need no replay. It gives the first two to every agent."""


class ResumedTurns:
    """Records and restores the resume points of one pass."""

    def __init__(self, steps: TurnSteps, recorder: StepRecorder, *, stateless_hooks: bool) -> None:
        self._steps = steps
        self._recorder = recorder
        self._stateless_hooks = stateless_hooks
        self._history_length = 0
        """Number of the messages of earlier runs."""

    async def before_turn(self, ctx: RunContext[Any], node: ModelRequestNode[Any, Any]) -> None:
        """Moves a new pass to the turn of the latest point. Before a new turn, it may record a point."""
        if self._steps.turn == 0:
            # Every pass has run the system prompts by now, so the changes of a point begin after theirs.
            self._points, self._history_length = ResumePoints(self._recorder), len(ctx.messages)
            # A system prompt may already have enqueued a message.
            if self._can_resume(ctx) and (state := await self._points.restore()) is not None:
                self._resume(ctx, node, state)
        elif not self._steps.is_past and self._points.is_due() and self._can_resume(ctx):
            messages = [*ctx.messages[self._history_length :], node.request]
            recorded = _recorded_messages(messages, self._points.latest)
            if recorded is not None and not self._has_masked_instructions(messages):
                usage, counts = JSON_CODEC.dump(RunUsage, ctx.usage), encode(_counts_of(ctx))
                self._points.add({"turn": self._steps.turn, **recorded, "usage": usage, "counts": counts})

    def _can_resume(self, ctx: RunContext[Any]) -> bool:
        """A capability or a toolset may have a state that only a replay rebuilds."""
        if _graph_of(ctx) is None or ctx.agent is None or ctx.root_capability is None:
            return False
        capabilities: list[AbstractCapability[Any]] = []
        ctx.root_capability.apply(capabilities.append)
        others = [kind for kind in map(type, capabilities) if not _is_stateless(kind)]
        if others and not (self._stateless_hooks and all(map(_has_only_hooks, others)) and _has_all_messages(ctx)):
            return False
        toolsets = ctx.agent.toolsets
        are_plain = all(isinstance(each, FunctionToolset) and _is_of_library(type(each)) for each in toolsets)
        return are_plain and _has_only_known_state(ctx)

    def _has_masked_instructions(self, messages: list[ModelMessage]) -> bool:
        """No other record has the instructions, and the readers of an agent that `reveals` would see them."""
        texts = {each.instructions or "" for each in messages if isinstance(each, ModelRequest)}
        return any(self._steps.journal._masked.mask(text) != text for text in texts)

    def _resume(self, ctx: RunContext[Any], node: ModelRequestNode[Any, Any], state: Record) -> None:
        graph, counts = _graph_of(ctx), decode(state["counts"])
        *messages, request = _messages_in(state)
        ctx.messages.extend(messages)
        node.request = request  # type: ignore[assignment]
        self._steps.turn = state["turn"]
        vars(ctx.usage).update(vars(JSON_CODEC.load(RunUsage, state["usage"])))
        vars(graph.state).update(counts["state"])
        vars(graph.deps).update(counts["tools"])
        manager = graph.deps.tool_manager
        manager.ctx = replace(ctx, run_step=graph.state.run_step, retries=counts["retries"])
        manager.failed_tools, manager.succeeded_tools = counts["failed"], counts["succeeded"]


def _graph_of(ctx: RunContext[Any]) -> Any:
    """Returns the `state` and the `deps` of the library's graph; None with a version that does not show them."""
    return getattr(vars(ctx).get("_output_submitter"), "ctx", None)


def _is_stateless(capability: type) -> bool:
    is_known = _is_of_library(capability) and capability.__name__ in _STATELESS_CAPABILITIES
    return is_known or capability.__module__.startswith("littlehorse.")


def _has_only_hooks(capability: type) -> bool:
    """A program cannot speak for the state of the library's own capabilities."""
    return all(base in Hooks.__mro__ for base in capability.__mro__ if _is_of_library(base))


def _has_all_messages(ctx: RunContext[Any]) -> bool:
    """The library keeps the messages that a hook has dropped or replaced for the result, and a point lacks them."""
    if (appended := getattr(_graph_of(ctx).state, "appended_messages", None)) is None:
        return False
    return appended.messages is None or bool(appended.messages == ctx.messages)


def _is_of_library(kind: type) -> bool:
    return kind.__module__.startswith("pydantic_ai.")


def _has_only_known_state(ctx: RunContext[Any]) -> bool:
    state = vars(_graph_of(ctx).state)
    unknown = state.keys() - _OTHER_STATE - set(_RECORDED_STATE)
    return not any(state[name] for name in unknown) and pending_compaction(ctx) is None


def _counts_of(ctx: RunContext[Any]) -> dict[str, object]:
    graph = _graph_of(ctx)
    manager = graph.deps.tool_manager
    return {
        "state": {name: value for name, value in vars(graph.state).items() if name in _RECORDED_STATE},
        "tools": {name: value for name, value in vars(graph.deps).items() if name in _RECORDED_TOOLS},
        "retries": manager.ctx.retries,
        "failed": manager.failed_tools,
        "succeeded": manager.succeeded_tools,
    }


def _recorded_messages(messages: list[ModelMessage], earlier: Record | None) -> Record | None:
    """Returns None unless the messages would come back as they are. Results of tools keep their types.

    The messages of an `earlier` point are not checked again, unless they have changed. Its last one was not yet sent.
    """
    try:
        dumped = ModelMessagesTypeAdapter.dump_python(messages, mode="json")
        known, results = (earlier["messages"][:-1], earlier["results"]) if earlier else ([], {})
        if dumped[: len(known)] != known:
            known, results = [], {}
        start = len(known)
        results = results | {
            place: encode([part.content, part.metadata])
            for place, part in _results_in(messages[start:], start)
            if not is_plain_json([part.content, part.metadata])
        }
        recorded = {"messages": known + dumped[start:], "results": results}
        return recorded if _messages_in(recorded, start) == messages[start:] else None
    except ValueError:  # a part has no JSON form, or cannot be compared
        return None


def _messages_in(state: Record, start: int = 0) -> list[ModelMessage]:
    messages = ModelMessagesTypeAdapter.validate_python(state["messages"][start:])
    for place, part in _results_in(messages, start) if state["results"] else ():
        if place in state["results"]:
            part.content, part.metadata = decode(state["results"][place])
    return messages


def _results_in(messages: list[ModelMessage], start: int) -> Iterator[tuple[str, ToolReturnPart]]:
    for number, message in enumerate(messages, start):
        for index, part in enumerate(message.parts):
            if isinstance(part, ToolReturnPart):
                yield f"{number}/{index}", part
