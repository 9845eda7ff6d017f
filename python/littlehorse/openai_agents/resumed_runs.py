"""Skips the past turns of agents, by the `RunState` that followed an earlier approval (11/E-6624)."""

from __future__ import annotations

import json
from typing import Any

from agents import Agent, RunContextWrapper, RunState, UserError

from littlehorse.agents.journal import Record
from littlehorse.agents.loop import Loop
from littlehorse.agents.recorder import WHOLE_LOOP
from littlehorse.agents.resume_points import ResumePoints
from littlehorse.openai_agents.recorded_agents import RecordedAgents, run_of, supported_agents

_HAS_RAW_OUTPUT = "has_raw_output"
"""Marks the result of a tool whose text is stored only once, in the item for the model."""


class ResumedRuns:
    """Records and restores the resume points of one pass. `first` is the original of the first agent."""

    def __init__(self, loop: Loop, recorded: RecordedAgents, first: Agent[Any], *, stateless_hooks: bool) -> None:
        self._loop = loop
        self._recorded = recorded
        self._points = ResumePoints(loop)
        has_hooks = any(each.hooks is not None for each in supported_agents(first, with_tools=True))
        self._needs_replay = has_hooks and not stateless_hooks

    async def restore(self, agent: Agent[Any], max_turns: int | None) -> RunState[Any] | None:
        """Returns the state of the latest point, with the decisions on its calls."""
        if self._needs_replay or (point := await self._points.restore()) is None:
            return None
        data = json.loads(json.dumps(point["run"])) | {"max_turns": max_turns}  # a release may have raised the limit
        for item in data["generated_items"]:
            if item.pop(_HAS_RAW_OUTPUT, False):
                item["output"] = item["raw_item"]["output"]
        if data["session_items"] is None:
            data["session_items"] = data["generated_items"]
        try:
            state = await RunState.from_json(agent, data, context_override=RunContextWrapper(self._loop.deps))
        except UserError, ValueError:  # a release has renamed an agent, or has another version of the SDK
            await self._points.give_up()
        self._recorded.turn = point["turn"]
        for key in point["reached"]:
            self._loop._supervisor.visit(key)
        return state

    def on_decided(self, state: RunState[Any]) -> None:
        """May record a point, once all interruptions of a state have their decisions."""
        has_inner_run = any(run_of(each.agent) is not self._recorded for each in state.get_interruptions())
        if self._needs_replay or has_inner_run or self._loop._supervisor.is_replaying(WHOLE_LOOP):
            return
        if self._points.is_due() and (data := _json_of(state)) is not None:
            reached = dict.fromkeys(self._loop._supervisor.reached(WHOLE_LOOP), True)
            self._points.add({"turn": self._recorded.turn, "reached": reached, "run": data})


def _json_of(state: RunState[Any]) -> Record | None:
    """Leaves out the context, which may have secrets, and the trace, which each pass starts again."""
    try:
        data = state.to_json(context_serializer=lambda _: {})
        data["context"]["context"] = data["trace"] = None
        if data["session_items"] == data["generated_items"]:
            data["session_items"] = None
        text = json.dumps(data)
    except UserError, TypeError, ValueError:  # the SDK cannot save every state
        return None
    recorded: Record = json.loads(text)
    for item in recorded["generated_items"]:
        if isinstance(output := item.get("output"), str) and output == item["raw_item"].get("output"):
            item["output"], item[_HAS_RAW_OUTPUT] = None, True
    return None if '"agent_run_state":' in text else recorded  # the state of an inner run has the context
