"""Registers workflows with everything that they use: tasks, events, forms, child workflows and limits."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import Any

import grpc
from google.protobuf.message import Message

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import rpc_on
from littlehorse.connection.reads import NOT_FOUND, PERMISSION_DENIED, UNIMPLEMENTED, ignoring
from littlehorse.connection.trouble import is_connection_failure
from littlehorse.definitions.spec_extensions import PYTHON_RULES, activation_header, is_resumable, needs_worker
from littlehorse.definitions.spec_schemas import schemas_of, set_schemas
from littlehorse.definitions.workflow_release import is_outdated, release_of_environment, set_release
from littlehorse.definitions.workflow_source import shown_path
from littlehorse.durable.activation.masks import shown_values
from littlehorse.durable.activation.program import Program
from littlehorse.durable.compat import BUILT_IN_STEPS, BUILT_IN_TASK, task_of_workflow
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.compiler.refusal import CompileError, Location
from littlehorse.durable.definitions import TaskDefinition, TaskMethod, WorkflowDefinition
from littlehorse.durable.deploying.check.findings import Findings
from littlehorse.durable.deploying.check.names import needed_of_task, record_live, record_raised
from littlehorse.durable.deploying.job_options import update_jobs
from littlehorse.durable.deploying.stored_code import ExpectedWorkers, is_far_from_workers, put_with_code
from littlehorse.durable.deploying.task_schemas import FOR_ALL_WORKERS, put_with_schemas
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.limit import Limit
from littlehorse.durable.replacements import as_mocked
from littlehorse.durable.serving.trust import Trust
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import (
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    TaskDefId,
    VariableValue,
    WfSpec,
    WorkflowEventDefId,
)
from littlehorse.runs.fallback.refusals import refusal_reason
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.step_workers import TaskFunctions
from littlehorse.worker.task import check_declaration
from littlehorse.worker.task_definition import task_methods
from littlehorse.worker.task_registration import ExplainedRefusal
from littlehorse.workflow import Workflow, create_task_def, create_workflow_spec
from littlehorse.workflow.registration import register_workflow

AnyTask = TaskDefinition[..., Any]
AnyDefinition = AnyTask | WorkflowDefinition[..., Any]

_log = logging.getLogger("littlehorse.workflow")

_CALL_SECONDS = 30
"""Deadline of each request."""


class DeploymentError(ValueError):
    """The definitions contradict each other, or those on the server."""


class _Registration(Workflow):
    """A compiled function in the form that `create_workflow_spec` takes."""

    def __init__(self, definition: WorkflowDefinition[..., Any], compiled: CompiledWorkflow) -> None:
        super().__init__(definition.name, lambda thread: None, release=definition.options.release)
        self.definition = definition
        self.compiled = compiled
        self.source = compiled.source
        self.raised: dict[str, Any] = {}
        """What it needs of the exceptions of its tasks, by the names of these (04/E-1547)."""

    def compile(self) -> PutWfSpecRequest:
        request = PutWfSpecRequest()
        request.CopyFrom(self.compiled.request)
        if (seconds := self.definition.options.retention_seconds) is not None:
            request.retention_policy.seconds_after_wf_termination = seconds
        if self.release is not None:
            set_release(request, self.release)
        if self.raised:
            schemas = schemas_of(request)
            for name, needed in self.raised.items():
                schemas["tasks"][name] |= {"raised": needed, "id": schemas["tasks"][name]["id"] + FOR_ALL_WORKERS}
            set_schemas(request, schemas)
        return request

    def compile_repeatably(self) -> PutWfSpecRequest:
        return self.compile()

    def check(self, config: LHConfig) -> None:
        """Raises CompileError unless a worker of a later version can load the code."""
        if (code := self.compiled.code) is None:
            return
        self._check_awaits(code.bundle, config)
        try:
            Program(code.bundle, code, shares_classes=False)
        except CannotExecute as error:
            function = inspect.unwrap(self.definition.function).__code__
            reason = f"workers of later versions could not continue the runs of this workflow. {error}"
            raise CompileError(reason, Location(function.co_filename, function.co_firstlineno)) from error
        if (place := self.compiled.worker_location) and (stored := self._stored(config)) and not needs_worker(stored):
            self.warn(
                f"Workflow {self.name} now needs a Python worker, because the server cannot execute "
                f"{shown_path(place.file)}:{place.line} by itself. Its new runs wait until `lh work` serves it"
            )

    def _check_awaits(self, bundle: Bundle, config: LHConfig) -> None:
        """Refuses a forgotten `await`. In code that is already deployed it is a warning, so that workers can start."""
        if not self.compiled.forgotten_awaits:
            return
        first, *others = self.compiled.forgotten_awaits
        stored = self._stored(config)
        if stored is None or not is_resumable(stored) or digests_in(activation_header(stored))[0] != bundle.code_digest:
            raise CompileError(first.reason, Location(first.file, first.line), others=others)
        for error in self.compiled.forgotten_awaits:
            self.warn(f"Workflow {self.name}: {error}")

    def register(self, config: LHConfig) -> None:
        """Registers the version with its code. Keeps the stored one while the servers or the rights are too old."""
        try:
            for name, function in self.compiled.steps.items():
                create_task_def(function, name, config, _CALL_SECONDS)
        except grpc.RpcError as error:
            advice = f"this principal and the workers need rights for the TaskDef {task_of_workflow(self.name)}"
            if error.code() is grpc.StatusCode.PERMISSION_DENIED and self._keeps_earlier_release(config, advice):
                return None
            raise
        if (code := self.compiled.code) is None:
            return create_workflow_spec(self, config, _CALL_SECONDS)
        if names := sorted(setting.name for setting in self.compiled.stored_settings):
            why = "it has no Python worker" if self.compiled.is_standalone else "its deployment needs them"
            self.warn(f"Workflow {self.name} stores this machine's values of {', '.join(names)}, because {why}")
        for text in (*shown_values(code.bundle, self.compiled.tasks, self.compiled.children), *self.compiled.warnings):
            self.warn(f"Workflow {self.name}: {text}")
        try:
            put = partial(put_with_code, bundle=code.bundle, config=config, timeout=_CALL_SECONDS)
            register_workflow(self, config, _CALL_SECONDS, put)
        except grpc.RpcError as error:
            if refusal_reason(error).code == "FROZEN_VARIABLE":
                advice = "Give the parameter a new name, or upgrade the servers"
                raise ExplainedRefusal(error, f"Workflow {self.name}: {error.details()}. {advice}") from error
            if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                raise
            advice = "a server runs an earlier release. Deploy again after all servers are upgraded"
            if not self._keeps_earlier_release(config, advice):
                raise DeploymentError(f"Workflow {self.name} cannot run yet, because {advice}") from error

    def warn_if_untrusted(self, config: LHConfig, lacks_shared_key: bool) -> bool:
        """Warns if the workers of the next release will not execute the latest version (03/E-2454); returns if it has.

        `lacks_shared_key` says that the workers are unlikely to have the key of this process.
        """
        if self.compiled.code is None or not needs_worker(self.compiled.request):
            return False
        with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
            workers = ExpectedWorkers(config, self.name, _CALL_SECONDS)
            for latest in workers.versions[-1:]:
                reason = workers.code_refusal(latest)
                if reason is None and lacks_shared_key and not (workers.have_reported or latest.code.deployer):
                    reason = "only a key in the home folder of this machine has signed it"
                if reason is not None:
                    self.warn(
                        f"Workflow {self.name}: workers with changed code will not continue the runs of this version, "
                        f"because {reason}. {workers.advice}"
                    )
                    return True
        return False

    def is_outdated(self, config: LHConfig) -> bool:
        """Returns whether the version of a newer release is known to be in force."""
        with ignoring(PERMISSION_DENIED):
            return self.release is not None and is_outdated(self.release, self._stored(config) or WfSpec())
        return False

    def _stored(self, config: LHConfig) -> Any:
        return _find(config.stub().GetLatestWfSpec, GetLatestWfSpecRequest(name=self.name))

    def _keeps_earlier_release(self, config: LHConfig, reason: str) -> bool:
        """Returns whether a version of an earlier release is in force, and warns if so."""
        stored = self._stored(config)
        if stored is None or is_resumable(stored):
            return False
        number = f"{stored.id.major_version}.{stored.id.revision}"
        self.warn(f"Workflow {self.name}: version {number} stays in force, because {reason}")
        return True


class Deployment:
    """Compiled workflows with everything they use. A listed task replaces one with the same name that they use.

    Raises CompileError for a function that cannot be deployed, and DeploymentError if two have the same name.
    """

    def __init__(self, definitions: Iterable[AnyDefinition | object]) -> None:
        listed = [it for each in definitions for it in task_methods(each) or [each]]
        self.tasks: dict[str, AnyTask] = {}
        """The user's tasks by name."""
        self._steps: dict[str, Callable[..., Any]] = {}
        self._workflows: dict[str, _Registration] = {}  # children before their parents
        for definition in listed:
            if isinstance(definition, WorkflowDefinition):
                self._add_workflow(definition, {})
            elif not isinstance(definition, TaskDefinition):
                raise TypeError(f"{definition!r} has neither @task nor @workflow")
        used, self.tasks = self.tasks, {}
        for definition in listed:
            if isinstance(definition, TaskDefinition):
                _require_same(self.tasks.setdefault(definition.name, definition), definition)
        self.tasks = used | self.tasks

    def _add_workflow(
        self, definition: WorkflowDefinition[..., Any], ancestors: dict[str, WorkflowDefinition[..., Any]]
    ) -> None:
        if (known := self._workflows.get(definition.name)) is not None:
            _require_same(known.definition, definition)
            return
        compiled, ancestors = definition.compile(), ancestors | {definition.name: definition}
        for child in compiled.children:
            if child.name in ancestors:
                _require_same(ancestors[child.name], child)
                _find_child_at_run_time(compiled.request, child.name)
            else:
                self._add_workflow(child, ancestors)
        for task in compiled.tasks:
            task.is_used_by_workflow = True
            _require_same(known_task := self.tasks.setdefault(task.name, task), task)
            self.tasks[task.name] = task if isinstance(known_task, TaskMethod) else known_task
        self._steps |= compiled.steps
        self._workflows[definition.name] = _Registration(definition, compiled)

    @property
    def workflows(self) -> list[WorkflowDefinition[..., Any]]:
        """The workflows, each after its children."""
        return [each.definition for each in self._workflows.values()]

    @property
    def limits(self) -> list[Limit]:
        """The limits in the options of all tasks and workflows."""
        definitions: list[AnyDefinition] = [*self.tasks.values(), *self.workflows]
        return [limit for definition in definitions for limit in definition.options.limits]

    @property
    def requests(self) -> dict[str, PutWfSpecRequest]:
        """The requests that register the workflows, by their names."""
        return {name: each.compile() for name, each in self._workflows.items()}

    @property
    def bundles(self) -> dict[str, Bundle]:
        """The frozen code of the workflows, by their names."""
        return {name: code.bundle for name, each in self._workflows.items() if (code := each.compiled.code)}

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
        return next((str(it.function.__module__).partition(".")[0] for it in reversed(self.workflows)), "")

    @property
    def release(self) -> int | None:
        """The release with which the tasks are registered."""
        releases = [each.release for each in self._workflows.values()] or [release_of_environment()]
        return max((each for each in releases if each is not None), default=None)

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

    def _record_raised(self, workflow: _Registration) -> None:
        if (code := workflow.compiled.code) is not None:
            family = [workflow]
            for each in family:
                family += (it for child in each.compiled.children if (it := self._workflows[child.name]) not in family)
            called = [self.tasks[task.name].function for each in family for task in each.compiled.tasks]
            called += (each.definition.function for each in family[1:])
            for form in code.forms:
                record_raised(form.bundle, workflow.compiled.exceptions, called, self.package)
                record_live(form.bundle, self.package)

    def _record_needed(self, workflow: _Registration) -> None:
        if (code := workflow.compiled.code) is not None:
            for name in (task.name for task in workflow.compiled.tasks if not task.is_external):
                if needed := needed_of_task(code.bundle, self.tasks[name].function, self.package):
                    workflow.raised[name] = needed

    def task_functions(self) -> TaskFunctions:
        """Returns all functions that workers execute, by the names of their TaskDefs."""
        for workflow in self._workflows.values():
            self._record_raised(workflow)
        tasks = {name: it for task in self.tasks.values() for name, it in as_mocked(task).task_functions().items()}
        compiled = [name for name, it in self._workflows.items() if PYTHON_RULES in it.compiled.request.thread_specs]
        served = [] if BUILT_IN_TASK in tasks else compiled
        built_in = BUILT_IN_STEPS if served else {}  # for the open runs of earlier releases
        return TaskFunctions(built_in | self._steps | tasks, dict.fromkeys(served, BUILT_IN_STEPS[BUILT_IN_TASK]))

    def register(self, config: LHConfig, replaced: Collection[str] = ()) -> None:
        """Registers everything. Unchanged definitions get no new version.

        The tasks in `replaced` may get another signature. Raises CompileError, DeploymentError and grpc.RpcError.
        """
        for workflow in self._workflows.values():
            workflow.check(config)
            self._record_raised(workflow)
            self._record_needed(workflow)
        is_current = not any(each.is_outdated(config) for each in self._workflows.values())
        had_key = bool(Trust.of(config, "").report().key_ids) if self._workflows else True
        for task in sorted(self.tasks.values(), key=lambda task: not task.is_external):
            if task.is_external:
                _check_external(task, config)
            elif put_with_schemas(task, config, _CALL_SECONDS, self.release, task.name in replaced):
                update_jobs(task, config)
            else:
                is_current = False
        for workflow in self._workflows.values():
            events = schemas_of(workflow.compiled.request).get("events", {})
            for request in workflow.compiled.definitions:
                _register_event_or_form(request, config, request.name in events)
            workflow.register(config)
        for workflow in reversed(self._workflows.values()):
            if workflow.warn_if_untrusted(config, not had_key and is_far_from_workers(config)):
                break
        for limit in self.limits if is_current else ():
            rpc_on(config.channel(), "PutLimit")(limit.to_message(), timeout=_CALL_SECONDS)


def deploy(*definitions: AnyDefinition, config: LHConfig | None = None, check: bool = False) -> None:
    """Registers workflows and tasks, with everything they use, as `lh deploy` does. Open runs keep their version.

    Raises CompileError or DeploymentError before anything is registered, and grpc.RpcError if the server refuses.

    Args:
        definitions: Functions with `@workflow` or `@task`.
        config: How to connect to the server; by default the settings of the environment.
        check: Whether an edit that would harm open runs raises DeploymentError. By default it is logged as a warning.
    """
    deployment, effective = Deployment(definitions), config or LHConfig()
    try:
        findings = deployment.check(effective, is_required=check)
        if findings.conflicts:
            raise DeploymentError("\n".join(findings.conflicts))
        if check and findings.harms:
            raise DeploymentError(findings.refusal("deploy without `check=True`"))
        for each in findings.warnings:
            _log.warning("%s", each)
        deployment.register(effective, findings.replaced_tasks)
    finally:
        if config is None:
            effective.close()


def _require_same(first: AnyDefinition, second: AnyDefinition) -> None:
    functions = [getattr(each.function, "__func__", each.function) for each in (first, second)]
    has_no_object = isinstance(first, TaskMethod) or isinstance(second, TaskMethod)
    if first.function != second.function and not (has_no_object and functions[0] is functions[1]):
        places = " and ".join(f"{each.__module__}.{each.__qualname__}" for each in (first, second))
        raise DeploymentError(f"{places} are both named {first.name}: give one of them another name with name=...")


def _find_child_at_run_time(request: PutWfSpecRequest, child: str) -> None:
    """Lets a workflow start itself or an ancestor, of which no version may exist when it is registered."""
    for thread in request.thread_specs.values():
        for node in thread.nodes.values():
            if node.run_child_wf.wf_spec_name == child:
                node.run_child_wf.wf_spec_var.literal_value.CopyFrom(VariableValue(str=child))


def _find(rpc: Callable[..., Any], id: Message) -> Any:
    """Returns a definition; None if the server has none."""
    with ignoring(NOT_FOUND):
        return rpc(id, timeout=_CALL_SECONDS)
    return None


def _register_event_or_form(request: Any, config: LHConfig, has_schema: bool) -> None:
    """Registers a definition. Other workflows may use the same event, so what they need of it is kept."""
    stub = config.stub()
    if isinstance(request, PutUserTaskDefRequest):
        stub.PutUserTaskDef(request, timeout=_CALL_SECONDS)
    elif isinstance(request, PutWorkflowEventDefRequest):
        if _find(stub.GetWorkflowEventDef, WorkflowEventDefId(name=request.name)) is None:  # it cannot be changed
            stub.PutWorkflowEventDef(request, timeout=_CALL_SECONDS)
    else:
        stub.PutExternalEventDef(_merged_event(request, config, has_schema), timeout=_CALL_SECONDS)


def _merged_event(
    request: PutExternalEventDefRequest, config: LHConfig, has_schema: bool
) -> PutExternalEventDefRequest:
    """Returns the request with the settings of the stored definition, and without a type if theirs differ.

    An event that `has_schema` but no type has one that the contract cannot declare.
    """
    stored = _find(config.stub().GetExternalEventDef, ExternalEventDefId(name=request.name))
    if stored is None:
        return request
    merged = PutExternalEventDefRequest(name=request.name, retention_policy=stored.retention_policy)
    for source in (request, stored):
        if source.HasField("correlated_event_config"):
            merged.correlated_event_config.CopyFrom(source.correlated_event_config)
    is_typed = request.HasField("content_type")
    has_same_type = request.content_type == stored.type_information if is_typed else not has_schema
    if stored.HasField("type_information") and has_same_type:
        merged.content_type.CopyFrom(stored.type_information)
    return merged


def _check_external(task: AnyTask, config: LHConfig) -> None:
    """Raises DeploymentError unless the server has a TaskDef that matches the declaration."""
    task_def = _find(config.stub().GetTaskDef, TaskDefId(name=task.name))
    if task_def is None:
        raise DeploymentError(
            f"The external task {task.name} has no TaskDef: let the program that executes it register one first"
        )
    try:
        check_declaration(task.implementation, task_def)
    except TaskSchemaMismatchException as error:
        raise DeploymentError(f"The external task {task.name} differs from its TaskDef. {error}") from error
