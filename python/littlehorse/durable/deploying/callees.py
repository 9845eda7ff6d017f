"""Binds a workflow to the deployed tasks and workflows of other programs that it calls (02/E-4204, E-4205).

Suppose that the shop's `checkout` calls `charge`, which the billing team deploys. The shop has only a description of
`charge`: an `@external_task` declaration, or some release of billing's package. That description may be out of date, so
a deployment compares it with the schemas on the server. It reports the differences that would break the call, and
records a *binding* in the new version of the caller:

* For a task, the binding has the schemas that the caller expects, with an `id` that makes the server pass them to the
  task's worker. The worker then renames fields for the caller, and declines a task that either side would misread.
* For a child workflow, the binding has the major version that fits the caller. Later revisions of that major version
  never break a caller.
"""

from __future__ import annotations

import json
from collections.abc import Container, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from inspect import Parameter
from typing import TYPE_CHECKING

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.compatibility import unadapted
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.versions import Version
from littlehorse._text.definition_names import folded_name
from littlehorse._values.notes.annotations import models_without_written_aliases
from littlehorse._values.schemas.comparison import Difference, Kind, differences
from littlehorse.durable.applications import application_of
from littlehorse.durable.definitions import AnyDefinition, AnyTask, AnyWorkflow
from littlehorse.durable.deploying.check import boundaries
from littlehorse.durable.deploying.check.boundaries import Schemas
from littlehorse.durable.deploying.check.exceptions import Caught, exception_changes, former_names, raised_by
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.task_schemas import FOR_ALL_WORKERS
from littlehorse.durable.options import RESULT
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import GetLatestWfSpecRequest, TaskDef, TaskDefId, WfSpec
from littlehorse.worker.compatibility.expected_schemas import result_differences
from littlehorse.worker.task import check_declaration
from littlehorse.worker.task_arguments import misplaced_parameters, missing_masks
from littlehorse.worker.task_definition import input_name

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow

_OWNER_OPTIONS = frozenset({"retries", "backoff", "timeout"})
_ADVICE = "Update your declaration or your copy of its package, or wait until its owner has deployed the change"


@dataclass
class Binding:
    """What a version records about the functions of other programs, and what is wrong with its calls."""

    tasks: dict[str, Schemas] = field(default_factory=dict)
    """The schemas that the version expects of each task, by task name."""
    major_versions: dict[str, int] = field(default_factory=dict)
    """The major version that the caller starts, by the name of the child workflow."""
    exception_aliases: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    """For each task, the classes that the caller catches, by the other names under which a worker may raise them."""
    problems: list[Problem] = field(default_factory=list)
    """The breaking changes, which a forced deployment accepts."""
    conflicts: list[str] = field(default_factory=list)
    """The errors that prevent even a forced deployment."""
    notes: list[str] = field(default_factory=list)


def is_foreign(callee: AnyDefinition, caller: AnyWorkflow) -> bool:
    """Returns whether another program deploys a function that a workflow calls."""
    return callee.is_external or callee.application not in ("", caller.application)


def task_def_conflict(task: AnyTask, task_def: TaskDef | None) -> str | None:
    """Returns why the TaskDef of another program does not fit the caller's description of the task, or None."""
    if not task.is_external:
        subject = f"The task {task.name} of the application {task.application}"
        if task_def is None:
            return f"{subject} is not deployed: deploy that application first"
        deployed = [variable.name for variable in task_def.input_vars]
        imported = _input_names(task)
        if imported != deployed[: len(imported)]:
            return f"{subject} takes ({', '.join(deployed)}), and not ({', '.join(imported)}). {_ADVICE}"
        return None
    if task_def is None:
        return f"The external task {task.name} has no TaskDef: let the program that executes it register one first"
    try:
        check_declaration(task.implementation, task_def)
    except TaskSchemaMismatchException as error:
        return f"The external task {task.name} differs from its TaskDef. {error}"
    return missing_masks(task.name, task.signature.parameters, task.options.masked & {RESULT}, task_def)


def _input_names(definition: AnyDefinition) -> list[str]:
    return [input_name(parameter) for parameter in definition.signature.parameters.values()]


class Callees:
    """The tasks and workflows of other programs that one workflow calls. Its methods raise grpc.RpcError.

    The callees in `skipped` are left out, because this deployment has yet to register them.
    """

    def __init__(
        self,
        call: Call,
        caller: AnyWorkflow,
        compiled: CompiledWorkflow,
        caught: Caught,
        skipped: Container[AnyDefinition],
    ) -> None:
        self._call = call
        self._caller = caller
        self._caught = caught
        self._tasks = [task for task in compiled.tasks if is_foreign(task, caller) and task not in skipped]
        self._children = [child for child in compiled.children if is_foreign(child, caller) and child not in skipped]
        self._expected = schemas_of(compiled.request) if self._tasks or self._children else {}
        self._readable_arguments = compiled.readable_arguments
        self._deployed_tasks: dict[str, Schemas] = {}
        self._binding = Binding()

    def bind(self) -> Binding:
        """Compares every callee with its definition on the server, and returns the result."""
        for task in self._tasks:
            self._bind_task(task)
        latest = {child.name: self._find_workflow(child.name) for child in self._children}
        of_children = {name: schemas for name, spec in latest.items() if spec and (schemas := schemas_of(spec))}
        defaulted = boundaries.defaulted_fields(self._binding.tasks, self._deployed_tasks)
        defaulted |= boundaries.defaulted_fields(self._expected.get("children", {}), of_children)
        for child in self._children:
            self._bind_child(child, latest[child.name], defaulted)
        self._find_lost_fields(defaulted)
        return self._binding

    def _find_workflow(self, name: str, major_version: int | None = None) -> WfSpec | None:
        request = GetLatestWfSpecRequest(name=name, major_version=major_version)
        found: WfSpec | None = find(self._call, RPC.GetLatestWfSpec, request)
        return found

    @cached_property
    def _in_force(self) -> Version:
        """The caller's latest stored version. The owners of its callees have checked their deployments against it."""
        return Version(self._find_workflow(self._caller.name) or WfSpec())

    def _bind_task(self, task: AnyTask) -> None:
        """Compares the caller's description of a task with the deployed schemas, and adds the task to the binding."""
        id = TaskDefId(name=task.name)
        task_def = find(self._call, RPC.GetTaskDef, id)
        if conflict := task_def_conflict(task, task_def):
            self._binding.conflicts.append(conflict)
            return
        assert task_def is not None, "a missing TaskDef is a conflict"
        readable = {parameter for name, parameter in self._readable_arguments if name == task.name}
        if task.is_external and (text := missing_masks(task.name, task.signature.parameters, readable, task_def)):
            self._binding.conflicts.append(f"{text}, or mask the argument in the workflow {self._caller.name}")
        stored = find(self._call, RPC.GetTaskDefSchema, id, PERMISSION_DENIED)
        if not (stored and stored.json):  # the task is in another language, or was never deployed
            self._check_without_schemas(task, task_def)
            return
        deployed = json.loads(stored.json)
        expected = boundaries.with_input_names(self._expected["tasks"][task.name], task_def)
        of_inputs = differences(expected["inputs"], deployed["inputs"])
        of_result = result_differences(deployed, expected)
        texts = list(_texts(of_inputs, of_result, harmless=(Kind.RENAMED, Kind.UNTYPED)))
        texts += boundaries.lost_defaults(expected, deployed)
        # A program without an application may have had an inexact declaration all along, and must keep working. It gets
        # only notes, unless a value could be lost or misread.
        is_loose = task.is_external and not self._caller.application
        if texts and is_loose and not _may_be_lost(of_inputs, of_result):
            where = f"Workflow {self._caller.name} declares the task {task.name} differently"
            self._binding.notes += [f"{where}: {text}" for text in texts]
            return
        if not is_loose:
            texts += _swapped_parameters(task, task_def)
        self._binding.problems += [Problem(f"task {task.name}", text, _ADVICE) for text in texts]
        recorded = {"id": FOR_ALL_WORKERS, **expected}
        if "application" in deployed and not is_loose:
            # The caller follows the task's owner in each of these options that its own declaration does not set.
            recorded["owner_options"] = sorted(
                _OWNER_OPTIONS.difference(task.given_options if task.is_external else ())
            )
        if task.is_external and self._caught:
            recorded["caught"] = list(self._caught)
        self._compare_exceptions(task, deployed)
        if aliases := former_names(self._caught, deployed.get("exceptions", {})):
            self._binding.exception_aliases[task.name] = aliases
        self._binding.tasks[task.name] = recorded
        self._deployed_tasks[task.name] = deployed

    def _check_without_schemas(self, task: AnyTask, task_def: TaskDef) -> None:
        """Checks the call of a task in another language, of which the server knows only the names and types."""
        order = ", ".join(variable.name for variable in task_def.input_vars)
        advice = f"Declare its parameters in the order ({order})"
        self._binding.problems += [
            Problem(f"task {task.name}", text, advice) for text in _swapped_parameters(task, task_def)
        ]
        for model in models_without_written_aliases(self._caller.signature.return_annotation):
            note = (
                f"Workflow {self._caller.name} returns the fields of {model.__name__} without their aliases. If a "
                "program in another language reads its result, add serialize_by_alias=True to the model_config"
            )
            if task.is_external and note not in self._binding.notes:
                self._binding.notes.append(note)

    def _compare_exceptions(self, callee: AnyDefinition, deployed: Schemas) -> None:
        """Reports the caught exceptions that have changed since the caller imported its copy of the callee."""
        if self._caught and "exceptions" in deployed and not callee.is_external:
            known = self._in_force.schemas.get("caught", {})  # the owner's deployments have checked these classes
            copied = {
                name: cls for name, cls in raised_by(callee).items() if application_of(name) == callee.application
            }
            problems = exception_changes(self._caught, copied, deployed["exceptions"], known.__contains__)
            self._binding.problems += [problem._replace(advice=_ADVICE) for problem in problems]

    def _find_lost_fields(self, defaulted: boundaries.Defaulted) -> None:
        """Reports the new fields that the caller would drop when it passes a task's result to another function.

        Nothing is reported if the caller's latest version expects the same schemas of these tasks. That version already
        loses the fields, so this deployment makes nothing worse.
        """
        lost = [
            problem
            for name, deployed in self._deployed_tasks.items()
            for problem in boundaries.passed_on_problems(name, self._binding.tasks[name], deployed, defaulted)
        ]
        if not lost:
            return
        before = self._in_force.schemas.get("tasks", {})
        parts = ((name, part) for name in self._binding.tasks for part in ("inputs", "result"))
        if any(before.get(name, {}).get(part) != self._binding.tasks[name][part] for name, part in parts):
            self._binding.problems += [problem._replace(advice=_ADVICE) for problem in lost]

    def _bind_child(self, child: AnyWorkflow, latest: WfSpec | None, defaulted: boundaries.Defaulted) -> None:
        """Chooses the major version of a child workflow that the caller will start.

        The latest major version is chosen if it fits the caller. Otherwise the caller keeps the major version that it
        already starts, if that version still fits. If neither fits, the result is a conflict.
        """
        where = f"Workflow {self._caller.name} starts {child.name}"
        if latest is None:
            self._binding.conflicts.append(f"{where}, which is not deployed: let its own program deploy it first")
            return
        texts = "; ".join(self._child_texts(child, latest, defaulted))
        if not texts:
            self._binding.major_versions[child.name] = latest.id.major_version
            self._compare_exceptions(child, schemas_of(latest))
            return
        # `texts` describes how the latest version differs, so the major version that is in use is tried instead.
        for started in self._in_force.children():
            earlier = self._find_workflow(child.name, started.major_version) if started.name == child.name else None
            if earlier is not None and not any(self._child_texts(child, earlier, defaulted)):
                self._binding.major_versions[child.name] = earlier.id.major_version
                number = Version(earlier).number
                self._binding.notes.append(f"{where} in version {number}, because the latest differs: {texts}")
                return
        self._binding.conflicts.append(f"{where}, which differs on the server: {texts}. {_ADVICE}")

    def _child_texts(self, child: AnyWorkflow, spec: WfSpec, defaulted: boundaries.Defaulted) -> Iterator[str]:
        """Describes each way in which a stored version of a child differs from what the caller expects."""
        deployed = schemas_of(spec)
        if not deployed:
            yield from _variable_texts(child, spec)
            return
        expected = self._expected["children"][child.name]
        of_result = result_differences(deployed, expected)
        if any(difference.kind is Kind.RENAMED for difference in of_result):
            of_result = unadapted(deployed["result"], expected["result"])
        yield from boundaries.lost_defaults(expected, deployed)
        # No worker stands between a parent and its child, so nothing would rename a field of an input.
        yield from _texts(differences(expected["inputs"], deployed["inputs"]), of_result, harmless=(Kind.UNTYPED,))
        yield from (
            problem.text for problem in boundaries.passed_on_problems(child.name, expected, deployed, defaulted)
        )


def _texts(of_inputs: list[Difference], of_result: list[Difference], harmless: tuple[Kind, ...]) -> Iterator[str]:
    """Describes what would be lost or misread. A caller may omit optional inputs, and ignore parts of the result."""
    for difference in of_inputs:
        if difference.kind not in (Kind.DEFAULTED, *harmless):
            yield difference.sentence("", "your code", "the deployed code")
    for difference in of_result:
        if difference.kind not in (Kind.DROPPED, *harmless):
            yield difference.sentence("result", "the deployed code", "your code")


def _may_be_lost(of_inputs: list[Difference], of_result: list[Difference]) -> bool:
    """Returns whether a call without a binding could lose or misread a value, and report no error."""
    is_dropped = any(difference.kind is Kind.DROPPED for difference in of_inputs)
    is_renamed = any(difference.kind is Kind.RENAMED for difference in (*of_inputs, *of_result))
    return is_dropped or is_renamed or boundaries.may_be_misread(of_inputs) or boundaries.may_be_misread(of_result)


def _swapped_parameters(task: AnyTask, task_def: TaskDef) -> Iterator[str]:
    return misplaced_parameters(_input_names(task), task_def)


def _variable_texts(child: AnyWorkflow, spec: WfSpec) -> Iterator[str]:
    """Compares a child's signature with the variables of a stored workflow that has no schemas.

    Only the names are compared, because the server checks the type of each value when the child starts.
    """
    variables = spec.thread_specs[spec.entrypoint_thread_name].variable_defs
    required = {variable.var_def.name for variable in variables if variable.required}
    given = set(_input_names(child))
    names = {variable.var_def.name for variable in variables}
    unused = {folded_name(name): name for name in sorted(names - given)}
    for parameter in child.signature.parameters.values():
        name = input_name(parameter)
        if name not in names and (meant := unused.get(folded_name(name))):
            given.add(meant)
            yield f"it has no variable {name}, but {meant}, so declare {_declaration(parameter, meant)}"
        elif name not in names:
            yield f"it has no variable {name}"
        for model in models_without_written_aliases(parameter.annotation):
            remedy = f"add serialize_by_alias=True to the model_config of {model.__name__}"
            yield f"it would get the fields of {parameter.name} without their aliases, so {remedy}"
    for name in sorted(required - given):
        example = Parameter("value", Parameter.KEYWORD_ONLY)
        yield f"it requires {name}" + ("" if name.isidentifier() else f", as in {_declaration(example, name)}")


def _declaration(parameter: Parameter, variable: str) -> str:
    """Returns the source of a parameter for a variable whose name differs from its own."""
    is_class = isinstance(parameter.annotation, type) and parameter.annotation is not Parameter.empty
    annotation = parameter.annotation.__name__ if is_class else "..."
    return f'`{parameter.name}: Annotated[{annotation}, LHType("{variable}")]`, with LHType from littlehorse.worker'
