"""PutTaskDefWithSchema and GetTaskDefSchema: the JSON Schemas of a task in Python (03/E-1249)."""

from __future__ import annotations

from littlehorse._connection.admin.definition_owners_pb2 import Release
from littlehorse._connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest, TaskDefSchema
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.errors import invalid
from littlehorse._server.rpc.definitions import task_def
from littlehorse._server.rpc.definitions.applications import require_admission
from littlehorse._server.rpc.definitions.deployment_history import DeploymentHistory
from littlehorse._server.rpc.definitions.ownership import owner_of
from littlehorse._server.rpc.definitions.releases import TaskRelease, release_in, with_release
from littlehorse._server.rpc.definitions.store_definition import check
from littlehorse._server.services import Services
from littlehorse.model import TaskDef, TaskDefId


def put(services: Services, call: Call, request: PutTaskDefWithSchemaRequest) -> TaskDef:
    """Stores a TaskDef like PutTaskDef, and its schemas in the same write, unless a higher release is in force."""
    if request.name != request.task_def.name:
        raise invalid("task_def must have the name of the request.")
    require_admission(services, call, request.application, request.key_proofs)
    given = check(services, call, "TaskDefSchema", request.schema)
    release = release_in(given, request.application)

    def add_schema(change: MetadataChange[TaskDef]) -> None:
        in_force = TaskRelease(services, call, request.name, request.application)
        history = DeploymentHistory(services, call, Release(kind="task", name=request.name, digest=request.digest))
        history.expect(change)
        is_outdated = release is not None and (in_force.highest or 0) > release
        is_later = (release or 0) > (in_force.highest or 0)
        is_own = owner_of(services, call, "task", request.name) in ("", request.application)  # others get a refusal
        if history.is_replaced or is_outdated or (is_own and in_force.has_later_sdk(given) and not is_later):
            change.writes.clear()
            change.response = task_def.get(services, call, TaskDefId(name=request.name))
            return
        value = with_release(given, in_force.highest) if release is None and in_force.highest else given
        stored = in_force.stored
        if stored is None or stored.value != value:
            change.put(services.definitions.key(Kind.TASK_DEF_SCHEMA, call.tenant, request.name), value, stored)
            owner = services.definitions.get(Kind.TASK_DEF, call.tenant, request.name)
            key = services.definitions.key(Kind.TASK_DEF, call.tenant, request.name)
            change.is_stale |= owner is None and key not in change.expects
            change.expects.setdefault(key, owner.version if owner else 0)

    return task_def.put(
        services,
        call,
        request.task_def,
        add_schema,
        widens=True,
        replaces=request.replaces,
        application=request.application,
    )


def get(services: Services, call: Call, request: TaskDefId) -> TaskDefSchema:
    """Returns the schemas, which are empty if the TaskDef has none. NOT_FOUND if there is no such TaskDef."""
    task_def.get(services, call, request)
    stored = services.definitions.get(Kind.TASK_DEF_SCHEMA, call.tenant, request.name)
    return TaskDefSchema.FromString(stored.value if stored else b"")
