"""Compiles the workflows of a test once for all its scenarios.

A compiled workflow has frozen copies of its helper functions and constants. So it is compiled again if the test has
patched any of them.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import PurePath
from typing import Any

from littlehorse._definitions.spec_extensions import BROADCAST
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._text.class_names import class_name
from littlehorse._values.passing.sending import default_value
from littlehorse.durable.activation.program import Program
from littlehorse.durable.definitions import AnyTask, AnyWorkflow, TaskDefinition, WorkflowDefinition
from littlehorse.durable.discovery import task_below
from littlehorse.durable.format.nodes import HANDLE, RECEIVE
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.durable.mocks.replacements import record_fakes, task_behind
from littlehorse.model import ThreadSpec, VariableValue
from littlehorse.testing.in_memory.execution import Executor
from littlehorse.testing.in_memory.results import KnownResults, is_closed
from littlehorse.testing.in_memory.schemas import Schemas
from littlehorse.testing.patches import PatchedTasks, variables_of_program
from littlehorse.worker.task_definition import input_name


def _omissions(workflow: AnyWorkflow, thread: ThreadSpec) -> dict[str, VariableValue]:
    """Returns the values that the server gives to the inputs that a caller leaves out."""
    declared = {variable.var_def.name: variable.var_def for variable in thread.variable_defs}
    values = {}
    for parameter in workflow.signature.parameters.values():
        variable = declared[input_name(parameter)]
        if variable.HasField("default_value"):
            values[variable.name] = variable.default_value
        # The server also knows the simple defaults of a workflow that an application owns (03/E-1404, 04/E-4265).
        elif workflow.application and type(parameter.default) in (bool, int, float, str):
            values[variable.name] = default_value(parameter.default, parameter.annotation, variable.type_def)
    return values


class Version:
    """A compiled workflow. Raises CompileError."""

    def __init__(self, workflow: AnyWorkflow, shares_results: bool) -> None:
        compiled = workflow.in_python.compile()
        if compiled.code is None or compiled.source is None:
            raise TypeError(f"{workflow.name} is not a function with @workflow: test it with the fixture lh_server")
        if mistakes := (*compiled.forgotten_awaits, *compiled.shown_masks):
            raise mistakes[0]
        self.workflow = workflow
        self.program = Program(compiled.code.bundle, compiled.code)
        self.results = KnownResults(self.program) if shares_results and is_closed(self.program) else None
        """The results of activations that the scenarios share; None if each activation is executed."""
        self.validated_inputs: list[str] = schemas_of(compiled.request).get("validated_inputs", [])
        self.schemas = Schemas(compiled.request)
        self.tasks = {task.name: task for task in compiled.tasks}
        self.children = {child.name: child for child in (workflow, *compiled.children)}
        thread = compiled.request.thread_specs[compiled.request.entrypoint_thread_name]
        self.nodes = thread.nodes
        self.masked = {variable.var_def.name for variable in thread.variable_defs if variable.var_def.type_def.masked}
        self.omissions = _omissions(workflow.in_python, thread)
        self.caught = list(map(class_name, compiled.exceptions))
        self.targets = {node["target"] for node in self.program.facts["nodes"].values()}
        """The names of the tasks, workflows, events and forms that the workflow uses."""
        self._source = compiled.source
        names = {name for namespace in self.program.facts["namespaces"] for name in namespace["names"]}
        # Frozen code spells `module.NAME` as `module__NAME`.
        names |= {name.rpartition("__")[2] for name in names}
        self._globals = [
            (variables, name, variables[name])
            for variables in variables_of_program()
            for name in names & variables.keys()
            if not isinstance(variables[name], TaskDefinition) and task_behind(variables[name]) is None
        ]

    def is_outdated(self) -> bool:
        """Returns whether a global that the workflow uses has been replaced or changed since it was compiled."""
        is_patched = any(variables.get(name) is not value for variables, name, value in self._globals)
        return is_patched or self.program.is_changed

    def receives(self, event: str) -> bool:
        """Returns whether the workflow has a `receive` or a handler for an event."""
        nodes = self.program.facts["nodes"].values()
        return any(node["target"] == event and node["kind"] in (RECEIVE, HANDLE) for node in nodes)

    def is_broadcast(self, node_name: str) -> bool:
        """Returns whether a node is a `receive` that asks for a broadcast."""
        return any(mark.specific_failure == BROADCAST for mark in self.nodes[node_name].failure_handlers)

    def line_of(self, call: OpenCall) -> str:
        """Returns FILE:LINE of a call; empty if the source does not show it."""
        number = self.program.facts["nodes"][call.step.node_name]["place"]
        if number is None and call.step.call_path:
            number = call.step.call_path[-1]
        if number is None or number >= len(self._source.places):
            return ""
        place = self._source.places[number]
        return f"{PurePath(self._source.functions[place.function].file).name}:{place.line}"


class Catalog:
    """What the worlds of one test share: the compiled workflows, the patched tasks, and the executor of tasks."""

    def __init__(self, shares_results: bool = False) -> None:
        self._shares_results = shares_results
        self.executor = Executor()
        self._versions: dict[Callable[..., Any], Version] = {}
        self._patches: PatchedTasks | None = None

    @property
    def patches(self) -> PatchedTasks:
        """The variables of the program in which the test can replace tasks."""
        if self._patches is None:
            record_fakes(variables_of_program())
            self._patches = PatchedTasks()
        return self._patches

    def version(self, workflow: AnyWorkflow) -> Version:
        """Returns a workflow as a deployment would store it now. Raises CompileError."""
        version = self._versions.get(workflow.function)
        if version is None or version.workflow.name != workflow.name or version.is_outdated():
            record_fakes(variables_of_program())
            version = self._versions[workflow.function] = Version(workflow, self._shares_results)
            self._patches = PatchedTasks()  # the test may have imported further modules
        return version

    def targets_below(self, workflow: AnyWorkflow) -> set[str | None]:
        """Returns the `targets` of a workflow and of every workflow that it may start, at any depth."""
        family = [self.version(workflow)]
        for member in family:
            family += {self.version(child) for child in member.children.values()}.difference(family)
        return {target for member in family for target in member.targets}

    def task_of(self, value: object) -> AnyTask:
        """Returns the task that a test refers to, even if a mock has replaced it. Raises TypeError."""
        if issubclass(type(value), TaskDefinition):
            return value  # type: ignore[return-value]
        task = task_below(value) or self.patches.task_at(value)
        if task is None and isinstance(value, WorkflowDefinition):
            raise TypeError(f"{value!r} is not a task: replace a child with mock.patch, or find it with world.runs()")
        if task is None:
            raise TypeError(f"{value!r} is not a task: give a function with @task")
        return task
