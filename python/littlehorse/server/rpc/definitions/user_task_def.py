"""PutUserTaskDef, GetUserTaskDef, GetLatestUserTaskDef, SearchUserTaskDef, DeleteUserTaskDef (02 section 5)."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse.model import (
    DeleteUserTaskDefRequest,
    GetLatestUserTaskDefRequest,
    PutUserTaskDefRequest,
    SearchUserTaskDefRequest,
    UserTaskDef,
    UserTaskDefId,
    UserTaskDefIdList,
)
from littlehorse.server.data_services import Call
from littlehorse.server.definitions import Kind, MetadataChange, deletion
from littlehorse.server.errors import missing
from littlehorse.server.rpc.definitions.deployment import deploy
from littlehorse.server.rpc.definitions.store_definition import store_once
from littlehorse.server.search.paging import by_name
from littlehorse.server.services import Services


def put(services: Services, call: Call, request: PutUserTaskDefRequest) -> UserTaskDef:
    """Stores the next version, or returns the latest one if nothing changed (02/UT-1, UT-2)."""
    serialized = request.SerializeToString()

    def evaluate() -> MetadataChange[UserTaskDef]:
        checked = services.engine.check("PutUserTaskDef", call.tenant, serialized, services.clock_ms())
        user_task_def = UserTaskDef.FromString(checked)
        key = services.definitions.key(Kind.USER_TASK_DEF, call.tenant, user_task_def.name, user_task_def.version)
        return store_once(services, call.tenant, key, user_task_def)

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: UserTaskDefId) -> UserTaskDef:
    """Returns the UserTaskDef of exactly this version, or NOT_FOUND (02/UT-3)."""
    stored = services.definitions.get(Kind.USER_TASK_DEF, call.tenant, request.name, request.version)
    if stored is None:
        raise missing("UserTaskDef", request.name, f"version {request.version}")
    return UserTaskDef.FromString(stored.value)


def get_latest(services: Services, call: Call, request: GetLatestUserTaskDefRequest) -> UserTaskDef:
    """Returns the highest version of a name, or NOT_FOUND (02/UT-3)."""
    stored = services.definitions.latest(Kind.USER_TASK_DEF, call.tenant, request.name)
    if stored is None:
        raise missing("UserTaskDef", request.name)
    return UserTaskDef.FromString(stored.value)


def search(services: Services, call: Call, request: SearchUserTaskDefRequest) -> UserTaskDefIdList:
    """Returns the ids of all versions of `name`, or of names that begin with `prefix`, or of all (02/S-1, S-2, S-3)."""
    page, bookmark = by_name(
        request, services, Kind.USER_TASK_DEF, call.tenant, name=request.name, prefix=request.prefix
    )
    ids = [UserTaskDefId(name=stored.name, version=stored.numbers[0]) for stored in page]
    return UserTaskDefIdList(results=ids, bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteUserTaskDefRequest) -> Empty:
    """Deletes one version, or NOT_FOUND (02/UT-3, D-1)."""
    name, version = request.id.name, request.id.version

    def evaluate() -> MetadataChange[Empty]:
        stored = services.definitions.get(Kind.USER_TASK_DEF, call.tenant, name, version)
        return deletion(stored, missing("UserTaskDef", name, f"version {version}", verb="provided"))

    return deploy(services, evaluate)
