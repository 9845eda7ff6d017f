"""Defines the class with which programs make their agents durable."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from pydantic_ai import FunctionToolset, UsageLimits
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability, BatchModelRequests, HandleDeferredToolCalls, RequestInput
from pydantic_ai.durable_exec import BaseDurabilityCapability

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.durable.definitions import AnyWorkflow, WorkflowDefinition
from littlehorse.pydantic_ai.agent_function import agent_function, refuse_excluded_fields
from littlehorse.pydantic_ai.agent_tasks import AgentSettings, AgentTasks
from littlehorse.pydantic_ai.agent_workflow import AgentOptions, AgentWorkflow, StepOptions, approval_form
from littlehorse.pydantic_ai.compat.agent_steps import AgentSteps
from littlehorse.pydantic_ai.dependencies import Dependencies
from littlehorse.pydantic_ai.in_memory import python_workflow
from littlehorse.workflow import Workflow

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow

NAME = re.compile("[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?")
"""Names that definitions can have (02/2.1)."""

MODEL_OPTIONS = StepOptions(retries=5)
"""Default for requests to the model, which are safe to repeat."""

TOOL_OPTIONS = StepOptions()
"""Default for tools. They are not retried, since a repetition may be harmful, like that of a payment."""

UNSUPPORTED = {
    RequestInput: "it waits in the memory of one process. Use tools with requires_approval, which wait for a user task",
    BatchModelRequests: "its requests would not be recorded",
    BaseDurabilityCapability: "an agent can have only one durable engine",
}
"""Capabilities that a durable agent cannot have, with the reasons."""


class DurableAgent(WorkflowDefinition[..., Any]):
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
        usage_limits: Limits for the whole conversation.
        streams: Whether followers of a run see the model's text as it arrives.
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
        streams: bool = True,
    ) -> None:
        workflow_name = name or agent.name
        if not workflow_name:
            raise ValueError("The agent has no name: give it one, as in Agent(..., name='support')")
        if not NAME.fullmatch(workflow_name):
            raise ValueError(f"{workflow_name!r} is not a valid workflow name: use letters, digits and inner hyphens")
        functions = [toolset.tools for toolset in agent.toolsets if isinstance(toolset, FunctionToolset)]
        known = tuple(sorted({name for tools_by_name in functions for name in tools_by_name}))
        if unknown := (tools or {}).keys() - set(known):
            raise ValueError(f"tools names {sorted(unknown)}, but the agent has only {list(known)}")
        agent.root_capability.apply(_refuse_unsupported)
        options, dependencies = AgentOptions(model, tool, tools or {}), Dependencies(agent.deps_type, deps)
        self._settings = AgentSettings(workflow_name, agent, options, dependencies, usage_limits, streams)
        self._approvers = approvers
        self._tasks = AgentTasks(self._settings)
        self._earlier_tasks = AgentSteps(self._settings).tasks(known)
        self.workflow = Workflow(
            workflow_name, AgentWorkflow(workflow_name, approvers, options, dependencies.variable_type)
        )
        super().__init__(agent_function(self._settings), {"name": workflow_name})

    def compile(self) -> CompiledWorkflow:
        """Returns the WfSpec with everything it needs, for the deployment of a workflow that awaits this agent."""
        from littlehorse.durable.compiler import CompiledWorkflow  # takes long to import

        refuse_excluded_fields(self._settings)
        request = self.workflow.compile_repeatably()
        return CompiledWorkflow(request, None, [], self.tasks, children=[], definitions=[approval_form(self.name)])

    @cached_property
    def in_python(self) -> AnyWorkflow:
        """See `WorkflowDefinition`."""
        return python_workflow(self._settings, self._approvers)

    @property
    def tasks(self) -> dict[str, Callable[..., Any]]:
        """The task functions by the names of their TaskDefs, for `Workers`, and for `TASKS` of `lh work`."""
        name = self._settings.name
        return {
            f"{name}-agent": self._tasks.run_agent,
            f"{name}-failure": self._tasks.report_failure,
            **self._earlier_tasks,
        }

    def register(self, config: LHConfig | None = None) -> None:
        """Registers tasks, the form of approvals, and the workflow. Unchanged definitions get no new version.

        Raises grpc.RpcError if the server is not available or rejects a definition.
        """
        if config is None:
            with LHConfig() as own:
                return self.register(own)
        for name, function in self.tasks.items():
            create_task_def(function, name, config)
        config.stub().PutUserTaskDef(approval_form(self._settings.name))
        return create_workflow_spec(self.workflow, config)


def _refuse_unsupported(capability: AbstractCapability[Any]) -> None:
    for kind, reason in UNSUPPORTED.items():
        if isinstance(capability, kind) or (kind is RequestInput and _takes_resume_token(capability)):
            raise ValueError(f"A durable agent cannot have the capability {type(capability).__name__}: {reason}")


def _takes_resume_token(capability: AbstractCapability[Any]) -> bool:
    """Returns whether this is what replaces RequestInput in newer versions of Pydantic AI."""
    takes_token = getattr(capability, "_takes_token", lambda _: False)
    return isinstance(capability, HandleDeferredToolCalls) and takes_token(capability.handler)
