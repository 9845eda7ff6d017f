"""Registers workflows with everything that they use: tasks, events, forms, child workflows, limits and schedules.

A `Deployment` is used in three stages, which `deploy` shows together:

1. Creating it compiles the listed workflows, and collects the tasks and children that they call. This needs no server.
2. `check` reads from the server, and returns what the registration would do to open runs and to other programs.
3. `register` makes the claim of its `Plan`, and then writes the tasks, the workflows (children first), the limits and
   the schedules. Functions for which the server has a higher release are left as they are.

Workers take the functions that they execute from `task_functions`.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from contextvars import ContextVar

import grpc

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.trouble import is_connection_failure
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, PYTHON_RULES
from littlehorse._definitions.workflow_release import release_of_environment
from littlehorse._text.definition_names import event_name
from littlehorse.config import LHConfig
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.definitions import (
    AnyDefinition,
    AnyTask,
    AnyWorkflow,
    TaskDefinition,
    TaskMethod,
    WorkflowDefinition,
)
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.callees import is_foreign
from littlehorse.durable.deploying.check.exceptions import raised_by
from littlehorse.durable.deploying.check.findings import Findings
from littlehorse.durable.deploying.check.names import needed_of_task, record_raised, record_worker_supplied
from littlehorse.durable.deploying.check.worker_supplied_data import record_worker_supplied_data
from littlehorse.durable.deploying.events import choose_event_types, register_events_and_forms
from littlehorse.durable.deploying.job_options import update_jobs
from littlehorse.durable.deploying.limits import DeclaredLimits, SourceModule
from littlehorse.durable.deploying.plan import Plan
from littlehorse.durable.deploying.registration import DeploymentError, Registration
from littlehorse.durable.deploying.schedules import DeclaredSchedules
from littlehorse.durable.deploying.stored_code import is_far_from_workers
from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
from littlehorse.durable.deploying.task_schemas import is_unchanged, put_with_schemas
from littlehorse.durable.first_compiler.tasks import BUILT_IN_STEPS
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.mocks.replacements import as_mocked
from littlehorse.durable.serving.trust import Trust
from littlehorse.model import (
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    VariableValue,
)
from littlehorse.worker.step_workers import TaskFunctions
from littlehorse.worker.task_definition import task_methods

__all__ = ["Deployment", "DeploymentError", "deploy"]

_log = logging.getLogger("littlehorse.workflow")

_compiled: ContextVar[dict[AnyWorkflow, CompiledWorkflow] | None] = ContextVar("compiled workflows", default=None)


@contextlib.contextmanager
def compiling_once() -> Iterator[None]:
    """Lets the deployments of a block share their compiled workflows. The program must not change during the block."""
    token = _compiled.set({})
    try:
        yield
    finally:
        _compiled.reset(token)


def _compile(definition: AnyWorkflow) -> CompiledWorkflow:
    known = _compiled.get()
    if known is None:
        return definition.compile()
    if definition not in known:
        known[definition] = definition.compile()
    return known[definition]


class Deployment:
    """Compiled workflows, together with everything that they use.

    A task that is listed in `definitions` replaces a task of the same name that the workflows call.

    A program may import functions of other applications, and must not deploy these. So a function that belongs to an
    application is deployed and served only if that application is in `applications`, which defaults to the applications
    of the listed definitions (09/E-4231). A deployment that `is_local`, for `lh dev` or a test, includes the functions
    of all applications.

    Raises CompileError for a function that cannot be deployed, and DeploymentError if two functions have the same name.
    """

    def __init__(
        self,
        definitions: Iterable[AnyDefinition | object],
        applications: Collection[str] | None = None,
        *,
        is_local: bool = False,
    ) -> None:
        listed = [_require_definition(found) for given in definitions for found in task_methods(given) or [given]]
        self.is_local = is_local
        self._chosen = {definition.application for definition in listed} if applications is None else applications
        self.tasks: dict[str, AnyTask] = {}
        """The program's tasks by name, including its declarations of external tasks."""
        self.source = SourceModule()
        self.resets_release = False
        """Whether this deployment replaces a higher release, as `--reset-release` asks (02/E-5402)."""
        self.goes_back = False
        """Whether a person has chosen this code, so that it is deployed even if it was superseded (02/E-5404)."""
        self.prunes = False
        """Whether the applications lose the definitions that this deployment lacks."""
        self._steps: dict[str, Callable[..., object]] = {}
        self._workflows: dict[str, Registration] = {}  # children before their parents
        listed = list(filter(self.includes, listed))
        self._listed_workflows = {it.name: it for it in listed if isinstance(it, WorkflowDefinition)}
        for definition in listed:
            if isinstance(definition, WorkflowDefinition):
                self._add_workflow(definition, {})
        # Listed tasks replace those that the workflows call, except that an application's declaration replaces nothing.
        listed_tasks: dict[str, AnyTask] = {}
        for definition in listed:
            if isinstance(definition, TaskDefinition):
                _add_task(listed_tasks, definition)
        for name, task in listed_tasks.items():
            if not (task.is_external and task.application and name in self.tasks):
                self.tasks[name] = task
        _require_distinct({name for workflow in self._workflows.values() for name in workflow.compiled.written_events})

    def includes(self, definition: AnyDefinition) -> bool:
        """Returns False for an external workflow, and for what the program has imported from another application."""
        if isinstance(definition, WorkflowDefinition) and definition.is_external:
            return False
        return self.is_local or not definition.application or definition.application in self._chosen

    def _add_workflow(self, definition: AnyWorkflow, ancestors: dict[str, AnyWorkflow]) -> None:
        if definition.name in self._workflows:
            _require_same(self._workflows[definition.name].definition, definition)
            return
        compiled = _compile(definition)
        ancestors = ancestors | {definition.name: definition}
        for called in compiled.children:
            child = self._listed_workflows.get(called.name, called) if called.is_external else called
            if not self.includes(child):
                continue
            if child.name in ancestors:
                _require_same(ancestors[child.name], child)
                _find_child_at_run_time(compiled.request, child.name)
            else:
                self._add_workflow(child, ancestors)
        for task in filter(self.includes, compiled.tasks):
            task.is_used_by_workflow = True
            _add_task(self.tasks, task)
        self._steps |= compiled.steps
        self._workflows[definition.name] = Registration(definition, compiled)

    @property
    def workflows(self) -> list[AnyWorkflow]:
        """The workflows, each after its children."""
        return [workflow.definition for workflow in self._workflows.values()]

    @property
    def registrations(self) -> list[Registration]:
        """The workflows with the results of their compilation, in the same order."""
        return list(self._workflows.values())

    @property
    def definitions(self) -> list[AnyDefinition]:
        """The tasks and workflows that this deployment registers."""
        return [*(task for task in self.tasks.values() if not task.is_external), *self.workflows]

    @property
    def callees(self) -> list[AnyDefinition]:
        """The tasks and workflows that the workflows call, including those of other programs."""
        found: list[AnyDefinition] = []
        for workflow in self._workflows.values():
            found += [*workflow.compiled.tasks, *workflow.compiled.children]
        return found

    @property
    def applications(self) -> set[str]:
        """The applications whose definitions this deployment registers."""
        return {self.source.application, *(definition.application for definition in self.definitions)} - {""}

    @property
    def limits(self) -> DeclaredLimits:
        """The limits in the options of tasks and workflows, and in module variables. Raises DeploymentError."""
        return DeclaredLimits([*self.tasks.values(), *self.workflows], self.source)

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
        """The frozen code of each workflow, with the objects that cannot be stored, by workflow name."""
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
        """Returns what this deployment would do to open runs and to other programs. It writes nothing.

        `served` names further tasks that the program's workers execute. If a request fails, the findings usually say
        that the runs are `unchecked`. The grpc.RpcError is raised instead if the check `is_required`, if the
        deployment `prunes`, if the server cannot be reached, or if it refuses the request of an application.
        """
        from littlehorse.durable.deploying.check.comparison import DeploymentCheck
        from littlehorse.durable.deploying.check.task_bodies import misplaced_calls  # workers need neither

        self._describe_exceptions()
        findings = Findings()
        findings.notes += misplaced_calls(self.tasks.values())
        try:
            plan = Plan(self, config)
            findings.changes += plan.releases.describe()
            if plan.releases.is_superseded:
                return findings
            plan.check(findings)
            if self.is_local or not findings.conflicts:
                DeploymentCheck(self, config, plan, findings, served).run()
        except grpc.RpcError as error:  # counting needs rights of its own, and all shards
            is_refused = bool(self.applications) and error.code() is not grpc.StatusCode.UNAVAILABLE
            if is_required or self.prunes or is_refused or is_connection_failure(error.details() or ""):
                raise
            findings.unchecked = f"{error.details()}" if self._may_replace_code(config) else ""
        return findings

    def _may_replace_code(self, config: LHConfig) -> bool:
        """Returns False only if the server is known to have each function as it is here, or not at all."""
        stored = StoredDefinitions(calls_on(config.channel(), CALL_SECONDS))
        tasks = {name: task for name, task in self.tasks.items() if not task.is_external}
        stored.read_ahead(RPC.GetLatestWfSpec, self._workflows)
        stored.read_ahead(RPC.GetTaskDef, tasks)
        stored.read_ahead(RPC.GetTaskDefSchema, tasks)
        release = self.release
        return not (
            all(stored.is_missing(RPC.GetTaskDef, it) or is_unchanged(tasks[it], release, stored) for it in tasks)
            and all(workflow.is_new_or_stored(stored) for workflow in self._workflows.values())
        )

    def approve(
        self,
        config: LHConfig,
        override: str,
        served: Collection[str] = (),
        *,
        is_forced: bool = False,
        is_dev: bool = False,
    ) -> Findings:
        """Gives the verdict of `check`, which every entrance needs before it calls `register` (03/E-7650).

        Raises DeploymentError for a conflict, and unless it `is_forced`, for an edit that would break open runs or
        cannot be checked. The error has `override` as the way to force it. `lh dev` only logs these.
        """
        findings = self.check(config, served)
        if findings.conflicts and not is_dev:
            raise DeploymentError("\n".join(findings.conflicts))
        if findings.breaking_changes and not (is_forced or is_dev):
            raise DeploymentError(findings.refusal(override))
        if findings.unchecked:
            text = f"The open runs could not be checked: {findings.unchecked.removesuffix('.')}"
            if not (is_forced or is_dev):
                advice = "Try again with the right to read them, or when all shards answer"
                raise DeploymentError(f"{text}. Nothing was registered. {advice}. You can also {override}.")
            _log.warning("%s", text)
        if is_dev and (findings.conflicts or findings.breaking_changes):
            _log.warning(
                "`lh deploy` would refuse this edit. `lh dev` deploys it, although it may break your open runs"
            )
        for finding in (*findings.conflicts, *findings.breaking_changes):
            _log.warning("%s", finding)
        return findings

    def _descendants(self, workflow: Registration) -> list[Registration]:
        family = [workflow]
        for member in family:
            for child in member.compiled.children:
                if child.name in self._workflows and self._workflows[child.name] not in family:
                    family.append(self._workflows[child.name])
        return family[1:]

    def _record_raised(self, workflow: Registration) -> None:
        """Records in a workflow's bundle what its runs rely on outside their frozen code.

        That is the exception classes of its callees, and the worker-supplied functions and data. Later deployments
        compare their own code with this record.
        """
        if workflow.compiled.code is None:
            return
        descendants = self._descendants(workflow)
        tasks = [task for member in (workflow, *descendants) for task in member.compiled.tasks]
        called: list[object] = [self.tasks.get(task.name, task).function for task in tasks]
        called += [descendant.definition.function for descendant in descendants]
        record_raised(workflow.compiled.code.bundle, workflow.compiled.exceptions, called, self.package)
        record_worker_supplied(workflow.compiled.code.bundle, self.package)
        record_worker_supplied_data(workflow.compiled.code, self.package)

    def _record_needed(self, workflow: Registration) -> None:
        """Records for each task of a workflow which attributes of the task's exceptions the workflow may read."""
        code = workflow.compiled.code
        if code is None:
            return
        for task in (task for task in workflow.compiled.tasks if not task.is_external):
            function = self.tasks.get(task.name, task).function
            if needed := needed_of_task(code.bundle, function, self.package):
                workflow.raised[task.name] = needed

    def _describe_exceptions(self) -> None:
        """Records the exceptions that each workflow may raise for other applications, and may catch from them."""
        for workflow in self._workflows.values():
            if workflow.compiled.code is None:
                continue
            caller = workflow.definition
            callees: list[AnyDefinition] = []
            for member in (workflow, *self._descendants(workflow)):
                callees += [*member.compiled.tasks, *member.compiled.children]
            foreign = [callee for callee in callees if is_foreign(callee, caller)]
            if caller.application:
                workflow.exceptions = raised_by(caller, (callee for callee in callees if callee not in foreign))
            if any(callee.application for callee in foreign):
                workflow.record_caught(has_declarations=any(callee.is_external for callee in foreign))

    def task_functions(self) -> TaskFunctions:
        """Returns all functions that workers execute, by the names of their TaskDefs."""
        for workflow in self._workflows.values():
            self._record_raised(workflow)
        tasks = {name: it for task in self.tasks.values() for name, it in as_mocked(task).task_functions().items()}
        compiled = [
            name for name, workflow in self._workflows.items() if PYTHON_RULES in workflow.compiled.request.thread_specs
        ]
        served = [] if COMPUTING_TASK in tasks else compiled
        built_in = BUILT_IN_STEPS if served else {}  # for the open runs of earlier releases
        return TaskFunctions(built_in | self._steps | tasks, dict.fromkeys(served, BUILT_IN_STEPS[COMPUTING_TASK]))

    def register(self, config: LHConfig, replaced: Collection[str] = (), *, stores_schedules: bool = True) -> Plan:
        """Registers everything. Unchanged definitions get no new version.

        The tasks in `replaced` may get another signature. Raises CompileError, DeploymentError and grpc.RpcError.

        The check for a higher release is repeated between the steps, because another deployment may run at the same
        time.
        """
        self._describe_exceptions()
        plan = Plan(self, config)
        if not plan.releases.is_superseded:
            stored = StoredDefinitions(calls_on(config.channel(), CALL_SECONDS))
            stored.read_ahead(RPC.GetLatestWfSpec, self._workflows)
            for workflow in self._workflows.values():
                workflow.check(stored)
                self._record_raised(workflow)
                self._record_needed(workflow)
            plan.claim()
        if not plan.releases.is_superseded:  # another deployment may have made its claim in between
            self._register_functions(config, plan, replaced)
            plan.releases.compare()
        for text in plan.releases.describe():
            _log.warning("%s", text)
        plan.store_limits()
        if stores_schedules:
            plan.store_schedules()
        return plan

    def _register_functions(self, config: LHConfig, plan: Plan, replaced: Collection[str]) -> None:
        """Registers the tasks and workflows for which no higher release is in force."""
        # This is read before the registration, because signing may create a key that only this machine has.
        had_key = bool(Trust.of(config, "").report().key_ids) if self._workflows else True
        call = calls_on(config.channel(), CALL_SECONDS)
        self._register_tasks(config, plan, replaced)
        stored = StoredDefinitions(call)
        stored.read_ahead(RPC.GetLatestWfSpec, self._workflows)
        stored.read_ahead(RPC.GetTaskDef, self._steps)
        for workflow in self._workflows.values():
            if ("workflow", workflow.name) not in plan.releases.higher:
                workflow.form_versions = register_events_and_forms(stored, workflow.compiled)
                workflow.event_types = choose_event_types(stored, workflow.compiled, workflow.warn)
                plan.bind(workflow)
                workflow.register(config, stored, plan.releases.recorded.get(("workflow", workflow.name), b""))
        registered = StoredDefinitions(call)
        registered.read_ahead(RPC.ListWfSpecCode, self._workflows)
        lacks_shared_key = not (had_key or self.is_local) and is_far_from_workers(config)
        for workflow in reversed(self._workflows.values()):
            if workflow.warn_if_untrusted(config, registered, lacks_shared_key):
                break

    def _register_tasks(self, config: LHConfig, plan: Plan, replaced: Collection[str]) -> None:
        """Registers the tasks that have changed, and the first one.

        Even a write without a change waits until all shards have the earlier writes, which an interrupted deployment
        may have left behind (02/G-4).
        """
        own = (name for name, task in self.tasks.items() if not task.is_external)
        names = [name for name in own if ("task", name) not in plan.releases.higher]
        release = self.release
        stored = StoredDefinitions(calls_on(config.channel(), CALL_SECONDS))
        stored.read_ahead(RPC.GetTaskDef, names[1:])
        stored.read_ahead(RPC.GetTaskDefSchema, names[1:])
        stored.read_ahead(RPC.GetLatestWfSpec, (f"task-{name}" for name in names[1:]))
        for name in names:
            task = self.tasks[name]
            is_changed = not is_unchanged(task, release, stored)
            if is_changed:
                digest = plan.releases.recorded.get(("task", name), b"")
                put_with_schemas(task, config, CALL_SECONDS, release, name in replaced, digest)
            if is_changed or not stored.is_missing(RPC.GetLatestWfSpec, f"task-{name}"):
                update_jobs(task, config)


def deploy(
    *definitions: AnyDefinition, config: LHConfig | None = None, force: bool = False, rollback: bool = False
) -> None:
    """Registers workflows and tasks, with everything they use, as `lh deploy` does. Open runs keep their version.

    If a later deployment has superseded this code, it only logs that, so an old process can still start.

    Raises CompileError or DeploymentError before anything is registered, also for an edit that would break open runs,
    and grpc.RpcError if the server refuses.

    Args:
        definitions: Functions with `@workflow` or `@task`.
        config: How to connect to the server; by default the settings of the environment.
        force: Whether to deploy even if that breaks open runs.
        rollback: Whether to go back to this code if it was superseded, as `lh rollback` does. Never set it in a process
            that deploys whenever it starts.
    """
    deployment = Deployment(definitions)
    deployment.goes_back = deployment.resets_release = rollback
    effective = config or LHConfig()
    try:
        findings = deployment.approve(effective, "deploy with `force=True`", is_forced=force)
        for note in findings.notes:
            _log.warning("%s", note)
        for change in deployment.register(effective, findings.replaced_tasks).changes:
            _log.warning("%s", change)
    finally:
        if config is None:
            effective.close()


def _require_definition(value: object) -> AnyDefinition:
    if not isinstance(value, TaskDefinition | WorkflowDefinition):
        raise TypeError(f"{value!r} has neither @task nor @workflow")
    return value


def _add_task(tasks: dict[str, AnyTask], task: AnyTask) -> None:
    """Adds a task by name. The real task replaces another application's `@external_task` declaration of it."""
    known = tasks.setdefault(task.name, task)
    if known.application == task.application or not (known.is_external or task.is_external):
        _require_same(known, task)
    # A TaskMethod is a method without its object, so the same task with an object replaces it.
    may_have_object = isinstance(known, TaskMethod)
    if (known.is_external or may_have_object) and not task.is_external:
        tasks[task.name] = task


def _require_distinct(events: set[str]) -> None:
    """Raises DeploymentError if two event names in the source become the same name on the server."""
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
    """Makes a workflow look up a child by name when it starts that child, instead of at registration.

    A workflow needs this to start itself or an ancestor, which may have no version yet when it is registered.
    """
    for thread in request.thread_specs.values():
        for node in thread.nodes.values():
            if node.run_child_wf.wf_spec_name == child:
                node.run_child_wf.wf_spec_var.literal_value.CopyFrom(VariableValue(str=child))
