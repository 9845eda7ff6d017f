"""Defines the class with which programs make their agents durable."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from pydantic_ai import FunctionToolset, UsageLimits
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability, BatchModelRequests, HandleDeferredToolCalls, RequestInput
from pydantic_ai.durable_exec import BaseDurabilityCapability

from littlehorse.agents.agent_tasks import AgentTasks
from littlehorse.agents.agent_workflow import (
    MODEL_OPTIONS,
    TOOL_OPTIONS,
    AgentOptions,
    StepOptions,
)
from littlehorse.agents.definition import AgentDefinition, require_name
from littlehorse.agents.dependencies import Dependencies
from littlehorse.agents.followed_text import Streams, holds_text
from littlehorse.pydantic_ai.agent_function import agent_function
from littlehorse.pydantic_ai.agent_tasks import AgentPass, AgentSettings
from littlehorse.pydantic_ai.inner_agents import wrap_agents
from littlehorse.pydantic_ai.task_per_call.tasks import CallTasks

wrap_agents()

UNSUPPORTED = {
    RequestInput: "it waits in the memory of one process. Use tools with requires_approval, which wait for a user task",
    BatchModelRequests: "its requests would not be recorded",
    BaseDurabilityCapability: "an agent can have only one durable engine",
}
"""Capabilities that a durable agent cannot have, with the reasons."""


class DurableAgent(AgentDefinition):
    """Runs a Pydantic AI agent as a workflow.

        support = DurableAgent(Agent("openai:gpt-5.2", name="support", tools=[refund]))
        support.register()
        async with Workers(support.tasks), AsyncClient() as client:
            run = await client.start("support", inputs={"prompt": "Where is my order?"})
            answer = await run.result(str)

    It can be used like a function with `@workflow`: `await support("Where is my order?")` in another workflow starts a
    child run, and anywhere else runs the agent without a server. The parameters are `prompt`, `deps`, `conversation`.

    Each request to the model and each tool call is recorded, so a restart does not repeat finished ones. A tool that
    requires approval waits for a user task. Raises ValueError for an agent without a name or with an unsupported
    capability, and for options of unknown tools.

    Args:
        agent: The agent. A run can move to another process, so it must keep its state in messages and dependencies.
        name: Name of the workflow, and prefix of its task names; by default the agent's name.
        approvers: User group that approves tool calls.
        model: Options for model requests.
        tool: Options for tool calls.
        tools: Options for individual tools by name, which override `tool`.
        deps: Converts the input `deps` of a run to the dependencies of the agent. By default, Pydantic converts it to
            the `deps_type` of the agent.
        usage_limits: Limits for the whole conversation. By default, each run may make 50 requests.
        streams: Whether followers of a run see the model's text. If a validator may reject a text, they get it only
            once it is accepted. With `"unchecked"`, they get it as it arrives, and a rejected one is withdrawn.
        stateless_hooks: Promises that the agent's hooks keep all their state in the dependencies. After many approvals,
            a new worker then skips the earlier turns, instead of calling the hooks for each of them again.
        reveals: Keeps the answer and the steps readable although the prompt or `deps` has a masked value.
    """

    def __init__(
        self,
        agent: AbstractAgent[Any, Any],
        *,
        name: str | None = None,
        approvers: str = "approvers",
        model: StepOptions = MODEL_OPTIONS,
        tool: StepOptions = TOOL_OPTIONS,
        tools: Mapping[str, StepOptions] | None = None,
        deps: Callable[[Any], Any] | None = None,
        usage_limits: UsageLimits | None = None,
        streams: Streams = True,
        stateless_hooks: bool = False,
        reveals: bool = False,
    ) -> None:
        workflow_name = name or agent.name
        if not workflow_name:
            raise ValueError("The agent has no name: give it one, as in Agent(..., name='support')")
        require_name(workflow_name)
        functions = [toolset.tools for toolset in agent.toolsets if isinstance(toolset, FunctionToolset)]
        known = tuple(sorted({name for tools_by_name in functions for name in tools_by_name}))
        if unknown := (tools or {}).keys() - set(known):
            raise ValueError(f"tools names {sorted(unknown)}, but the agent has only {list(known)}")
        agent.root_capability.apply(_refuse_unsupported)
        options, dependencies = AgentOptions(model, tool, tools or {}), Dependencies(agent.deps_type, deps)
        settings = AgentSettings(
            workflow_name,
            options,
            dependencies,
            agent,
            usage_limits,
            bool(streams),
            holds_text(streams),
            stateless_hooks,
        )
        self._earlier_tasks = CallTasks(settings).by_name(known)
        tasks = AgentTasks(settings, partial(AgentPass, settings))
        super().__init__(agent_function(settings), settings, tasks, approvers, reveals)
        # The models of tests often cannot stream.
        self._tasks_in_memory = AgentTasks(settings, partial(AgentPass, replace(settings, streams=False)))

    @property
    def tasks(self) -> dict[str, Callable[..., Any]]:
        """The task functions by the names of their TaskDefs, for `Workers`, and for `TASKS` of `lh work`."""
        return {**super().tasks, **self._earlier_tasks}


def _refuse_unsupported(capability: AbstractCapability[Any]) -> None:
    for kind, reason in UNSUPPORTED.items():
        if isinstance(capability, kind) or (kind is RequestInput and _takes_resume_token(capability)):
            raise ValueError(f"A durable agent cannot have the capability {type(capability).__name__}: {reason}")


def _takes_resume_token(capability: AbstractCapability[Any]) -> bool:
    """Returns whether this is what replaces RequestInput in newer versions of Pydantic AI."""
    takes_token = getattr(capability, "_takes_token", lambda _: False)
    return isinstance(capability, HandleDeferredToolCalls) and takes_token(capability.handler)
