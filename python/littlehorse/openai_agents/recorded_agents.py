"""Copies agents of the OpenAI Agents SDK, so that their models, tools, guardrails and handoffs are steps.

A *step* is an operation whose outcome is recorded, so that it is replayed in each later *pass* through the agent's
loop. A *turn* is one request to the model with the tool calls of its response.

An agent from `as_tool` that has function tools is not a step itself. Its steps are those of its caller's loop, so that
they can wait for approvals. Any other agent that a tool runs has inner steps (`inner_runs.py`).
"""

from __future__ import annotations

import json
import weakref
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextvars import ContextVar
from copy import copy
from dataclasses import replace
from functools import partial, wraps
from typing import Any, NamedTuple

import agents
from agents import Agent, FunctionTool, Handoff, Model, ModelProvider, ModelResponse, RunConfig
from agents.items import TResponseOutputItem, TResponseStreamEvent
from agents.tool_context import ToolContext
from jsonschema import Draft202012Validator  # type: ignore[import-untyped]
from openai.types.responses import ResponseTextDeltaEvent

from littlehorse.agents.approvals import Decision, InvalidAnswer, changed_names
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.loop import Loop
from littlehorse.agents.paths import Call, EnclosingStep, InnerRunPath, enclosing_step
from littlehorse.agents.recorded_values import decode, encode_exactly
from littlehorse.agents.recorder import StepRecorder
from littlehorse.openai_agents.followed_text import ResponseTexts
from littlehorse.openai_agents.guardrails import RecordedGuardrails
from littlehorse.openai_agents.originals import copy_of, original_of

_HOSTED_TOOLS = (agents.WebSearchTool, agents.FileSearchTool, agents.CodeInterpreterTool, agents.ImageGenerationTool)
"""Tools that the provider executes during a request, so that the response has their results."""

_RUN = "_littlehorse_run"


class AgentToolCall(NamedTuple):
    """A call of an agent from `as_tool` that is not a step."""

    caller: RecordedAgents
    call_id: str
    enclosing: EnclosingStep | None


current_agent_tool: ContextVar[AgentToolCall | None] = ContextVar("agent_tool", default=None)


def supported_agents(first: Agent[Any], *, with_tools: bool = False) -> list[Agent[Any]]:
    """Returns an agent and those that it can hand off to, or also call `with_tools`. Raises Unsupported."""
    found = _reachable_agents(first, with_tools)
    for agent in found:
        if agent.mcp_servers:
            raise Unsupported(f"The MCP servers of {agent.name} cannot be recorded: call them from function tools")
        for tool in agent.tools:
            if not isinstance(tool, (FunctionTool, *_HOSTED_TOOLS)):
                raise Unsupported(f"The {type(tool).__name__} of {agent.name} cannot be recorded: use a function tool")
        for each in agent.handoffs:
            if isinstance(each, Handoff) and _target_of(each) is None:
                raise Unsupported(f"The handoff {each.tool_name} has no fixed agent: create it with handoff(agent)")
    return found


def run_of(agent: Agent[Any]) -> RecordedAgents | None:
    """Returns the run to which the copy of an agent belongs."""
    run: RecordedAgents | None = vars(agent).get(_RUN)
    return run


def parse_arguments(text: str) -> dict[str, object]:
    """Returns the arguments of a call. The SDK reports invalid JSON to the model, so it is kept as text here."""
    try:
        arguments = json.loads(text or "{}")
    except ValueError:
        arguments = None
    return arguments if isinstance(arguments, dict) else {"invalid_json": text}


def parameters_of(tool: object) -> list[str]:
    """Returns the names of the arguments that a tool reads."""
    return list(tool.params_json_schema.get("properties", ())) if isinstance(tool, FunctionTool) else []


def _reachable_agents(first: Agent[Any], with_tools: bool) -> list[Agent[Any]]:
    found = [first]
    for agent in found:
        targets = [each if isinstance(each, Agent) else _target_of(each) for each in agent.handoffs]
        called = [_agent_of(tool) for tool in agent.tools if with_tools]
        for other in (*targets, *called):
            if other is not None and not any(other is each for each in found):
                found.append(other)
    return found


def has_function_tools(first: Agent[Any]) -> bool:
    """Returns whether an agent has a function tool, or can hand off to one that has."""
    return any(isinstance(tool, FunctionTool) for agent in _reachable_agents(first, False) for tool in agent.tools)


def _agent_of(tool: object) -> Agent[Any] | None:
    return tool._agent_instance if isinstance(tool, FunctionTool) else None


def _target_of(handoff: Handoff[Any, Any]) -> Agent[Any] | None:
    target = handoff._agent_ref() if handoff._agent_ref else None
    return target if isinstance(target, Agent) else None


class _RecordedProvider(ModelProvider):
    def __init__(self, provider: ModelProvider, record: Callable[[Model], Model]) -> None:
        self._provider = provider
        self._record = record

    def get_model(self, model_name: str | None) -> Model:
        return self._record(self._provider.get_model(model_name))


class RecordedAgents:
    """The copies for one run of the SDK in one pass. The outermost run has `texts`, and no `path` or `place`."""

    def __init__(
        self,
        recorder: StepRecorder,
        path: str = "",
        caller: RecordedAgents | None = None,
        place: InnerRunPath | None = None,
        texts: ResponseTexts | None = None,
    ) -> None:
        self.texts = texts
        self.place = place
        self.recorder = recorder
        self.path = path
        self.edited_calls: set[str] = set()
        self._caller = caller
        self._copies: dict[int, Agent[Any]] = {}
        self._inner_runs: dict[str, RecordedAgents] = {}
        self._guardrails = RecordedGuardrails(self)
        self.turn = 0

    def unique_id(self, call_id: str) -> str:
        """Identifies a call of the latest response. Some models use the same ids in each turn."""
        id = f"{self.path}{'/' if self.path else ''}{self.turn}/{call_id}"
        return id if self.place is None else self.place.call_id(id)

    def inner_run(self, path: str) -> RecordedAgents:
        """Returns the run of an agent from `as_tool`. The SDK calls that tool again after an approval."""
        if path not in self._inner_runs:
            self._inner_runs[path] = RecordedAgents(self.recorder, path, self, self.place)
        return self._inner_runs[path]

    def is_past(self) -> bool:
        """Returns whether an earlier pass has already got the next response of this run, or of its caller."""
        next_request = self.recorder._content("model", "", self._request_identity())
        return self.recorder._was_begun(next_request) or (self._caller is not None and self._caller.is_past())

    def has_answers(self) -> bool:
        """Returns whether a person has answered a form of the run."""
        return isinstance(self.recorder, Loop) and bool(self.recorder._answers)

    def was_called(self, tool: str, context: ToolContext[Any]) -> bool:
        """Returns whether an earlier pass has begun a tool call."""
        identity = [self.unique_id(context.tool_call_id), parse_arguments(context.tool_arguments)]
        return self.recorder._was_begun(self.recorder._content("tool", tool, identity))

    def check_edit(self, name: str, decision: Decision, original: Mapping[str, object]) -> None:
        """Raises InvalidAnswer if the schema of a tool refuses a changed argument."""
        tools = (tool for agent in self._copies.values() for tool in agent.tools if isinstance(tool, FunctionTool))
        changed = changed_names(decision, original)
        problems: list[Any] = []
        for tool in (tool for tool in tools if tool.name == name):  # several agents may have a tool of this name
            errors = Draft202012Validator(tool.params_json_schema).iter_errors(dict(decision.arguments))
            problems.append(next((each for each in errors if each.path and each.path[0] in changed), None))
        if problems and None not in problems:
            raise InvalidAnswer(f"{problems[0].json_path.removeprefix('$.')}: {problems[0].message[:200]}")

    def config(self, config: RunConfig) -> RunConfig:
        """Returns a copy that records the models which agents name."""
        provider = original_of(config.model_provider)
        return replace(
            config,
            model=self._model(config.model) if isinstance(config.model, Model) else config.model,
            model_provider=copy_of(provider, _RecordedProvider(provider, self._model)),
            input_guardrails=[self._guardrails.of_agent(each) for each in config.input_guardrails or ()],
            output_guardrails=[self._guardrails.of_agent(each) for each in config.output_guardrails or ()],
        )

    def agent(self, given: Agent[Any]) -> Agent[Any]:
        """Returns the copy of an agent. Handoffs may form a cycle."""
        agent = original_of(given)
        if id(agent) not in self._copies:
            own = self._copies[id(agent)] = agent.clone(
                tools=[self._tool(original_of(it)) if isinstance(it, FunctionTool) else it for it in agent.tools],
                input_guardrails=[self._guardrails.of_agent(each) for each in agent.input_guardrails],
                output_guardrails=[self._guardrails.of_agent(each) for each in agent.output_guardrails],
            )
            vars(copy_of(agent, own))[_RUN] = self
            own.model = self._model(agent.model) if isinstance(agent.model, Model) else agent.model
            own.handoffs = [self.agent(it) if isinstance(it, Agent) else self._handoff(it) for it in agent.handoffs]
        return self._copies[id(agent)]

    def _request_identity(self) -> object:
        return [self.path, self.turn] if self.path else self.turn

    async def _step(self, call: Call, **options: Any) -> Any:
        own = replace(call, encode=encode_exactly, decode=decode, **options)
        return await self.recorder._step(own if self.place is None else self.place.adapt(own))

    async def _request(self, send: Callable[[], object]) -> Any:
        # The SDK would hand the exception of an inner run to the model of the outer run.
        return await self._step(
            self.recorder._request(self._request_identity(), send), is_retried_first=bool(self.path)
        )

    def _model(self, given: Model) -> Model:
        """Returns a copy of the same class, because the SDK chooses settings and features by the class."""
        model = original_of(given)
        if self.place is not None and not self.place.is_recorded:
            return model

        async def get_response(*arguments: Any, **options: Any) -> ModelResponse:
            response: ModelResponse = await self._request(partial(model.get_response, *arguments, **options))
            self._begin_turn(response.output)
            return response

        async def stream_response(*arguments: Any, **options: Any) -> AsyncIterator[TResponseStreamEvent]:
            events: list[TResponseStreamEvent] = []
            send = partial(model.stream_response, *arguments, **options)
            if self.texts is not None:
                self.texts.begin_response()
            last = await self._request(partial(self._read_stream, send, events))
            if self.texts is not None:
                self.texts.end_response(last.response)
            self._begin_turn(last.response.output)
            # A tool may read the events of its agent. It gets them only now, so that a retry repeats none.
            for event in (events or _text_events(last.response.output)) if self.path else ():
                yield event
            yield last

        own = copy(model)
        vars(own).update(get_response=get_response, stream_response=stream_response)
        return copy_of(model, own)

    async def _read_stream(
        self,
        send: Callable[[], AsyncIterator[TResponseStreamEvent]],
        events: list[TResponseStreamEvent],
    ) -> TResponseStreamEvent:
        """Returns the event that has the whole response, and puts the others into `events`."""
        events.clear()
        last = None
        async for event in send():
            if event.type == "response.completed":
                last = event
                continue
            events.append(event)
            if event.type == "response.output_text.delta" and self.texts is not None:
                self.texts.add(event.delta)
        if last is None:
            raise ConnectionAbortedError("The stream of the model has ended without a complete response")
        items = [event.item for event in events if event.type == "response.output_item.done"]
        last.response.output = last.response.output or items
        # Providers repeat these parts of the request in each response. They are dropped to keep the record small.
        last.response.tools = []
        last.response.instructions = None
        return last

    def _begin_turn(self, output: Iterable[TResponseOutputItem]) -> None:
        """Puts an approver's changes into the response, so that guardrails, the tool and the model all see them."""
        self.turn += 1
        if self.recorder._is_in_step or not isinstance(self.recorder, Loop):
            return
        for item in output:
            if item.type == "function_call":
                id, check = self.unique_id(item.call_id), partial(self.check_edit, item.name)
                edited = self.recorder._take_edit(item.name, parse_arguments(item.arguments), id, check)
                if edited is not None:
                    item.arguments = json.dumps(edited, ensure_ascii=False)
                    self.edited_calls.add(id)

    def _tool(self, tool: FunctionTool) -> FunctionTool:
        own = copy(tool)
        of_tool = partial(self._guardrails.of_tool, tool.name)
        own.tool_input_guardrails = of_tool(agents.ToolInputGuardrail, tool.tool_input_guardrails) or None
        own.tool_output_guardrails = of_tool(agents.ToolOutputGuardrail, tool.tool_output_guardrails) or None
        invoker = own.on_invoke_tool
        # The invoker of `@function_tool` stays in place, because it prepares the arguments for `needs_approval`.
        holder, name = (
            (invoker, "_invoke_tool_impl") if hasattr(invoker, "_invoke_tool_impl") else (own, "on_invoke_tool")
        )
        invoke, agent = getattr(holder, name), _agent_of(tool)

        @wraps(invoke, assigned=())
        async def recorded(context: ToolContext[Any], arguments: str) -> object:
            async def call() -> object:
                if getattr(invoker, "__agents_sync_function_tool__", False):
                    return await self.recorder._steps.finish_despite_interruption(invoke(context, arguments))
                return await invoke(context, arguments)

            id = self.unique_id(getattr(context, "tool_call_id", ""))
            step = self.recorder._tool_call(tool.name, parse_arguments(arguments), call, id)
            if isinstance(self.recorder, Loop):
                given = parse_arguments(arguments)
                await self.recorder._require_same_parameters(step, tool.name, given, parameters_of(tool))
            if agent is None or not has_function_tools(agent) or self.recorder._was_begun(step.content):
                options = {"has_effects": agent is None, "context": context.context}
                return await self._step(step, is_retried_first=True, **options)
            token = current_agent_tool.set(AgentToolCall(self, id, enclosing_step.get()))
            try:
                return await invoke(context, arguments)
            finally:
                current_agent_tool.reset(token)

        setattr(holder, name, recorded)
        return copy_of(tool, own)

    def _handoff(self, given: Handoff[Any, Any]) -> Handoff[Any, Any]:
        handoff = original_of(given)
        fixed = _target_of(handoff)
        target = None if fixed is None else self.agent(fixed)

        async def invoke(context: agents.RunContextWrapper[Any], arguments: str) -> Agent[Any]:
            async def call() -> None:
                await handoff.on_invoke_handoff(context, arguments)

            if target is None:  # only an inner agent may have such a handoff, which a replay cannot skip
                return self.agent(await handoff.on_invoke_handoff(context, arguments))
            step = self.recorder._tool_call(handoff.tool_name, parse_arguments(arguments), call, self.unique_id(""))
            await self._step(step, context=context.context)
            return target

        own = replace(handoff, on_invoke_handoff=invoke)
        own._agent_ref = None if target is None else weakref.ref(target)
        return copy_of(handoff, own)


def _text_events(output: Iterable[TResponseOutputItem]) -> list[TResponseStreamEvent]:
    """Returns an event for each text of a recorded response."""
    return [
        ResponseTextDeltaEvent(
            type="response.output_text.delta",
            delta=part.text,
            item_id=item.id,
            output_index=item_index,
            content_index=part_index,
            sequence_number=0,
            logprobs=[],
        )
        for item_index, item in enumerate(output)
        if item.type == "message"
        for part_index, part in enumerate(item.content)
        if part.type == "output_text"
    ]
