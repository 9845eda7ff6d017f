"""Stores the schedules that a program declares, and finds the ones that it no longer declares (07/E-3210, E-3211)."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from importlib.machinery import PathFinder
from typing import NamedTuple

import grpc

from littlehorse.connection.admin import admin_pb2 as admin
from littlehorse.connection.admin.schedules import find_schedule_id
from littlehorse.connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, ignoring
from littlehorse.definitions.calls import keywords_as_inputs
from littlehorse.durable.definitions import AnyDefinition, TaskDefinition
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.durable.discovery import module_level_definitions
from littlehorse.durable.schedule import Schedule
from littlehorse.exceptions import SerdeException
from littlehorse.model import GetLatestWfSpecRequest, TypeDefinition, VariableValue, WfSpec
from littlehorse.text.class_names import stable_module_name
from littlehorse.text.keys import id_of_key
from littlehorse.utils import with_escaped_json
from littlehorse.values.passing.sending import send_content
from littlehorse.worker.task_definition import input_name


class _Declaration(NamedTuple):
    schedule: Schedule
    definition: AnyDefinition


class DeclaredSchedules:
    """The schedules of some tasks and workflows. Raises DeploymentError for a repeated key and for unfit inputs."""

    def __init__(self, definitions: Iterable[AnyDefinition]) -> None:
        self._definitions = list(definitions)
        self._by_id: dict[str, _Declaration] = {}
        for definition in self._definitions:
            for schedule in definition.options.schedules:
                self._add(schedule, definition)

    def _add(self, schedule: Schedule, definition: AnyDefinition) -> None:
        id = id_of_key(schedule.key)
        if id in self._by_id:
            first = self._by_id[id].definition.name
            raise DeploymentError(f"The schedule {schedule.key} is declared twice, for {first} and {definition.name}")
        try:
            definition.check_call((), schedule.inputs)
        except TypeError as error:
            raise DeploymentError(f"The schedule {schedule.key} cannot start {definition.name}: {error}") from None
        self._by_id[id] = _Declaration(schedule, definition)

    def __contains__(self, stored_id: object) -> bool:
        return isinstance(stored_id, str) and id_of_key(stored_id) in self._by_id

    @property
    def keys(self) -> list[str]:
        """The keys of the schedules."""
        return [schedule.key for schedule, _ in self._by_id.values()]

    def store(self, call: Call) -> None:
        """Creates or updates the schedules, after their definitions. Raises DeploymentError and grpc.RpcError."""
        for schedule, definition in self._by_id.values():
            try:
                call("ChangeSchedule", _request(call, schedule, definition))
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.INVALID_ARGUMENT, PERMISSION_DENIED):
                    raise
                raise DeploymentError(f"The schedule {schedule.key} was refused: {error.details()}") from error

    def describe_abandoned(self, call: Call) -> list[str]:
        """Returns a warning for each schedule that only an earlier release of this program has declared."""
        stored: Iterable[admin.Schedule] = ()
        with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
            stored = call("ListSchedules", admin.ListSchedulesRequest(exact=True)).schedules
        return [
            f"The schedule {row.schedule.id.id} of {row.schedule.wf_spec_id.name} is no longer declared in "
            f"{row.declared_by}, but it still exists. To end it: lh schedules delete {row.schedule.id.id}"
            for row in stored
            if row.declared_by and row.schedule.id.id not in self and self._is_abandoned(row)
        ]

    def _is_abandoned(self, row: admin.Schedule) -> bool:
        """Returns False for the schedules of other programs, and of the parts of this program that are not deployed."""
        if row.schedule.wf_spec_id.name in map(_workflow_name, self._definitions):
            return True
        imported = [schedule for found in module_level_definitions() for schedule in found.options.schedules]
        if any(id_of_key(schedule.key) == id_of_key(row.schedule.id.id) for schedule in imported):
            return False
        return row.declared_by in map(_module_name, self._definitions) or _is_imported_or_deleted(row.declared_by)


def _is_imported_or_deleted(module: str) -> bool:
    """Returns whether a module is imported, or is missing from an imported package. It imports nothing."""
    if module in sys.modules:
        return True
    package = module.rpartition(".")[0]
    while package and package not in sys.modules:
        module = package
        package = module.rpartition(".")[0]
    return bool(package) and PathFinder.find_spec(module, getattr(sys.modules[package], "__path__", [])) is None


def _module_name(definition: AnyDefinition) -> str:
    return stable_module_name(definition.__module__)


def _workflow_name(definition: AnyDefinition) -> str:
    return f"task-{definition.name}" if isinstance(definition, TaskDefinition) else definition.name


def _request(call: Call, schedule: Schedule, definition: AnyDefinition) -> admin.ChangeScheduleRequest:
    workflow = _workflow_name(definition)
    register_if_missing(call, workflow)
    request = schedule.to_message()
    request.id = find_schedule_id(call, schedule.key, request.id)
    request.declared_by = _module_name(definition)
    request.target.wf_spec_name = workflow
    wf_spec = call("GetLatestWfSpec", GetLatestWfSpecRequest(name=workflow))
    for name, value in _inputs(schedule, definition, wf_spec).items():
        request.target.variables[name].CopyFrom(value)
    return request


def _inputs(schedule: Schedule, definition: AnyDefinition, wf_spec: WfSpec) -> dict[str, VariableValue]:
    """Converts the inputs to the types of the workflow's variables. The server checks them against its schemas."""
    variables = wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs
    types = {variable.var_def.name: variable.var_def.type_def for variable in variables}
    inputs = {}
    names = {keyword: input_name(parameter) for keyword, parameter in definition.signature.parameters.items()}
    keywords = {names.get(keyword, keyword): value for keyword, value in schedule.inputs.items()}
    for name, value in keywords_as_inputs(keywords, wf_spec).items():
        try:
            inputs[name] = with_escaped_json(send_content(value, declared=types.get(name, TypeDefinition())))
        except (SerdeException, ValueError, TypeError) as error:
            raise DeploymentError(f"The schedule {schedule.key} cannot pass {name}: {error}") from error
    return inputs
