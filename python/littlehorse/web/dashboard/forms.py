"""Submits forms: converts the entered text to values, with the rules of `lh` (08/K-7), and calls the RPC.

A form sends only the fields that the user has changed. The other values are taken from the server, so that a value
that the page shortened or formatted is never written back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any
from zoneinfo import ZoneInfo

import grpc

from littlehorse.connection.admin.admin_pb2 import ChangeInboxTaskRequest, InboxTask
from littlehorse.model import (
    ASSIGNED,
    CANCELLED,
    DONE,
    UNASSIGNED,
    ExternalEventDef,
    GetLatestWfSpecRequest,
    StructDef,
    StructDefId,
    TypeDefinition,
    UserTaskRun,
    VariableDef,
    VariableType,
    VariableValue,
    WfSpec,
    WfSpecId,
)
from littlehorse.runs.story.declared_variables import declared_variables
from littlehorse.text.run_ids import is_run_name, run_id_of
from littlehorse.values.readers.timestamps import local_zone
from littlehorse.values.readers.variables import read_value
from littlehorse.web.dashboard.graph import inputs_of
from littlehorse.web.dashboard.response import RequestError
from littlehorse.web.dashboard.run_inputs import inputs_of_run
from littlehorse.web.dashboard.server_client import ServerClient
from littlehorse.web.dashboard.typed_value import type_of

# The field that contains the content of an event.
CONTENT = "content"


@dataclass(frozen=True, slots=True)
class FormField:
    """A field of a form: the title that the user sees, and its type."""

    title: str
    type: TypeDefinition
    is_required: bool = False


@dataclass(frozen=True, slots=True)
class FormInput:
    """The changed fields of a form.

    `texts` has the text of each field, or None for a field without a value; `zone` is the time zone of the page. `like`
    is the id of a run whose inputs apply to all other fields.
    """

    texts: Mapping[str, str | None]
    zone: str = "UTC"
    like: str = ""

    @classmethod
    def from_json(cls, content: Mapping[str, Any]) -> FormInput:
        """Reads the fields of a request. Raises RequestError."""
        texts, zone, like = content.get("texts"), content.get("zone", "UTC"), content.get("like", "")
        is_valid = isinstance(zone, str) and isinstance(like, str)
        if not (is_valid and isinstance(texts, dict) and all(isinstance(text, str | None) for text in texts.values())):
            raise RequestError(400, "bad request", "This is not a form: texts must have the text of each field.")
        return cls(texts, zone, like)

    def apply(
        self, client: ServerClient, fields: Mapping[str, FormField], values: Mapping[str, VariableValue]
    ) -> dict[str, VariableValue]:
        """Returns `values` with the changes of the user. Raises RequestError that names the first invalid field."""
        found = {name: value for name, value in values.items() if value.WhichOneof("value") is not None}
        for name, text in self.texts.items():
            if name not in fields:
                raise RequestError(409, "no field", f"There is no field “{name[:100]}” any more: reload the page.")
            found.pop(name, None)
            if text is not None:
                found[name] = self._read(client, fields[name], text)
        return found

    def _read(self, client: ServerClient, field: FormField, text: str) -> VariableValue:
        def struct_def(id: StructDefId) -> StructDef:
            found: StructDef = client.call("GetStructDef", id)
            return found

        is_plain = field.type.WhichOneof("defined_type") in (None, "primitive_type")
        has_times = not is_plain or field.type.primitive_type == VariableType.TIMESTAMP
        try:
            with local_zone(self._time_zone()) if has_times else nullcontext():
                return read_value(text, field.type, struct_def)
        except UnicodeEncodeError as error:
            raise _invalid(field, "it contains a damaged character: type it again") from error
        except ValueError as error:
            raise _invalid(field, str(error).rstrip(".")) from error

    def _time_zone(self) -> ZoneInfo:
        try:
            return ZoneInfo(self.zone)
        except (KeyError, ValueError, OSError) as error:
            raise ValueError(
                f"the server does not know the time zone {self.zone[:50]}: set Times to UTC, and write the time in UTC"
            ) from error


def _invalid(field: FormField, reason: str) -> RequestError:
    return RequestError(400, "INVALID_ARGUMENT", f"“{field.title}”: {reason}.")


def require_all(fields: Mapping[str, FormField], given: Iterable[str]) -> None:
    """Raises RequestError that names the required fields without a value."""
    missing = [f"“{field.title}”" for name, field in fields.items() if field.is_required and name not in given]
    if missing:
        verb = "is" if len(missing) == 1 else "are"
        raise RequestError(400, "INVALID_ARGUMENT", f"{' and '.join(missing)} {verb} needed.")


def _start(client: ServerClient, rpc: str, request: Any, form: FormInput) -> Any:
    """Starts a run, or creates a schedule."""
    if request.HasField("major_version"):
        id = WfSpecId(name=request.wf_spec_name, major_version=request.major_version, revision=request.revision)
        spec: WfSpec = client.call("GetWfSpec", id)
    else:
        spec = client.call("GetLatestWfSpec", GetLatestWfSpecRequest(name=request.wf_spec_name))
    fields = {
        declared.var_def.name: FormField(declared.var_def.name, type_of(declared.var_def), declared.required)
        for declared in inputs_of(spec)
    }
    if form.like and not is_run_name(form.like):
        raise RequestError(400, "no id", f"{form.like[:100]!r} is not an id of a run.")
    earlier = inputs_of_run(client, run_id_of(form.like)).values if form.like else {}
    values = form.apply(client, fields, {name: value for name, value in earlier.items() if name in fields})
    require_all(fields, values)
    for name, value in values.items():
        request.variables[name].CopyFrom(value)
    return client.call(rpc, request)


def _post_event(client: ServerClient, rpc: str, request: Any, form: FormInput) -> Any:
    """Posts an event. An event without a declared type can carry any value; the form then sends text."""
    definition: ExternalEventDef = client.call("GetExternalEventDef", request.external_event_def_id)
    declared = definition.type_information.return_type
    has_type = declared.WhichOneof("defined_type") is not None
    field = FormField("Content", declared if has_type else TypeDefinition(primitive_type=VariableType.STR), has_type)
    values = form.apply(client, {CONTENT: field}, {})
    require_all({CONTENT: field}, values)
    request.content.CopyFrom(values.get(CONTENT, VariableValue()))
    request.content.SetInParent()
    return client.call(rpc, request)


def _set_variable(client: ServerClient, rpc: str, request: Any, form: FormInput) -> Any:
    """Corrects a variable of a run, with a value of its declared type."""
    declared = declared_variables(client.call, request.wf_run_id, request.thread_run_number)
    if request.name not in form.texts:
        raise RequestError(400, "no value", f"Enter a new value for {request.name[:100]}.")
    request.value.CopyFrom(changed_values(client, declared.values(), form)[request.name])
    return client.call_admin(rpc, request)


def _rerun(client: ServerClient, rpc: str, request: Any, form: FormInput) -> Any:
    """Starts a new run from a step, with other values for the variables of its thread and of the first one."""
    threads = dict.fromkeys((0, request.thread_run_number)) if form.texts else ()
    declared = [declared_variables(client.call, request.wf_run_id, thread) for thread in threads]
    for name, value in changed_values(client, (one for thread in declared for one in thread.values()), form).items():
        request.variables[name].CopyFrom(value)
    return client.call_admin(rpc, request)


def changed_values(client: ServerClient, declared: Iterable[VariableDef], form: FormInput) -> dict[str, VariableValue]:
    """Returns the variables that the user has changed; an emptied one is NULL. Raises RequestError."""
    values = form.apply(client, {one.name: FormField(one.name, type_of(one)) for one in declared}, {})
    return {name: values.get(name, VariableValue()) for name in form.texts}


def _answer(client: ServerClient, rpc: str, request: Any, form: FormInput) -> Any:
    """Saves or completes a user task with its saved results and the changes of the user. Both claim the task."""
    found: InboxTask = client.call_admin("GetInboxTask", request.user_task_run_id)
    fields = {
        it.name: FormField(it.display_name or it.name, TypeDefinition(primitive_type=it.type), it.required)
        for it in found.form.fields
    }
    is_complete = rpc == "CompleteUserTaskRun"
    change = ChangeInboxTaskRequest(
        id=request.user_task_run_id,
        action=ChangeInboxTaskRequest.COMPLETE if is_complete else ChangeInboxTaskRequest.SAVE,
        user_id=request.user_id,
        results=form.apply(client, fields, {name: it for name, it in found.task.results.items() if name in fields}),
    )
    if is_complete and found.task.status in (ASSIGNED, UNASSIGNED):
        require_all(fields, change.results)
    try:
        reply = client.call_admin("ChangeInboxTask", change)
    except grpc.RpcError as error:
        if error.code() is grpc.StatusCode.FAILED_PRECONDITION:
            _require_available(client.call_admin("GetInboxTask", change.id).task, request.user_id)
        raise
    # The response is that of the RPC in the contract.
    return reply if is_complete else client.call_admin("GetInboxTask", change.id).task


def _require_available(task: UserTaskRun, user: str) -> None:
    """Raises RequestError, in the words of the inbox, if a task has ended or another user has it."""
    if task.status == CANCELLED:
        state = "was cancelled"
    elif task.status == DONE:
        state = f"was already done by {task.user_id or 'another user'}"
    elif task.status == ASSIGNED and user not in ("", task.user_id):
        state = f"was taken by {task.user_id}"
    else:
        return
    raise RequestError(409, "FAILED_PRECONDITION", f"This task {state}. Your input was not accepted.")


FORMS: dict[str, Callable[[ServerClient, str, Any, FormInput], Any]] = {
    "RunWf": _start,
    "ScheduleWf": _start,
    "PutExternalEvent": _post_event,
    "PutCorrelatedEvent": _post_event,
    "SetVariable": _set_variable,
    "RerunWfRun": _rerun,
    "SaveUserTaskRunProgress": _answer,
    "CompleteUserTaskRun": _answer,
}
