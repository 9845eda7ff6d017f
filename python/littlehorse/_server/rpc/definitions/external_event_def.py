"""PutExternalEventDef, GetExternalEventDef, SearchExternalEventDef, DeleteExternalEventDef (02 section 6)."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, required
from littlehorse._server.errors import missing
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.store_definition import check, delete_definition, expect_struct_defs
from littlehorse._server.rpc.runs.taken_events import forget_taken_events
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteExternalEventDefRequest,
    ExternalEventDef,
    ExternalEventDefId,
    ExternalEventDefIdList,
    PutExternalEventDefRequest,
    SearchExternalEventDefRequest,
)


def put(services: Services, call: Call, request: PutExternalEventDefRequest) -> ExternalEventDef:
    """Stores an ExternalEventDef, or returns the stored one if it is equal; replaces a different one (02/EE-1,
    EE-2)."""
    key = services.definitions.key(Kind.EXTERNAL_EVENT_DEF, call.tenant, request.name)

    def evaluate() -> MetadataChange[ExternalEventDef]:
        event_def = ExternalEventDef.FromString(check(services, call, "PutExternalEventDef", request))
        stored = services.definitions.get(Kind.EXTERNAL_EVENT_DEF, call.tenant, request.name)
        change = MetadataChange(event_def)
        if stored is None or ExternalEventDef.FromString(stored.value) != event_def:
            change.put(key, event_def.SerializeToString(deterministic=True), seen=stored)
            expect_struct_defs(services, call.tenant, event_def, change)
        return change

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: ExternalEventDefId) -> ExternalEventDef:
    """Returns the ExternalEventDef, or NOT_FOUND (05/E-7)."""
    stored = services.definitions.get(Kind.EXTERNAL_EVENT_DEF, call.tenant, request.name)
    return ExternalEventDef.FromString(required(stored, missing("ExternalEventDef", request.name)).value)


def search(services: Services, call: Call, request: SearchExternalEventDefRequest) -> ExternalEventDefIdList:
    """Returns the ids of ExternalEventDefs whose name begins with `prefix`, ascending (05/E-8)."""
    page, bookmark = by_name(request, services, Kind.EXTERNAL_EVENT_DEF, call.tenant, prefix=request.prefix)
    return ExternalEventDefIdList(results=[ExternalEventDefId(name=stored.name) for stored in page], bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteExternalEventDefRequest) -> Empty:
    """Deletes the ExternalEventDef even if other definitions use it, or NOT_FOUND (05/E-7, 02/D-1)."""
    absent = missing("ExternalEventDef", request.id.name, verb="provided")
    stored = required(services.definitions.get(Kind.EXTERNAL_EVENT_DEF, call.tenant, request.id.name), absent)
    if ExternalEventDef.FromString(stored.value).HasField("correlated_event_config"):
        forget_taken_events(services, call.tenant, request.id.name)
    return delete_definition(services, call, Kind.EXTERNAL_EVENT_DEF, request.id.name, absent=absent)
