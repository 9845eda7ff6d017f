"""Defines the class that makes a hand-written loop, or the loop of any library, durable."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping
from copy import deepcopy
from functools import partial
from typing import Any, TypedDict, Unpack, get_type_hints

from pydantic_core import to_jsonable_python

from littlehorse.agents.agent_tasks import AgentTasks, LoopPass, LoopSettings, StoredConversation
from littlehorse.agents.agent_workflow import MODEL_OPTIONS, TOOL_OPTIONS, AgentOptions, StepOptions
from littlehorse.agents.approvals import Review
from littlehorse.agents.definition import AgentDefinition, describe_function, require_name
from littlehorse.agents.dependencies import Dependencies
from littlehorse.agents.journal import Journal, UnstoredJournal
from littlehorse.agents.loop import Loop
from littlehorse.agents.steps import Steps, Suspended
from littlehorse.durable.direct import direct_context
from littlehorse.worker import WorkerContext

LoopFunction = Callable[[Any, str], Awaitable[object]]


class LoopOptions(TypedDict, total=False):
    """The options of `DurableLoop` and of the adapters that are built on it."""

    name: str
    approvers: str
    reveals: bool
    model: StepOptions
    tool: StepOptions
    tools: Mapping[str, StepOptions]
    deps_type: object
    deps: Callable[[Any], object]


class DurableLoop(AgentDefinition):
    """Runs a function that records its steps with a `Loop` as a workflow.

        async def poet(loop: Loop, prompt: str) -> str:
            return await loop.model(prompt, partial(ask_model, prompt))

        durable_poet = DurableLoop(poet)

    The function starts over after each crash, approval and retry, so all its effects must be in
    steps. The workflow has the inputs `prompt`, `deps` and `conversation`, and these options:

    * `name`: the name of the workflow, and the prefix of its task names; by default that of the function.
    * `approvers`: the user group that approves tool calls.
    * `reveals`: keeps the answer and the steps readable although the prompt or `deps` has a masked value.
    * `model`, `tool`, `tools`: the `StepOptions` of model requests, of tool calls, and of individual tools by name.
    * `deps_type`: the class to which Pydantic converts the input `deps`; by default a dict.
    * `deps`: a function that converts the input `deps` instead, for connections and credentials.
    """

    _loop_type: type[Loop] = Loop

    def __init__(self, function: LoopFunction, **options: Unpack[LoopOptions]) -> None:
        if unknown := sorted(options.keys() - LoopOptions.__optional_keys__):
            raise TypeError(f"{type(self).__name__} has no option {unknown[0]!r}")
        if not inspect.iscoroutinefunction(function):
            raise TypeError("The loop of an agent must be a function with `async def`")
        name = require_name(options.get("name") or getattr(function, "__name__", "").replace("_", "-"))
        model, tool = options.get("model", MODEL_OPTIONS), options.get("tool", TOOL_OPTIONS)
        dependencies = Dependencies(options.get("deps_type", Any), options.get("deps"))
        settings = LoopSettings(name, AgentOptions(model, tool, options.get("tools", {})), dependencies)
        create_pass = partial(FunctionPass, function, self._loop_type, settings)

        async def run_directly(prompt: str, deps: Any = None, conversation: Any = None) -> Any:
            context = direct_context(name)
            loop_pass = create_pass(UnstoredJournal(context), context, [], conversation or {})
            try:
                return await loop_pass.run_loop(prompt, dependencies.to_input(deps))
            except Suspended:
                raise RuntimeError(f"The agent {name} waits for a person: deploy it, or use a test world") from None

        describe_function(run_directly, settings, self._output_type(function))
        tasks = AgentTasks(settings, create_pass)
        super().__init__(
            run_directly, settings, tasks, options.get("approvers", "approvers"), options.get("reveals", False)
        )

    def _output_type(self, function: Callable[..., object]) -> object:
        try:
            return get_type_hints(function).get("return", Any)
        except NameError, TypeError:  # a name that is imported for type checkers only, or a partial function
            return Any


class FunctionPass(LoopPass):
    """One call of the function of a `DurableLoop`."""

    def __init__(
        self,
        function: LoopFunction,
        loop_type: type[Loop],
        settings: LoopSettings,
        journal: Journal,
        context: WorkerContext,
        reviews: list[Review],
        history: StoredConversation,
    ) -> None:
        super().__init__(Steps(journal, context), history)
        self._function = function
        self._dependencies = settings.dependencies
        self._loop = loop_type(self.steps, settings.options, reviews, settings.dependencies.are_own)
        self._loop.messages = deepcopy(history.get("messages", []))
        self._name = settings.name
        carried = history.get("state")
        if isinstance(carried, dict) and carried.get("workflow") == self._name:  # another agent gets only the messages
            self._loop._carried = {key: part for key, part in carried.items() if key != "workflow"}

    def take_answers(self, reviews: list[Review]) -> None:
        """See `LoopPass`."""
        self._loop._take_answers(reviews)

    async def _run_agent(self, prompt: str, deps: Any) -> object:
        if self._history and not isinstance(self._history.get("messages"), list):
            raise ValueError("The input conversation must be an object with the list `messages`")
        value = self._loop._choose_deps(deps)
        self._loop.deps = self._dependencies.create(value)
        self._loop._deps_state = self._dependencies.state_of(self._loop.deps, value)

        async def call() -> object:
            return await self._function(self._loop, prompt)

        return await self._loop._run(call())

    async def _after_error(self, error: Exception) -> int:
        return await self._loop._after_error(error)

    def _current_conversation(self) -> StoredConversation:
        messages = to_jsonable_python(self._loop.messages, bytes_mode="base64", fallback=repr)
        state = {"state": {"workflow": self._name, **self._loop._carried}} if self._loop._carried else {}
        return {"messages": messages, **state}
