"""Stores the schedules that a program declares, and finds the ones that it no longer declares (07/E-3210, E-3211)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import grpc

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.schedules import DEFAULT_OVERLAP, OVERLAPS, find_schedule_id
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.calls import keywords_as_inputs
from littlehorse._runs.declared.schemas import fetch_input_schema
from littlehorse._text.keys import id_of_key
from littlehorse._values.passing.sending import send_content
from littlehorse._values.readers.schema_values import unambiguous_input
from littlehorse.durable.definitions import AnyDefinition, TaskDefinition
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.declarers import declarer, has_declared, is_own_module
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.durable.discovery import module_level_definitions
from littlehorse.durable.schedule import Schedule
from littlehorse.exceptions import SerdeException
from littlehorse.model import GetLatestWfSpecRequest, TypeDefinition, VariableValue, WfSpec
from littlehorse.utils import with_escaped_json
from littlehorse.worker.task_definition import input_name


class _Declaration(NamedTuple):
    schedule: Schedule
    definition: AnyDefinition


class DeclaredSchedules:
    """The schedules that some tasks and workflows declare.

    Raises DeploymentError if two schedules have the same key, or if the inputs of a schedule do not fit its function.
    """

    def __init__(self, definitions: Iterable[AnyDefinition]) -> None:
        self._definitions = list(definitions)
        self._targets = {_workflow_name(definition): definition for definition in self._definitions}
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
        """Creates or updates the schedules, whose functions must be registered already.

        Raises DeploymentError and grpc.RpcError.
        """
        for schedule, definition in self._by_id.values():
            try:
                call(RPC.ChangeSchedule, _request(call, schedule, definition))
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.INVALID_ARGUMENT, PERMISSION_DENIED):
                    raise
                raise DeploymentError(f"The schedule {schedule.key} was refused: {error.details()}") from error

    def ownerships(self, stored: Iterable[admin.Schedule]) -> list[Ownership]:
        """Returns the schedules with their applications, under the ids that they have or will get."""
        ids = {id_of_key(row.schedule.id.id): row.schedule.id.id for row in stored}
        return [
            Ownership(kind="schedule", name=ids.get(id, schedule.to_message().id), application=definition.application)
            for id, (schedule, definition) in self._by_id.items()
        ]

    def removed(self, stored: Iterable[admin.Schedule], owners: Owners) -> list[str]:
        """Returns the ids of the schedules that the deployed functions have declared, and no longer do (02/E-4206)."""
        return [
            row.schedule.id.id
            for row in stored
            if row.schedule.id.id not in self and (target := self._targets.get(row.schedule.wf_spec_id.name))
            if has_declared(target, row.declared_by, owners.of("schedule", row.schedule.id.id))
        ]

    def takeovers(self, stored: Iterable[admin.Schedule], owners: Owners) -> Iterator[Problem]:
        """Yields a problem for each schedule that this deployment would take away from a function outside it."""
        for row in stored:
            id = row.schedule.id.id
            target = row.schedule.wf_spec_id.name
            if id not in self or target in self._targets:
                continue
            has_moved = owners.of("schedule", id) and is_own_module(row.declared_by, self._definitions)
            if not has_moved:
                text = f"it would be taken from {target}, which this deployment does not contain"
                advice = f"Give yours another key, or run `lh schedules delete {id}` first"
                yield Problem(f"schedule {id}", text, advice)

    def describe_ended_overlaps(self, stored: Iterable[admin.Schedule]) -> list[str]:
        """Returns a note for each stored schedule whose runs may overlap, and will wait for each other instead."""
        return [
            f"The runs of the schedule {schedule.key} no longer overlap: a start waits for the end of the previous "
            'run. To let them overlap, write overlap="allow".'
            for row in stored
            if row.schedule.id.id in self and OVERLAPS[row.options.overlap] == "allow"
            if (schedule := self._by_id[id_of_key(row.schedule.id.id)].schedule).overlap == DEFAULT_OVERLAP
        ]

    def describe_abandoned(self, stored: Iterable[admin.Schedule], owners: Owners) -> list[str]:
        """Returns a warning for each schedule that seems to have left this program's code, but is not ended."""
        applications = {"", *(definition.application for definition in self._definitions)}
        return [
            f"The schedule {row.schedule.id.id} of {row.schedule.wf_spec_id.name} is no longer declared in "
            f"{row.declared_by}, but it still exists. To end it: lh schedules delete {row.schedule.id.id}"
            for row in stored
            if row.declared_by and owners.of("schedule", row.schedule.id.id) in applications
            if row.schedule.id.id not in self and self._is_abandoned(row)
        ]

    def _is_abandoned(self, row: admin.Schedule) -> bool:
        """Returns whether a stored schedule that this deployment does not declare seems to have left the code.

        Returns False for the schedules of other programs, and for those in parts of this program that are not being
        deployed.
        """
        if (target := self._targets.get(row.schedule.wf_spec_id.name)) is not None:
            return not target.is_external
        imported = [schedule for found in module_level_definitions() for schedule in found.options.schedules]
        if any(id_of_key(schedule.key) == id_of_key(row.schedule.id.id) for schedule in imported):
            return False
        return is_own_module(row.declared_by, self._definitions)


def stored_schedules(call: Call) -> list[admin.Schedule]:
    """Returns the schedules of the tenant; none if the caller may not list them, or the server cannot."""
    with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
        return list(call(RPC.ListSchedules, admin.ListSchedulesRequest(exact=True)).schedules)
    return []


def _workflow_name(definition: AnyDefinition) -> str:
    return f"task-{definition.name}" if isinstance(definition, TaskDefinition) else definition.name


def _request(call: Call, schedule: Schedule, definition: AnyDefinition) -> admin.ChangeScheduleRequest:
    workflow = _workflow_name(definition)
    register_if_missing(call, workflow)
    request = schedule.to_message()
    request.id = find_schedule_id(call, schedule.key, request.id)
    request.declared_by = declarer(definition)
    request.application = definition.application
    request.target.wf_spec_name = workflow
    wf_spec = call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow))
    schema = fetch_input_schema(call, wf_spec)
    for name, value in _inputs(schedule, definition, wf_spec).items():
        request.target.variables[name].CopyFrom(unambiguous_input(value, name, schema))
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
            inputs[name] = with_escaped_json(send_content(value, types.get(name, TypeDefinition()), is_entrance=True))
        except (SerdeException, ValueError, TypeError) as error:
            raise DeploymentError(f"The schedule {schedule.key} cannot pass {name}: {error}") from error
    return inputs
