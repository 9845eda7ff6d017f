"""Defines what is deployed for an agent of any library: its workflow, tasks and forms."""

from __future__ import annotations

import re
from collections.abc import Callable, Coroutine, Iterator
from functools import cached_property, partial, update_wrapper
from typing import TYPE_CHECKING, Any

from pydantic import PydanticUserError, TypeAdapter

from littlehorse.agents.agent_tasks import AgentTasks, LoopSettings, StoredConversation
from littlehorse.agents.agent_workflow import AgentWorkflow, _WorkflowWithInputs, approval_form, question_form
from littlehorse.agents.files import has_files, input_task, return_output
from littlehorse.agents.in_memory import python_workflow
from littlehorse.agents.schemas import has_records, input_schema
from littlehorse.config import LHConfig
from littlehorse.durable.declarations import claim_calling_package
from littlehorse.durable.definitions import AnyWorkflow, WorkflowDefinition
from littlehorse.worker.calling.traits import TaskTraits, set_traits
from littlehorse.workflow import Workflow

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow

NAME = re.compile("[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?")
"""Names that definitions can have (02/2.1)."""


class AgentDefinition(WorkflowDefinition[..., Any]):
    """The base class of durable agents. `function` runs the agent without a server."""

    _asks_questions = False

    def __init__(
        self,
        function: Callable[..., Coroutine[Any, Any, Any]],
        settings: LoopSettings,
        tasks: AgentTasks,
        approvers: str,
        reveals: bool,
    ) -> None:
        claim_calling_package()
        name = settings.name
        self._settings = settings
        self._approvers = approvers
        self.reveals = reveals
        self._agent_task = update_wrapper(partial(tasks.run_agent), tasks.run_agent)
        set_traits(self._agent_task, TaskTraits(follows_masks=not reveals))
        self._tasks = self._tasks_in_memory = tasks
        self._forms = [approval_form(name), question_form(name)] if self._asks_questions else [approval_form(name)]
        deps_type = settings.dependencies.variable_type
        given, output = settings.dependencies.annotation, function.__annotations__["return"]
        takes_files, returns_files = has_files(given), has_files(output)
        self._file_tasks = {f"{name}-input": input_task(given)} if takes_files else {}
        self._file_tasks |= {f"{name}-output": return_output} if returns_files else {}
        options = settings.options
        features = self._asks_questions, takes_files, returns_files, has_records(output)
        steps = AgentWorkflow(name, approvers, options, deps_type, *features)
        describe_inputs = partial(input_schema, settings.dependencies.declared_type)
        self.workflow: Workflow = _WorkflowWithInputs(steps, describe_inputs, reveals)
        tasks.output_type = output
        super().__init__(function, {"name": name})

    def compile(self) -> CompiledWorkflow:
        """Returns the WfSpec with everything it needs, for the deployment of a workflow that awaits this agent."""
        from littlehorse.durable.compiler import CompiledWorkflow  # takes long to import

        _refuse_excluded_fields(self._settings, self.function.__annotations__["return"])
        request = self.workflow.compile_repeatably()
        return CompiledWorkflow(request, None, [], self.tasks, children=[], definitions=[*self._forms])

    @cached_property
    def in_python(self) -> AnyWorkflow:
        """See `WorkflowDefinition`."""
        return python_workflow(
            self._settings, self._tasks_in_memory.without_kept_passes(), self._approvers, self.reveals
        )

    @property
    def tasks(self) -> dict[str, Callable[..., Any]]:
        """The task functions by the names of their TaskDefs, for `Workers`, and for `TASKS` of `lh work`."""
        name = self._settings.name
        return {
            f"{name}-agent": self._agent_task,
            f"{name}-failure": self._tasks.report_failure,
            **self._file_tasks,
        }

    def register(self, config: LHConfig | None = None) -> None:
        """Deploys the agent, as `deploy` does. Unchanged definitions get no new version.

        Raises DeploymentError for an edit that would break open runs, and grpc.RpcError if the server refuses.
        """
        from littlehorse.durable.deploying.deployment import deploy  # takes long to import

        deploy(self, config=config)


def require_name(name: str) -> str:
    """Returns the name of an agent. Raises ValueError if a workflow cannot have it."""
    if not NAME.fullmatch(name):
        raise ValueError(f"{name!r} is not a valid workflow name: use letters, digits and inner hyphens in name=...")
    return name


def describe_function(function: Callable[..., object], settings: LoopSettings, output: object) -> None:
    """Gives a function the name and the annotations from which workflows and clients learn how to call the agent."""
    function.__annotations__ = {
        "prompt": str,
        "deps": settings.dependencies.annotation | None,
        "conversation": StoredConversation | None,
        "return": output,
    }
    function.__name__ = function.__qualname__ = settings.name.replace("-", "_")


def _refuse_excluded_fields(settings: LoopSettings, output: Any) -> None:
    """Raises ValueError if the dependencies or the output have a field that would not reach or leave the run."""
    for name, annotation in (("deps_type", settings.dependencies.annotation), ("output_type", output)):
        try:
            schema = TypeAdapter(annotation).core_schema
        except PydanticUserError:  # the compiler reports types that have no JSON form
            continue
        if field := next(_excluded_fields(schema), None):
            raise ValueError(
                f"The {name} of the agent {settings.name} has the field {field} with exclude=True, which is lost "
                "between a workflow and the agent. Remove the option, or the field"
            )


def _excluded_fields(schema: Any, key: str = "") -> Iterator[str]:
    if isinstance(schema, dict):
        if schema.get("serialization_exclude") is True:
            yield schema.get("name", key)
        for name, part in schema.items():
            yield from _excluded_fields(part, name)
    elif isinstance(schema, (list, tuple)):
        for part in schema:
            yield from _excluded_fields(part)
