"""Registers the events and forms of a workflow. Other workflows may use the same event, so what they need is kept."""

from __future__ import annotations

from littlehorse.connection.reads import find
from littlehorse.durable.compiler.spec.interfaces import DefinitionRequest
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    WorkflowEventDefId,
)
from littlehorse.runs.story.run_data import Call


def register_event_or_form(call: Call, request: DefinitionRequest, has_schema: bool) -> None:
    """Registers a definition. An event that `has_schema` but no type has one that the contract cannot declare."""
    if isinstance(request, PutUserTaskDefRequest):
        call("PutUserTaskDef", request)
    elif isinstance(request, PutWorkflowEventDefRequest):
        if find(call, "GetWorkflowEventDef", WorkflowEventDefId(name=request.name)) is None:  # it cannot be changed
            call("PutWorkflowEventDef", request)
    else:
        stored = find(call, "GetExternalEventDef", ExternalEventDefId(name=request.name))
        call("PutExternalEventDef", request if stored is None else _merged(request, stored, has_schema))


def _merged(
    request: PutExternalEventDefRequest, stored: ExternalEventDef, has_schema: bool
) -> PutExternalEventDefRequest:
    """Returns the request with the settings of the stored definition, and without a type if theirs differ."""
    merged = PutExternalEventDefRequest(name=request.name, retention_policy=stored.retention_policy)
    for source in (request, stored):
        if source.HasField("correlated_event_config"):
            merged.correlated_event_config.CopyFrom(source.correlated_event_config)
    is_typed = request.HasField("content_type")
    has_same_type = request.content_type == stored.type_information if is_typed else not has_schema
    if stored.HasField("type_information") and has_same_type:
        merged.content_type.CopyFrom(stored.type_information)
    return merged
