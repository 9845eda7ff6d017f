"""Describes forms for the page, and submits them.

A form sends only the fields that the user has changed. The other values are taken from the server, so that a value
that the page shortened or formatted is never written back.

| File | Job |
|---|---|
| `sources.py` | the schema of each kind of form |
| `fields.py` | the fields for a schema |
| `display.py` | these fields and their values for the page |
| `reading.py` | values from the texts of the page, or the problem of each field |
| `answers.py` | the answer to a user task, from what the page has shown |
| `refused_answers.py` | why the workflow has refused one |
| `switching.py` | the same input as JSON, or in fields |
| `files.py` | the files in a form |
| `markdown.py` | the notes of a user task |
| `signatures.py` | the signatures before it, and the values that have changed |
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import ListSchedulesRequest
from littlehorse._connection.admin.schedules import find_schedule_id, is_problem, start_now
from littlehorse._connection.reads import Call, ignoring
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import correct, events, rerun, schedules
from littlehorse._operations.refusal import OperationRefused
from littlehorse._runs.declared.schemas import fetch_version
from littlehorse._runs.declared.variables import declared_variables
from littlehorse._text.run_ids import is_run_name, run_id_of
from littlehorse._values.notes.senders import typed_by_person
from littlehorse._values.readers.durations import interval_ms
from littlehorse._web.dashboard.forms.answers import answer
from littlehorse._web.dashboard.forms.display import describe_fields
from littlehorse._web.dashboard.forms.fields import FormField
from littlehorse._web.dashboard.forms.reading import FormInput, Reading
from littlehorse._web.dashboard.forms.sources import (
    CONTENT,
    Form,
    correction_form,
    event_form,
    fetch_workflow,
    start_form,
    variables_form,
)
from littlehorse._web.dashboard.forms.switching import switched
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_inputs import RunInputs, inputs_of_run
from littlehorse._web.dashboard.run_pages import version_named
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    ExternalEvent,
    GetLatestWfSpecRequest,
    ScheduledWfRunId,
    VariableDef,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
    WfSpecId,
)

__all__ = [
    "FORMS",
    "FormField",
    "FormInput",
    "bulk_corrections",
    "changed_values",
    "delete_schedule",
    "switch_view",
    "view_event_form",
    "view_start_form",
]


def view_start_form(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the fields for the inputs of the workflow `name` in `version`, with the values of the run `like`."""
    form, earlier = _start_form(client, query), _earlier_inputs(client, query.text("like"))
    return {
        "fields": describe_fields(form, earlier.values, has_files=True),
        "uncopied": [name for name in form.fields if name in earlier.unknown],
    }


def view_event_form(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the field for the content of the event `name`, in the type that the run `run` expects."""
    form = event_form(client, query.required_text("name"), _run_id(query.text("run")))
    return {"field": describe_fields(form, {}, has_files=True)[0]}


def switch_view(client: ServerClient, query: Query, given: FormInput) -> dict[str, str | None]:
    """Returns the texts of the container `field` in its other view. The other parameters are those of its form."""
    is_start = bool(query.text("version"))
    name, run = query.required_text("name"), _run_id(query.text("run"))
    form = _start_form(client, query) if is_start else event_form(client, name, run)
    return switched(form, query.required_text("field"), given, _earlier_inputs(client, query.text("like")).values)


def _start_form(client: ServerClient, query: Query) -> Form:
    wf_spec = client.call(RPC.GetWfSpec, version_named(query.required_text("name"), query.required_text("version")))
    return start_form(fetch_workflow(client, wf_spec))


def _run_id(text: str) -> WfRunId | None:
    if text and not is_run_name(text):
        raise RequestError(400, "no id", f"{text[:100]!r} is not an id of a run.")
    return run_id_of(text) if text else None


def _earlier_inputs(client: ServerClient, like: str) -> RunInputs:
    id = _run_id(like)
    return RunInputs({}, []) if id is None else inputs_of_run(client, id)


def _start(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Starts a run. The inputs of the run `like` apply to all unchanged fields."""
    has_own_id = bool(request.id)
    if given.attempt and not has_own_id:
        request.id = given.attempt
    with _add_inputs(client, request, given).refusals():
        if has_own_id:
            return client.call(rpc, request)
        with ignoring(grpc.StatusCode.ALREADY_EXISTS):
            return client.call(rpc, request)
        return WfRun(id=WfRunId(id=request.id))


def _schedule(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Creates a schedule, with inputs like `_start`."""
    if request.id:
        request.id = find_schedule_id(client.call, request.id, request.id)
    with _add_inputs(client, request, given).refusals():
        return _listed(client.call, schedules.create(client.call, request))


def _change_schedule(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Changes a schedule. `cron` may be an interval, and an empty id or `run_id` stands for a new one."""
    request.id = find_schedule_id(client.call, request.id, request.id) or uuid.uuid4().hex
    if request.HasField("run_id"):
        start = start_now(client.call, request.id, request.run_id or uuid.uuid4().hex)
        if is_problem(start):
            raise RequestError(409, "FAILED_PRECONDITION", f"No run was started: {start.reason.rstrip('.')}.")
        return start
    try:
        if (every_ms := interval_ms(request.cron)) is not None:
            request.every_ms = every_ms
    except ValueError as error:
        raise RequestError(400, "INVALID_ARGUMENT", f"{error}.") from error
    if not request.HasField("target"):
        return _listed(client.call, schedules.change(client.call, request))
    with _add_inputs(client, request.target, given).refusals():
        try:
            return _listed(client.call, schedules.replace(client.call, request))
        except OperationRefused as error:
            raise RequestError(409, "FAILED_PRECONDITION", str(error)) from error


def delete_schedule(call: Call, id: ScheduledWfRunId) -> None:
    """Deletes a schedule, and returns once the lists lack it."""
    schedules.delete(call, id)
    _listed(call, None)


def _listed[T](call: Call, result: T) -> T:
    """Returns the result of a change once the lists of schedules have it. They are up to a second old otherwise."""
    with suppress(grpc.RpcError):  # the change has succeeded, even if the user may not list schedules
        call(RPC.ListSchedules, ListSchedulesRequest(limit=1, exact=True))
    return result


def _add_inputs(client: ServerClient, request: Any, given: FormInput) -> Reading:
    if request.HasField("major_version"):
        id = WfSpecId(name=request.wf_spec_name, major_version=request.major_version, revision=request.revision)
        spec: WfSpec = client.call(RPC.GetWfSpec, id)
    else:
        spec = client.call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=request.wf_spec_name))
    workflow = fetch_workflow(client, spec)
    earlier = _earlier_inputs(client, given.like)
    uncopied = [name for name in earlier.unknown if name not in given.texts]
    reading = Reading(_without_null(start_form(workflow), uncopied), given, earlier.values)
    for name, value in workflow.completed(reading.values).items():
        request.variables[name].CopyFrom(value)
    return reading


def _without_null(form: Form, names: Iterable[str]) -> Form:
    """Returns a form in which these fields do not pass None if they are required and stay empty."""
    changed = {name: replace(form.fields[name], is_nullable=False) for name in names if name in form.fields}
    return replace(form, fields={**form.fields, **changed})


def _post_event(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Posts an event. One with a key has the type that the run `like` expects."""
    run = request.wf_run_id if rpc == "PutExternalEvent" else _run_id(given.like)
    reading = Reading(event_form(client, request.external_event_def_id.name, run), given, {})
    request.content.CopyFrom(typed_by_person(reading.values.get(CONTENT, VariableValue())))
    request.content.SetInParent()
    with reading.refusals():
        if rpc == "PutCorrelatedEvent":
            return client.call(rpc, request)
        if request.HasField("node_run_position"):
            try:
                return events.answer_wait(client.call, request, given.since)
            except OperationRefused as error:
                raise RequestError(409, "FAILED_PRECONDITION", str(error)) from error
        request.guid = given.attempt
        with ignoring(grpc.StatusCode.ALREADY_EXISTS):
            return client.call(rpc, request)
        return ExternalEvent()


def _set_variable(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Corrects a variable of a run, with a value of its declared type."""
    declared = declared_variables(client.call, request.wf_run_id, request.thread_run_number)
    if request.name not in given.texts:
        raise RequestError(400, "no value", f"Enter a new value for {request.name[:100]}.")
    version = fetch_version(client.call, request.wf_run_id)
    reading = Reading(correction_form(client, declared.values(), version, given.texts), given, {})
    request.value.CopyFrom(reading.values.get(request.name, VariableValue()))
    with reading.refusals():
        return correct.execute(client.call, request)


def _rerun(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Starts a new run from a step, with other values for the variables of its thread and of the first one."""
    threads = dict.fromkeys((0, request.thread_run_number)) if given.texts else ()
    declared = [it for each in threads for it in declared_variables(client.call, request.wf_run_id, each).values()]
    version = fetch_version(client.call, request.wf_run_id)
    reading = Reading(correction_form(client, declared, version, given.texts), given, {})
    for name in given.texts:
        request.variables[name].CopyFrom(reading.values.get(name, VariableValue()))
    with reading.refusals():
        try:
            return rerun.execute(client.call, request).run
        except OperationRefused as error:
            raise RequestError(409, "FAILED_PRECONDITION", str(error)) from error


def changed_values(client: ServerClient, declared: Iterable[VariableDef], given: FormInput) -> dict[str, VariableValue]:
    """Returns the variables that the user has changed; an emptied one is NULL. Raises RequestError."""
    values = Reading(variables_form(client, declared), given, {}).values
    return {name: values.get(name, VariableValue()) for name in given.texts}


def bulk_corrections(
    client: ServerClient, declared: Iterable[VariableDef], version: WfSpec, given: FormInput
) -> dict[str, VariableValue]:
    """Like `changed_values`, for a repair that reruns the runs of a workflow."""
    values = Reading(correction_form(client, declared, version, given.texts), given, {}).values
    return {name: values.get(name, VariableValue()) for name in given.texts}


FORMS: dict[str, Callable[[ServerClient, AnyRpc, Any, FormInput], Any]] = {
    "RunWf": _start,
    "ScheduleWf": _schedule,
    "ChangeSchedule": _change_schedule,
    "PutExternalEvent": _post_event,
    "PutCorrelatedEvent": _post_event,
    "SetVariable": _set_variable,
    "RerunWfRun": _rerun,
    "SaveUserTaskRunProgress": answer,
    "CompleteUserTaskRun": answer,
}
