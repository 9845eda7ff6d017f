"""Runs the loop of the OpenAI Agents SDK, and turns its interruptions into approvals (11/E-5610)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Unpack

from agents import Agent, AgentOutputSchemaBase, RunConfig, Runner, RunState, ToolApprovalItem
from agents.result import RunResult, RunResultStreaming

from littlehorse.agents.durable_loop import DurableLoop, LoopOptions
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.loop import Loop
from littlehorse.openai_agents.recorded_agents import RecordedAgents, parse_arguments, supported_agents


class DurableAgent(DurableLoop):
    """Runs an agent of the OpenAI Agents SDK as a workflow, with the agents to which it hands off.

    Model requests, tool calls, guardrails and handoffs are recorded. A tool with `needs_approval` waits for a user
    task. The dependencies of the run are the `context` of the agent. Raises ValueError for unsupported features.

    Args:
        agent: The first agent. Its name is the default name of the workflow.
        run_config: As in `Runner.run`.
        max_turns: As in `Runner.run`.
        streams: Whether followers of a run see the model's text as it arrives.
        options: The options of `littlehorse.agents.DurableLoop`.
    """

    def __init__(
        self,
        agent: Agent[Any],
        *,
        run_config: RunConfig | None = None,
        max_turns: int | None = 10,
        streams: bool = True,
        **options: Unpack[LoopOptions],
    ) -> None:
        self._agents = supported_agents(agent)
        self._config = run_config or RunConfig()
        self._max_turns = max_turns
        self._streams = streams
        if self._config.sandbox is not None or self._config.input_queue is not None:
            raise Unsupported("A durable agent cannot have a sandbox or an input queue, which a replay would lose")
        known = {tool.name for each in self._agents for tool in each.tools}
        if unknown := options.get("tools", {}).keys() - known:
            raise ValueError(f"tools names {sorted(unknown)}, but the agent has only {sorted(known)}")
        options.setdefault("name", agent.name)
        super().__init__(self._run_agent, **options)

    def _output_type(self, function: Callable[..., object]) -> object:
        first, *others = [each.output_type or str for each in self._agents]
        return Any if isinstance(first, AgentOutputSchemaBase) or any(each != first for each in others) else first

    async def _run_agent(self, loop: Loop, prompt: str) -> object:
        recorded = RecordedAgents(loop)
        agent = recorded.agent(self._agents[0])
        config = recorded.config(self._config)
        loop.messages.append({"role": "user", "content": prompt})
        result = await self._continue(loop, agent, list(loop.messages), config, loop.deps)
        loop.messages = result.to_input_list()
        while result.interruptions:
            state = result.to_state()
            await asyncio.gather(*(_decide(loop, recorded, state, call) for call in result.interruptions))
            result = await self._continue(loop, agent, state, config, None)
            loop.messages = result.to_input_list()
        return result.final_output

    async def _continue(
        self, loop: Loop, agent: Agent[Any], start: list[Any] | RunState[Any], config: RunConfig, context: object
    ) -> RunResult | RunResultStreaming:
        if not self._streams:
            return await Runner.run(agent, start, context=context, max_turns=self._max_turns, run_config=config)
        result = Runner.run_streamed(agent, start, context=context, max_turns=self._max_turns, run_config=config)
        try:
            async for _ in result.stream_events():
                pass  # the recorded model streams the text, so that a replay does not repeat it
        except Exception:
            loop.messages = result.to_input_list()
            raise
        return result


async def _decide(loop: Loop, recorded: RecordedAgents, state: RunState[Any], call: ToolApprovalItem) -> None:
    id = recorded.unique_id(call.call_id or "")
    if id in recorded.edited_calls:
        state.approve(call)
        return
    decision = await loop.approve(call.name or "", parse_arguments(call.arguments or ""), id)
    if decision.is_edited:
        raise Unsupported(f"The call of {call.name} is not in the model's response, so its arguments cannot be changed")
    if decision.approved:
        state.approve(call)
    else:
        message = f"The tool call was denied: {decision.reason}" if decision.reason else None
        state.reject(call, rejection_message=message)
