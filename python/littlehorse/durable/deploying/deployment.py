"""Registers workflows with everything that they use: tasks, events, forms, child workflows, limits and schedules."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import calls_on
from littlehorse.connection.reads import find
from littlehorse.connection.trouble import is_connection_failure
from littlehorse.definitions.spec_extensions import PYTHON_RULES
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.definitions.workflow_release import release_of_environment
from littlehorse.durable.compat import BUILT_IN_STEPS, BUILT_IN_TASK
from littlehorse.durable.definitions import (
    AnyDefinition,
    AnyTask,
    AnyWorkflow,
    TaskDefinition,
    TaskMethod,
    WorkflowDefinition,
)
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.check.findings import Findings
from littlehorse.durable.deploying.check.names import needed_of_task, record_live, record_raised
from littlehorse.durable.deploying.events import register_event_or_form
from littlehorse.durable.deploying.job_options import update_jobs
from littlehorse.durable.deploying.registration import DeploymentError, Registration
from littlehorse.durable.deploying.schedules import DeclaredSchedules
from littlehorse.durable.deploying.stored_code import is_far_from_workers
from littlehorse.durable.deploying.task_schemas import put_with_schemas
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.limit import Limit
from littlehorse.durable.options import RESULT
from littlehorse.durable.replacements import as_mocked
from littlehorse.durable.serving.trust import Trust
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import (
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    TaskDefId,
    VariableValue,
)
from littlehorse.runs.story.run_data import Call
from littlehorse.text.definition_names import event_name
from littlehorse.worker.step_workers import TaskFunctions
from littlehorse.worker.task import check_declaration
from littlehorse.worker.task_definition import task_methods

__all__ = ["Deployment", "DeploymentError", "deploy"]

_log = logging.getLogger("littlehorse.workflow")


class Deployment:
    """Compiled workflows with everything they use. A listed task replaces one with the same name that they use.

    Raises CompileError for a function that cannot be deployed, and DeploymentError if two have the same name.
    """

    def __init__(self, definitions: Iterable[AnyDefinition | object]) -> None:
        listed = [definition for given in definitions for definition in task_methods(given) or [given]]
        self.tasks: dict[str, AnyTask] = {}
        """The user's tasks by name."""
        self._steps: dict[str, Callable[..., object]] = {}
        self._workflows: dict[str, Registration] = {}  # children before their parents
        for definition in listed:
            if isinstance(definition, WorkflowDefinition):
                self._add_workflow(definition, {})
            elif not isinstance(definition, TaskDefinition):
                raise TypeError(f"{definition!r} has neither @task nor @workflow")
        listed_tasks: dict[str, AnyTask] = {}
        for definition in listed:
            if isinstance(definition, TaskDefinition):
                _require_same(listed_tasks.setdefault(definition.name, definition), definition)
        self.tasks |= listed_tasks
        _require_distinct({name for workflow in self._workflows.values() for name in workflow.compiled.written_events})

    def _add_workflow(self, definition: AnyWorkflow, ancestors: dict[str, AnyWorkflow]) -> None:
        if definition.name in self._workflows:
            _require_same(self._workflows[definition.name].definition, definition)
            return
        compiled = definition.compile()
        ancestors = ancestors | {definition.name: definition}
        for child in compiled.children:
            if child.name in ancestors:
                _require_same(ancestors[child.name], child)
                _find_child_at_run_time(compiled.request, child.name)
            else:
                self._add_workflow(child, ancestors)
        for task in compiled.tasks:
            task.is_used_by_workflow = True
            known = self.tasks.setdefault(task.name, task)
            _require_same(known, task)
            if isinstance(known, TaskMethod):  # this use may have its object
                self.tasks[task.name] = task
        self._steps |= compiled.steps
        self._workflows[definition.name] = Registration(definition, compiled)

    @property
    def workflows(self) -> list[AnyWorkflow]:
        """The workflows, each after its children."""
        return [workflow.definition for workflow in self._workflows.values()]

    @property
    def limits(self) -> list[Limit]:
        """The limits in the options of all tasks and workflows."""
        definitions: list[AnyDefinition] = [*self.tasks.values(), *self.workflows]
        return [limit for definition in definitions for limit in definition.options.limits]

    @property
    def schedules(self) -> DeclaredSchedules:
        """The schedules in the options of all tasks and workflows. Raises DeploymentError."""
        return DeclaredSchedules([*self.tasks.values(), *self.workflows])

    @property
    def requests(self) -> dict[str, PutWfSpecRequest]:
        """The requests that register the workflows, by their names."""
        return {name: workflow.compile() for name, workflow in self._workflows.items()}

    @property
    def bundles(self) -> dict[str, Bundle]:
        """The frozen code of the workflows, by their names."""
        return {name: code.bundle for name, code in self.own_codes.items()}

    @property
    def own_codes(self) -> dict[str, OwnCode]:
        """The same with the forms that earlier releases gave it."""
        return {name: code for name, workflow in self._workflows.items() if (code := workflow.compiled.code)}

    @property
    def emitted_events(self) -> list[PutWorkflowEventDefRequest]:
        """The requests that define the events which the workflows emit."""
        requests = (request for workflow in self._workflows.values() for request in workflow.compiled.definitions)
        return [request for request in requests if isinstance(request, PutWorkflowEventDefRequest)]

    @property
    def package(self) -> str:
        """The top-level package of the last workflow."""
        if not self._workflows:
            return ""
        return str(self.workflows[-1].function.__module__).partition(".")[0]

    @property
    def release(self) -> int | None:
        """The release with which the tasks are registered."""
        releases = [workflow.release for workflow in self._workflows.values()] or [release_of_environment()]
        return max((release for release in releases if release is not None), default=None)

    def check(self, config: LHConfig, served: Collection[str] = (), *, is_required: bool = False) -> Findings:
        """Returns what registering would do to open runs. `served` names further tasks of the program.

        Raises grpc.RpcError if the runs cannot be counted and the check `is_required`.
        """
        from littlehorse.durable.deploying.check.comparison import DeploymentCheck  # workers do not need it

        try:
            return DeploymentCheck(self, config, served).findings()
        except grpc.RpcError as error:  # counting needs rights of its own, and all shards
            if is_required or is_connection_failure(error.details() or ""):
                raise
            return Findings(notes=[f"The open runs were not checked: {error.details()}"])

    def _descendants(self, workflow: Registration) -> list[Registration]:
        family = [workflow]
        for member in family:
            for child in member.compiled.children:
                if self._workflows[child.name] not in family:
                    family.append(self._workflows[child.name])
        return family[1:]

    def _record_raised(self, workflow: Registration) -> None:
        """Records in the bundle of a workflow what it takes from the program by name."""
        if workflow.compiled.code is None:
            return
        descendants = self._descendants(workflow)
        tasks = [task for member in (workflow, *descendants) for task in member.compiled.tasks]
        called: list[object] = [self.tasks[task.name].function for task in tasks]
        called += [descendant.definition.function for descendant in descendants]
        for form in workflow.compiled.code.forms:
            record_raised(form.bundle, workflow.compiled.exceptions, called, self.package)
            record_live(form.bundle, self.package)

    def _record_needed(self, workflow: Registration) -> None:
        code = workflow.compiled.code
        if code is None:
            return
        for name in [task.name for task in workflow.compiled.tasks if not task.is_external]:
            if needed := needed_of_task(code.bundle, self.tasks[name].function, self.package):
                workflow.raised[name] = needed

    def task_functions(self) -> TaskFunctions:
        """Returns all functions that workers execute, by the names of their TaskDefs."""
        for workflow in self._workflows.values():
            self._record_raised(workflow)
        tasks = {name: it for task in self.tasks.values() for name, it in as_mocked(task).task_functions().items()}
        compiled = [
            name for name, workflow in self._workflows.items() if PYTHON_RULES in workflow.compiled.request.thread_specs
        ]
        served = [] if BUILT_IN_TASK in tasks else compiled
        built_in = BUILT_IN_STEPS if served else {}  # for the open runs of earlier releases
        return TaskFunctions(built_in | self._steps | tasks, dict.fromkeys(served, BUILT_IN_STEPS[BUILT_IN_TASK]))

    def register(self, config: LHConfig, replaced: Collection[str] = (), *, stores_schedules: bool = True) -> None:
        """Registers everything. Unchanged definitions get no new version.

        The tasks in `replaced` may get another signature. Raises CompileError, DeploymentError and grpc.RpcError.
        """
        schedules = self.schedules
        for workflow in self._workflows.values():
            workflow.check(config)
            self._record_raised(workflow)
            self._record_needed(workflow)
        is_current = not any(workflow.is_outdated(config) for workflow in self._workflows.values())
        had_key = bool(Trust.of(config, "").report().key_ids) if self._workflows else True
        call = calls_on(config.channel(), CALL_SECONDS)
        for task in sorted(self.tasks.values(), key=lambda task: not task.is_external):
            if task.is_external:
                _check_external(call, task)
            elif put_with_schemas(task, config, CALL_SECONDS, self.release, task.name in replaced):
                update_jobs(task, config)
            else:
                is_current = False
        for workflow in self._workflows.values():
            events = schemas_of(workflow.compiled.request).get("events", {})
            for request in workflow.compiled.definitions:
                register_event_or_form(call, request, request.name in events)
            workflow.register(config)
        for workflow in reversed(self._workflows.values()):
            if workflow.warn_if_untrusted(config, not had_key and is_far_from_workers(config)):
                break
        if is_current:
            for limit in self.limits:
                call("PutLimit", limit.to_message())
        if is_current and stores_schedules:
            schedules.store(call)


def deploy(*definitions: AnyDefinition, config: LHConfig | None = None, check: bool = False) -> None:
    """Registers workflows and tasks, with everything they use, as `lh deploy` does. Open runs keep their version.

    Raises CompileError or DeploymentError before anything is registered, and grpc.RpcError if the server refuses.

    Args:
        definitions: Functions with `@workflow` or `@task`.
        config: How to connect to the server; by default the settings of the environment.
        check: Whether an edit that would harm open runs raises DeploymentError. By default it is logged as a warning.
    """
    deployment = Deployment(definitions)
    effective = config or LHConfig()
    try:
        findings = deployment.check(effective, is_required=check)
        if findings.conflicts:
            raise DeploymentError("\n".join(findings.conflicts))
        if check and findings.harms:
            raise DeploymentError(findings.refusal("deploy without `check=True`"))
        for warning in findings.warnings:
            _log.warning("%s", warning)
        deployment.register(effective, findings.replaced_tasks)
    finally:
        if config is None:
            effective.close()


def _require_distinct(events: set[str]) -> None:
    by_encoding: dict[str, str] = {}
    for name in sorted(events):
        if (other := by_encoding.setdefault(event_name(name), name)) != name:
            raise DeploymentError(
                f"The events {other} and {name} are both named {event_name(name)}: rename one of them"
            )


def _unbound(function: object) -> object:
    return getattr(function, "__func__", function)


def _require_same(first: AnyDefinition, second: AnyDefinition) -> None:
    has_no_object = isinstance(first, TaskMethod) or isinstance(second, TaskMethod)
    is_same_method = has_no_object and _unbound(first.function) is _unbound(second.function)
    if first.function != second.function and not is_same_method:
        places = " and ".join(f"{definition.__module__}.{definition.__qualname__}" for definition in (first, second))
        raise DeploymentError(f"{places} are both named {first.name}: give one of them another name with name=...")


def _find_child_at_run_time(request: PutWfSpecRequest, child: str) -> None:
    """Lets a workflow start itself or an ancestor, of which no version may exist when it is registered."""
    for thread in request.thread_specs.values():
        for node in thread.nodes.values():
            if node.run_child_wf.wf_spec_name == child:
                node.run_child_wf.wf_spec_var.literal_value.CopyFrom(VariableValue(str=child))


def _check_external(call: Call, task: AnyTask) -> None:
    """Raises DeploymentError unless the server has a TaskDef that matches the declaration."""
    task_def = find(call, "GetTaskDef", TaskDefId(name=task.name))
    if task_def is None:
        raise DeploymentError(
            f"The external task {task.name} has no TaskDef: let the program that executes it register one first"
        )
    try:
        check_declaration(task.implementation, task_def)
    except TaskSchemaMismatchException as error:
        raise DeploymentError(f"The external task {task.name} differs from its TaskDef. {error}") from error
    types = dict(zip(task.signature.parameters, (input.type_def for input in task_def.input_vars), strict=False))
    types[RESULT] = task_def.return_type.return_type
    readable = sorted(name for name in task.options.masked & types.keys() if not types[name].masked)
    problem = (
        f"The external task {task.name} cannot mask {', '.join(readable)}, because its TaskDef does not: "
        "add the mask in the program that executes it"
    )
    if RESULT in readable:
        raise DeploymentError(problem)
    if readable:
        _log.warning("%s. Until then, an argument is only hidden if the workflow masks it", problem)
