"""Registers the events and forms of a workflow.

Several workflows may use the same event. Registering it again therefore keeps the settings of the stored definition, on
which the other workflows may rely.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.event_types import EventTypes, event_types, own_event_types
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._definitions.workflow_source import shown_path
from littlehorse._runs.versions import Version
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    UserTaskDef,
    UserTaskDefId,
    WfSpec,
    WorkflowEventDefId,
)

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow


def register_events_and_forms(call: Call, workflow: CompiledWorkflow) -> dict[str, int]:
    """Registers the events and forms, and returns the version of each form by name. Raises grpc.RpcError."""
    with_schemas = schemas_of(workflow.request).get("events", {})
    versions = {}
    for request in workflow.definitions:
        if isinstance(request, PutUserTaskDefRequest):
            form = _unchanged_form(call, workflow.request.name, request) or call(RPC.PutUserTaskDef, request)
            versions[request.name] = form.version
        else:
            _register_event(call, request, request.name in with_schemas)
    return versions


def choose_event_types(call: Call, workflow: CompiledWorkflow, warn: Callable[[str], None]) -> EventTypes | None:
    """Returns the types that the version gives to its events; None if it has none (05/E-6402).

    `warn` gets a text for each line that a shared type affects.
    """
    requests = [request for request in workflow.definitions if isinstance(request, PutExternalEventDefRequest)]
    if not requests or workflow.code is None:
        return None
    name = workflow.request.name
    latest: WfSpec | None = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name), PERMISSION_DENIED)
    has_shared_types = latest is not None and own_event_types(latest) is None
    keyed = {request.name for request in requests if request.HasField("correlated_event_config")}
    for event, place in workflow.untyped_events.items():
        shared: ExternalEventDef | None = find(call, RPC.GetExternalEventDef, ExternalEventDefId(name=event))
        if shared is None or not shared.type_information.HasField("return_type"):
            continue
        subject = f"Workflow {name}: {shown_path(place.file)}:{place.line}: the event {event}"
        if event in keyed:
            warn(f"{subject} needs a type, because the HTTP API converts it to that of another workflow")
        elif has_shared_types:
            warn(f"{subject} now arrives as it was sent, and no longer in the type of its shared definition")
    return event_types(requests, workflow.untyped_events)


def _unchanged_form(call: Call, workflow: str, request: PutUserTaskDefRequest) -> UserTaskDef | None:
    """Returns the version of a form that the workflow already uses, if its fields and description are unchanged.

    The latest version of the form may be that of another workflow with a form of the same name (02/E-4261).
    """
    latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow), PERMISSION_DENIED)
    for node in Version(latest).nodes if latest else ():
        if node.user_task.user_task_def_name == request.name:
            id = UserTaskDefId(name=request.name, version=node.user_task.user_task_def_version)
            stored: UserTaskDef | None = find(call, RPC.GetUserTaskDef, id, PERMISSION_DENIED)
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
        if find(call, RPC.GetWorkflowEventDef, WorkflowEventDefId(name=request.name)) is None:  # it cannot be changed
            call(RPC.PutWorkflowEventDef, request)
    else:
        stored = find(call, RPC.GetExternalEventDef, ExternalEventDefId(name=request.name))
        call(RPC.PutExternalEventDef, request if stored is None else _merged(request, stored, has_schema))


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
