"""Registers the events and forms of a workflow.

Several workflows may use the same event. Registering it again therefore keeps the settings of the stored definition, on
which the other workflows may rely.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from littlehorse.connection.reads import PERMISSION_DENIED, find
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    UserTaskDef,
    UserTaskDefId,
    WorkflowEventDefId,
)
from littlehorse.runs.story.run_data import Call
from littlehorse.runs.versions import Version

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow


def register_events_and_forms(call: Call, workflow: CompiledWorkflow) -> dict[str, int]:
    """Registers the events and forms, and returns the version of each form by name. Raises grpc.RpcError."""
    with_schemas = schemas_of(workflow.request).get("events", {})
    versions = {}
    for request in workflow.definitions:
        if isinstance(request, PutUserTaskDefRequest):
            form = _unchanged_form(call, workflow.request.name, request) or call("PutUserTaskDef", request)
            versions[request.name] = form.version
        else:
            _register_event(call, request, request.name in with_schemas)
    return versions


def _unchanged_form(call: Call, workflow: str, request: PutUserTaskDefRequest) -> UserTaskDef | None:
    """Returns the version of a form that the workflow already uses, if its fields and description are unchanged.

    The latest version of the form may be that of another workflow with a form of the same name (02/E-4261).
    """
    latest = find(call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=workflow), PERMISSION_DENIED)
    for node in Version(latest).nodes if latest else ():
        if node.user_task.user_task_def_name == request.name:
            id = UserTaskDefId(name=request.name, version=node.user_task.user_task_def_version)
            stored: UserTaskDef | None = find(call, "GetUserTaskDef", id, PERMISSION_DENIED)
            if stored and (stored.fields, stored.description) == (request.fields, request.description):
                return stored
    return None


def _register_event(
    call: Call, request: PutExternalEventDefRequest | PutWorkflowEventDefRequest, has_schema: bool
) -> None:
    """Registers an external event or a workflow event.

    `has_schema` says that the workflow has a JSON Schema for the content. If the request has no type nevertheless, the
    contract cannot express that type.
    """
    if isinstance(request, PutWorkflowEventDefRequest):
        if find(call, "GetWorkflowEventDef", WorkflowEventDefId(name=request.name)) is None:  # it cannot be changed
            call("PutWorkflowEventDef", request)
    else:
        stored = find(call, "GetExternalEventDef", ExternalEventDefId(name=request.name))
        call("PutExternalEventDef", request if stored is None else _merged(request, stored, has_schema))


def _merged(
    request: PutExternalEventDefRequest, stored: ExternalEventDef, has_schema: bool
) -> PutExternalEventDefRequest:
    """Returns the request with the settings of the stored definition.

    If the request and the stored definition disagree about the type, the result has no type, so that it accepts the
    events of both.
    """
    merged = PutExternalEventDefRequest(name=request.name, retention_policy=stored.retention_policy)
    for source in (request, stored):
        if source.HasField("correlated_event_config"):
            merged.correlated_event_config.CopyFrom(source.correlated_event_config)
    is_typed = request.HasField("content_type")
    has_same_type = request.content_type == stored.type_information if is_typed else not has_schema
    if stored.HasField("type_information") and has_same_type:
        merged.content_type.CopyFrom(stored.type_information)
    return merged
