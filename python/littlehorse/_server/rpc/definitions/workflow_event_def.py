"""PutWorkflowEventDef, GetWorkflowEventDef, SearchWorkflowEventDef, DeleteWorkflowEventDef (02 section 7)."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, required
from littlehorse._server.errors import missing
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.store_definition import check, delete_definition, store_once
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteWorkflowEventDefRequest,
    PutWorkflowEventDefRequest,
    SearchWorkflowEventDefRequest,
    WorkflowEventDef,
    WorkflowEventDefId,
    WorkflowEventDefIdList,
)


def put(services: Services, call: Call, request: PutWorkflowEventDefRequest) -> WorkflowEventDef:
    """Stores a WorkflowEventDef, or returns the stored one if it is equal. ALREADY_EXISTS if it differs (02/WE-1)."""
    key = services.definitions.key(Kind.WORKFLOW_EVENT_DEF, call.tenant, request.name)

    def evaluate() -> MetadataChange[WorkflowEventDef]:
        event_def = WorkflowEventDef.FromString(check(services, call, "PutWorkflowEventDef", request))
        return store_once(services, call.tenant, key, event_def)

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: WorkflowEventDefId) -> WorkflowEventDef:
    """Returns the WorkflowEventDef, or NOT_FOUND (05/E-10)."""
    stored = services.definitions.get(Kind.WORKFLOW_EVENT_DEF, call.tenant, request.name)
    return WorkflowEventDef.FromString(required(stored, missing("WorkflowEventDef", request.name)).value)


def search(services: Services, call: Call, request: SearchWorkflowEventDefRequest) -> WorkflowEventDefIdList:
    """Returns the ids of WorkflowEventDefs whose name begins with `prefix`, ascending (05/E-8)."""
    page, bookmark = by_name(request, services, Kind.WORKFLOW_EVENT_DEF, call.tenant, prefix=request.prefix)
    return WorkflowEventDefIdList(results=[WorkflowEventDefId(name=stored.name) for stored in page], bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteWorkflowEventDefRequest) -> Empty:
    """Deletes the WorkflowEventDef even if other definitions use it, or NOT_FOUND (05/E-10, 02/D-1)."""
    absent = missing("WorkflowEventDef", request.id.name, verb="provided")
    return delete_definition(services, call, Kind.WORKFLOW_EVENT_DEF, request.id.name, absent=absent)
