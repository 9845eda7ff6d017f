"""PutTaskDef, GetTaskDef, SearchTaskDef, DeleteTaskDef (02 section 4)."""

from __future__ import annotations

from collections.abc import Callable

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._definitions.numbers import innermost, take_numbers
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, required
from littlehorse._server.errors import missing
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.ownership import require_owner
from littlehorse._server.rpc.definitions.store_definition import (
    check,
    delete_definition,
    expect_struct_defs,
    store_once,
)
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteTaskDefRequest,
    PutTaskDefRequest,
    SearchTaskDefRequest,
    TaskDef,
    TaskDefId,
    TaskDefIdList,
    VariableType,
)


def put(
    services: Services,
    call: Call,
    request: PutTaskDefRequest,
    extend: Callable[[MetadataChange[TaskDef]], None] = lambda _: None,
    widens: bool = False,
    replaces: bool = False,
    application: str = "",
) -> TaskDef:
    """Stores a TaskDef, or adds optional inputs and defaults to it. ALREADY_EXISTS if more differs (02/TD-2, TD-5).

    If it `replaces` the stored TaskDef, anything may differ (02/E-2440). If it `widens`, an input may change from INT
    to DOUBLE (02/E-1312). `extend` may add to the change. Only the task's owner may change it (02/E-4201).
    """
    key = services.definitions.key(Kind.TASK_DEF, call.tenant, request.name)

    def evaluate() -> MetadataChange[TaskDef]:
        stored = services.definitions.get(Kind.TASK_DEF, call.tenant, request.name)
        known = TaskDef.FromString(stored.value if stored and widens and not replaces else b"")
        adapted, widened = _with_stored_numbers(request, known)
        checked = TaskDef.FromString(check(services, call, "ReplaceTaskDef" if replaces else "PutTaskDef", adapted))
        for position in widened:
            innermost(checked.input_vars[position].type_def).primitive_type = VariableType.DOUBLE
        if stored is None:
            return store_once(services, call.tenant, key, checked)
        change = MetadataChange(checked)
        if checked != TaskDef.FromString(stored.value):
            change.put(key, checked.SerializeToString(deterministic=True), seen=stored)
            expect_struct_defs(services, call.tenant, checked, change)
        return change

    def extended() -> MetadataChange[TaskDef]:
        extend(change := evaluate())
        # A mere creation needs no owner: agents and the builder API create their claimed tasks with the contract's
        # PutTaskDef, which names no application.
        only_creates = len(change.writes) == 1 and change.expects.get(key) == 0
        if change.writes and not only_creates:
            require_owner(services, call, Ownership(kind="task", name=request.name, application=application), change)
        return change

    return deploy(services, extended)


def _with_stored_numbers(request: PutTaskDefRequest, stored: TaskDef) -> tuple[PutTaskDefRequest, list[int]]:
    """Gives each input the stored type if the two types differ only in INT and DOUBLE (02/E-1312).

    Returns the adapted request, and the positions of the inputs that must be widened to DOUBLE.
    """
    adapted, positions = PutTaskDefRequest(), []
    adapted.CopyFrom(request)
    for position, (new, old) in enumerate(zip(adapted.input_vars, stored.input_vars, strict=False)):
        if take_numbers(new.type_def, old.type_def):
            positions.append(position)
    return adapted, positions


def get(services: Services, call: Call, request: TaskDefId) -> TaskDef:
    """Returns the TaskDef, or NOT_FOUND (02/TD-4)."""
    stored = services.definitions.get(Kind.TASK_DEF, call.tenant, request.name)
    return TaskDef.FromString(required(stored, missing("TaskDef", request.name)).value)


def search(services: Services, call: Call, request: SearchTaskDefRequest) -> TaskDefIdList:
    """Returns the ids of TaskDefs whose name begins with `prefix`, ascending (02/S-1, S-2)."""
    page, bookmark = by_name(request, services, Kind.TASK_DEF, call.tenant, prefix=request.prefix)
    return TaskDefIdList(results=[TaskDefId(name=stored.name) for stored in page], bookmark=bookmark)


def delete(services: Services, call: Call, request: DeleteTaskDefRequest) -> Empty:
    """Deletes the TaskDef even if other definitions use it, or NOT_FOUND (02/TD-4, D-1)."""
    absent = missing("TaskDef", request.id.name, verb="provided")
    return delete_definition(services, call, Kind.TASK_DEF, request.id.name, absent=absent)
