"""PutUserTaskDef, GetUserTaskDef, GetLatestUserTaskDef, SearchUserTaskDef, DeleteUserTaskDef (02 section 5)."""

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
    DeleteUserTaskDefRequest,
    GetLatestUserTaskDefRequest,
    PutUserTaskDefRequest,
    SearchUserTaskDefRequest,
    UserTaskDef,
    UserTaskDefId,
    UserTaskDefIdList,
)


def put(services: Services, call: Call, request: PutUserTaskDefRequest) -> UserTaskDef:
    """Stores the next version, or returns the latest one if nothing changed (02/UT-1, UT-2)."""

    def evaluate() -> MetadataChange[UserTaskDef]:
        user_task_def = UserTaskDef.FromString(check(services, call, "PutUserTaskDef", request))
        key = services.definitions.key(Kind.USER_TASK_DEF, call.tenant, user_task_def.name, user_task_def.version)
        return store_once(services, call.tenant, key, user_task_def)

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: UserTaskDefId) -> UserTaskDef:
    """Returns the UserTaskDef of exactly this version, or NOT_FOUND (02/UT-3)."""
    stored = services.definitions.get(Kind.USER_TASK_DEF, call.tenant, request.name, request.version)
    absent = missing("UserTaskDef", request.name, f"version {request.version}")
    return UserTaskDef.FromString(required(stored, absent).value)


def get_latest(services: Services, call: Call, request: GetLatestUserTaskDefRequest) -> UserTaskDef:
    """Returns the highest version of a name, or NOT_FOUND (02/UT-3)."""
    stored = services.definitions.latest(Kind.USER_TASK_DEF, call.tenant, request.name)
    return UserTaskDef.FromString(required(stored, missing("UserTaskDef", request.name)).value)


def search(services: Services, call: Call, request: SearchUserTaskDefRequest) -> UserTaskDefIdList:
    """Returns the ids of all versions of `name`, or of names that begin with `prefix`, or of all (02/S-1, S-2, S-3)."""
    page, bookmark = by_name(
        request, services, Kind.USER_TASK_DEF, call.tenant, name=request.name, prefix=request.prefix
    )
    ids = [UserTaskDefId(name=stored.name, version=stored.numbers[0]) for stored in page]
    return UserTaskDefIdList(results=ids, bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteUserTaskDefRequest) -> Empty:
    """Deletes one version, or NOT_FOUND (02/UT-3, D-1)."""
    absent = missing("UserTaskDef", request.id.name, f"version {request.id.version}", verb="provided")
    return delete_definition(services, call, Kind.USER_TASK_DEF, request.id.name, request.id.version, absent=absent)
