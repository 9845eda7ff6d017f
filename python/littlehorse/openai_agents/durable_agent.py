"""Runs the loop of the OpenAI Agents SDK, and turns its interruptions into approvals (11/E-5610)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Unpack, cast

import agents
from agents import Agent, AgentOutputSchemaBase, RunConfig, Runner, RunState, ToolApprovalItem
from agents.result import RunResult, RunResultStreaming
from pydantic import TypeAdapter, ValidationError
from pydantic_core import to_jsonable_python

from littlehorse.agents.durable_loop import DurableLoop, LoopOptions
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.followed_text import Streams, holds_text
from littlehorse.agents.journal import Record
from littlehorse.agents.loop import Loop
from littlehorse.agents.losses import dropped_as_before, report_losses
from littlehorse.agents.renamed_fields import layout_of, present_path
from littlehorse.agents.resume_points import DEPS_KEY
from littlehorse.model import VariableValue
from littlehorse.openai_agents.carried_context import CarriedContext, texts_in
from littlehorse.openai_agents.followed_text import ResponseTexts
from littlehorse.openai_agents.guardrails import is_agent_verdict
from littlehorse.openai_agents.inner_runs import wrap_runner
from littlehorse.openai_agents.originals import original_of
from littlehorse.openai_agents.recorded_agents import (
    RecordedAgents,
    current_agent_tool,
    parameters_of,
    parse_arguments,
    run_of,
    supported_agents,
)
from littlehorse.openai_agents.resumed_runs import ResumedRuns

wrap_runner()


class RunOptions(LoopOptions, total=False):
    """The further options of `DurableAgent`."""

    stateless_hooks: bool


class AgentLoop(Loop):
    """A loop that knows the exceptions and the records of the SDK."""

    _final_errors = (
        agents.InputGuardrailTripwireTriggered,
        agents.OutputGuardrailTripwireTriggered,
        agents.ToolInputGuardrailTripwireTriggered,
        agents.ToolOutputGuardrailTripwireTriggered,
        agents.MaxTurnsExceeded,
    )
    _answer_errors = (agents.ModelBehaviorError,)
    _has_earlier_deps = False

    def restore_context(self, context: CarriedContext) -> None:
        """Continues with the context of the conversation. Raises Renamed or Unsupported."""
        if not self._steps.journal.keeps_whole_state():
            missing = [f"the field {path} of the context" for path in self._carried.pop("context", {})]
            if agent := self._carried.pop("agent", ""):
                missing.append(f"the handoff to {agent}")
            report_losses(self._steps.journal, [dropped_as_before(f"This turn lacks {each}") for each in missing])
            return
        layout = self._carried.get("declared", {})
        for name in self._given_names() if self._has_earlier_deps else ():
            present_path(self.deps, name, layout)
        report_losses(self._steps.journal, context.restore(self._carried.get("context", {}), layout))

    def declared_fields(self, changed: Iterable[str]) -> dict[str, list[str]]:
        """Returns what lets the next run notice that a field of the context was renamed."""
        return layout_of(self.deps, [*changed, *self._given_names()])

    def _given_names(self) -> list[str]:
        given = self._carried.get("deps")
        return list(given) if self._owns_deps and isinstance(given, dict) else []

    def carried_context(self) -> CarriedContext:
        """Returns the part of the context that the conversation carries."""
        return CarriedContext(self._deps_state.with_whole_dicts(), shows_digests=not self._has_masked_input())

    def recorded_changes(self) -> list[Record]:
        """Returns what each step has changed in the context. Those of inner agents are left out."""
        records = self._steps.journal.records
        others = {DEPS_KEY, *(record.get("context_key") for record in records.values())}
        return [record["deps"] for key, record in records.items() if "deps" in record and key not in others]

    def shown_texts(self) -> str | None:
        """Returns what the conversation shows, if a function has built the context; otherwise None."""
        if not self._deps_state.is_built:
            return None
        shown = to_jsonable_python([self.messages, self._carried], bytes_mode="base64", fallback=repr)
        return "\n".join(texts_in(shown))

    def _choose_deps(self, given: object) -> object:
        """A run without `deps` has those of the conversation."""
        if not self._steps.journal.keeps_whole_state():
            self._carried.pop("deps", None)
            return given
        chosen = self._carried.get("deps", given) if given in ({}, None) else given
        self._has_earlier_deps = chosen is not given
        self._carried.pop("deps", None)
        if chosen not in ({}, None) and not (self._has_masked_input() or isinstance(chosen, VariableValue)):
            self._carried["deps"] = chosen
        return chosen

    def _has_masked_input(self) -> bool:
        return any(each.masked for each in self._steps.context._scheduled_task.variables)

    def _is_verdict(self, record: Record) -> bool:
        return is_agent_verdict(record)


class DurableAgent(DurableLoop):
    """Runs an agent of the OpenAI Agents SDK as a workflow, with the agents to which it hands off.

    Model requests, tool calls, guardrails and handoffs are recorded. A tool with `needs_approval` waits for a user
    task. The dependencies of the run are the `context` of the agent. Raises ValueError for unsupported features.

    Args:
        agent: The first agent. Its name is the default name of the workflow.
        run_config: As in `Runner.run`.
        max_turns: As in `Runner.run`.
        streams: Whether followers of a run see the model's text. If a guardrail may reject a text, they get it only
            once it is accepted. With `"unchecked"`, they get it as it arrives, and a rejected one is withdrawn.
        options: The options of `littlehorse.agents.DurableLoop`, and `stateless_hooks`. That promises that the agent's
            hooks keep all their state in the context, so that a new worker can skip turns after many approvals.
    """

    _loop_type = AgentLoop

    def __init__(
        self,
        agent: Agent[Any],
        *,
        run_config: RunConfig | None = None,
        max_turns: int | None = 10,
        streams: Streams = True,
        **options: Unpack[RunOptions],
    ) -> None:
        self._agents = supported_agents(agent)
        self._config = run_config or RunConfig()
        self._max_turns = max_turns
        self._streams = streams
        self._stateless_hooks = options.pop("stateless_hooks", False)
        self._holds_text = holds_text(streams)
        if self._config.sandbox is not None or self._config.input_queue is not None:
            raise Unsupported("A durable agent cannot have a sandbox or an input queue, which a replay would lose")
        known = {tool.name for each in supported_agents(agent, with_tools=True) for tool in each.tools}
        if unknown := options.get("tools", {}).keys() - known:
            raise ValueError(f"tools names {sorted(unknown)}, but the agent has only {sorted(known)}")
        options.setdefault("name", agent.name)
        super().__init__(self._run_agent, **cast(LoopOptions, options))

    def _output_type(self, function: Callable[..., object]) -> object:
        first, *others = [each.output_type or str for each in self._agents]
        return Any if isinstance(first, AgentOutputSchemaBase) or any(each != first for each in others) else first

    async def _run_agent(self, loop: AgentLoop, prompt: str) -> object:
        current_agent_tool.set(None)  # a tool of another agent may call this agent directly
        context = loop.carried_context()
        loop.restore_context(context)
        texts = ResponseTexts(loop._steps.text, self._agents if self._holds_text else [], self._config)
        recorded = RecordedAgents(loop, texts=texts)
        agent = self._starting_agent(recorded, loop._carried.get("agent"))
        config = recorded.config(self._config)
        loop.messages.append({"role": "user", "content": prompt})
        resumed = ResumedRuns(loop, recorded, self._agents[0], stateless_hooks=self._stateless_hooks)
        if (state := await resumed.restore(agent, self._max_turns)) is not None:
            result = await self._continue(loop, agent, state, config, None)
        else:
            texts.expect_input_checks(len([*agent.input_guardrails, *(config.input_guardrails or ())]))
            result = await self._continue(loop, agent, list(loop.messages), config, loop.deps)
        loop.messages = result.to_input_list()
        while result.interruptions or result.checkpoint_reason is not None:  # the provider may pause a long response
            state = result.to_state()
            await asyncio.gather(
                *(_decide(loop, run_of(call.agent) or recorded, state, call) for call in result.interruptions)
            )
            resumed.on_decided(state)
            result = await self._continue(loop, agent, state, config, None)
            loop.messages = result.to_input_list()
        _require_output(result)
        texts.accept_answer()
        changes = context.changes(loop.shown_texts(), loop.recorded_changes())
        last_agent = self._name_of(original_of(result.last_agent))
        state_parts = {"agent": last_agent, "context": changes, "declared": loop.declared_fields(changes)}
        loop._carried = {key: part for key, part in (loop._carried | state_parts).items() if part or key == "deps"}
        return result.final_output

    def _name_of(self, agent: Agent[Any]) -> str:
        """Returns the name of an agent in a conversation: nothing for the first, and a number after a repeated name."""
        with_name = [each for each in self._agents if each.name == agent.name]
        number = next(number for number, each in enumerate(with_name, 1) if each is agent)
        return "" if agent is self._agents[0] else agent.name if number == 1 else f"{agent.name}#{number}"

    def _starting_agent(self, recorded: RecordedAgents, name: str | None) -> Agent[Any]:
        """Returns the copy of the agent with which the conversation has ended. Raises Unsupported."""
        first = recorded.agent(self._agents[0])
        if not name:
            return first
        last = next((each for each in self._agents if self._name_of(each) == name), None)
        if last is None:
            raise Unsupported(
                f"The conversation has ended with the agent {name}, which no handoff reaches any more. Remove `agent` "
                f"from the conversation's `state` to go on with {first.name}"
            )
        # The SDK checks an input only with the guardrails of the agent that gets it, so a handoff would disable them.
        own = recorded.agent(last)
        present = list(map(original_of, own.input_guardrails))
        own.input_guardrails += [each for each in first.input_guardrails if original_of(each) not in present]
        return own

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


def _require_output(result: RunResult | RunResultStreaming) -> None:
    """Raises ModelBehaviorError if the SDK has stopped without an output, for a reason that is unknown here."""
    output_type = result.last_agent.output_type or str
    if result.final_output is None and not isinstance(output_type, AgentOutputSchemaBase):
        try:
            TypeAdapter(output_type).validate_python(None)
        except ValidationError:
            raise agents.ModelBehaviorError(f"The agent {result.last_agent.name} has ended without an output") from None


async def _decide(loop: Loop, recorded: RecordedAgents, state: RunState[Any], call: ToolApprovalItem) -> None:
    id = recorded.unique_id(call.call_id or "")
    if id in recorded.edited_calls:
        state.approve(call)
        return
    name, arguments = call.name or "", parse_arguments(call.arguments or "")
    parameters = parameters_of(next((tool for tool in call.agent.tools if tool.name == name), None))
    check = partial(recorded.check_edit, name)
    decision = await loop._approve(name, arguments, id, "", lambda it: it, check, parameters)
    if decision.is_edited:
        raise Unsupported(f"The call of {call.name} is not in the model's response, so its arguments cannot be changed")
    if decision.approved:
        state.approve(call)
    else:
        message = f"The tool call was denied: {decision.reason}" if decision.reason else None
        state.reject(call, rejection_message=message)
