"""PutStructDef, ValidateStructDefEvolution, GetStructDef, SearchStructDef, DeleteStructDef (02 section 8)."""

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
    DeleteStructDefRequest,
    PutStructDefRequest,
    SearchStructDefRequest,
    StructDef,
    StructDefId,
    StructDefIdList,
    ValidateStructDefEvolutionRequest,
    ValidateStructDefEvolutionResponse,
)

LATEST = -1


def put(services: Services, call: Call, request: PutStructDefRequest) -> StructDef:
    """Stores a new version, or returns the latest one if nothing changed (02/SD-1)."""

    def evaluate() -> MetadataChange[StructDef]:
        struct_def = StructDef.FromString(check(services, call, "PutStructDef", request))
        key = services.definitions.key(Kind.STRUCT_DEF, call.tenant, struct_def.id.name, struct_def.id.version)
        return store_once(services, call.tenant, key, struct_def)

    return deploy(services, evaluate)


def validate_evolution(
    services: Services, call: Call, request: ValidateStructDefEvolutionRequest
) -> ValidateStructDefEvolutionResponse:
    """Returns whether a StructDef may evolve to another schema; stores nothing (02/SD-7)."""
    is_valid = services.engine.check_struct_def_evolution(call.tenant, request.SerializeToString())
    return ValidateStructDefEvolutionResponse(is_valid=is_valid)


def get(services: Services, call: Call, request: StructDefId) -> StructDef:
    """Returns the StructDef of this version (-1 = latest), or NOT_FOUND (02/SD-8)."""
    if request.version == LATEST:
        stored = services.definitions.latest(Kind.STRUCT_DEF, call.tenant, request.name)
    else:
        stored = services.definitions.get(Kind.STRUCT_DEF, call.tenant, request.name, request.version)
    absent = missing("StructDef", request.name, f"version {request.version}")
    return StructDef.FromString(required(stored, absent).value)


def search(services: Services, call: Call, request: SearchStructDefRequest) -> StructDefIdList:
    """Returns the ids of all versions of `name`, or of names that begin with `prefix`, or of all (02/S-1, S-2, S-3)."""
    page, bookmark = by_name(request, services, Kind.STRUCT_DEF, call.tenant, name=request.name, prefix=request.prefix)
    ids = [StructDefId(name=stored.name, version=stored.numbers[0]) for stored in page]
    return StructDefIdList(results=ids, bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteStructDefRequest) -> Empty:
    """Deletes one version, or NOT_FOUND (02/SD-8, D-1)."""
    absent = missing("StructDef", request.id.name, f"version {request.id.version}", verb="provided")
    return delete_definition(services, call, Kind.STRUCT_DEF, request.id.name, request.id.version, absent=absent)
