"""Implements PutLimit, GetLimit, ListLimits, DeleteLimit, PauseTask and ResumeTask. The machine applies the limits.

They are administrative RPCs. The subjects of a limit are the tasks or workflows to which it applies. The right to
change a TaskDef or WfSpec includes the right to limit it.

A limit comes either from a deployment, which sets `declared_by`, or from an operator. An operator may change the
numbers of any limit, but the subjects only if no application owns the limit. The pause of a task is a limit too.

Work that began before a limit has no permit yet. So a new limit is stored with `is_counting`, and a *count* then finds
that work (`jobs/limit_counter.py`). PutLimit counts for a short time itself, and leaves the rest to a background job.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from copy import copy
from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    DeleteLimitRequest,
    GetLimitRequest,
    Limit,
    ListLimitsRequest,
    ListLimitsResponse,
)
from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.task_queue_pb2 import PauseTaskRequest, ResumeTaskRequest
from littlehorse._definitions.limit_numbers import has_numbers, pause_of, subjects_of
from littlehorse._process.loggers import logger_of
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.jobs.limit_counter import CountState, LimitCount
from littlehorse._server.permissions import may_deploy_application
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.deployment_history import forget_deployments
from littlehorse._server.rpc.definitions.ownership import owner_of, require_owner
from littlehorse._server.rpc.principal import expect_grant
from littlehorse._server.services import Services
from littlehorse.model import (
    BOOL,
    DOUBLE,
    INT,
    PutTaskDefRequest,
    PutWfSpecRequest,
    TaskDef,
    VariableDef,
    VariableType,
    WfRunVariableAccessLevel,
    WfSpec,
)

logger = logger_of(__name__)

_NAME_LENGTH_MAX = 4_096
"""That of a workflow's name."""
_NAME = re.compile(f"[A-Za-z0-9][A-Za-z0-9-]{{0,{_NAME_LENGTH_MAX - 1}}}")

COUNT_SECONDS = 2.0
"""How long PutLimit counts earlier work before it leaves the rest to the job."""
STARTS_MAX = 100_000
"""Most starts in a period. The server remembers each of them until its period is over."""
SUBJECTS_MAX = 1_000
"""Most tasks or workflows that share a limit. A count reads the indexes of all of them together."""
PERIOD_MS_MAX = 366 * 24 * 3_600_000


def put(services: Services, call: Call, request: Limit) -> Limit:
    """Creates or replaces a limit (04/L-1). INVALID_ARGUMENT if it is ambiguous, or could have no effect.

    The response has `is_counting` if the server has not counted all work yet that began before the limit (04/L-10).
    """
    key = services.definitions.key(Kind.LIMIT, call.tenant, request.name)

    def evaluate() -> MetadataChange[Limit]:
        limit = Limit()
        change = MetadataChange(limit)
        _expect_right(services, call, request, change)
        _check_limit_name(request.name)
        for single in _per_subject(request):
            _check(single, _subject(services, call, single))
        before = services.definitions.get(Kind.LIMIT, call.tenant, request.name)
        former = Limit() if before is None else Limit.FromString(before.value)
        if before is not None:
            _expect_right(services, call, former, change)
        _expect_single(services, call, request, change)
        limit.CopyFrom(request)
        limit.ClearField("application")
        has_same_subjects = set(subjects_of(former)) == set(subjects_of(request))
        if request.declared_by:
            _require_owner(services, call, request, change)
        elif not has_same_subjects:
            _require_unowned(services, call, request.name, former, change)
        elif former.declared_by:  # an operator changes its numbers, until the next deployment
            limit.declared_by = former.declared_by
            limit.is_variable = former.is_variable
        limit.has_hashed_keys, limit.is_counting = True, _needs_count(former, request)
        if before is not None and not set(subjects_of(former)) <= set(subjects_of(limit)):
            # The limit loses a subject. Deleting it before the new write drops the permits that it has granted.
            change.delete(before)
        if limit != former:
            change.put(key, limit.SerializeToString(deterministic=True), before)
        return change

    limit = deploy(services, evaluate)
    if limit.is_counting:
        limit.is_counting = not _count(services, key)
    return _public(limit)


def _per_subject(limit: Limit) -> list[Limit]:
    """Returns a copy of a limit for each of its tasks or workflows (04/E-4211). Raises RpcError."""
    subjects = subjects_of(limit)
    if len(set(subjects)) < len(subjects) or len(subjects) > SUBJECTS_MAX:
        raise invalid(f"A limit can apply to {SUBJECTS_MAX:,} tasks or workflows, and names each of them once.")
    copies = [copy(limit) for _ in subjects]
    for single, (kind, name) in zip(copies, subjects, strict=True):
        setattr(single, kind, name)
    return copies


def _require_owner(services: Services, call: Call, limit: Limit, change: MetadataChange[Limit]) -> None:
    """Raises FAILED_PRECONDITION if another application owns the limit, or a function on which it is declared."""
    for kind, name in [("limit", limit.name), *subjects_of(limit)]:
        require_owner(services, call, Ownership(kind=kind, name=name, application=limit.application), change)


def _require_unowned(services: Services, call: Call, name: str, stored: Limit, change: MetadataChange[Limit]) -> None:
    """Raises FAILED_PRECONDITION if only the code of an application says which functions have a limit."""
    if owner := owner_of(services, call, "limit", name, change):
        (kind, first), *others = subjects_of(stored)
        flags = " ".join([f"--{kind} {first}", *(f"--shared-with {other}" for _, other in others)])
        advice = (
            f"To change its numbers, name all its functions: {flags}" if first else "Deploy it to restore the limit"
        )
        raise RpcError(Code.FAILED_PRECONDITION, f"The limit {name} belongs to the application {owner}. {advice}.")


def _needs_count(former: Limit, limit: Limit) -> bool:
    """Returns whether work may lack a permit of the changed limit, or request its permits in another order now."""

    def scope(limit: Limit) -> tuple[object, ...]:
        return set(subjects_of(limit)), limit.by, limit.when_full == Limit.REFUSE, has_numbers(limit)

    return has_numbers(limit) and (former.is_counting or not former.has_hashed_keys or scope(former) != scope(limit))


def _count(services: Services, key: bytes) -> bool:
    """Counts the work of a limit for a short time; returns whether that was enough. The job continues otherwise."""
    until = time.monotonic() + COUNT_SECONDS
    try:
        entry = services.engine.meta_get(key)
        if entry is None or not Limit.FromString(entry[1]).is_counting:
            return True
        count = LimitCount(services, key, *entry)
        state = count.step()
        while state is CountState.CONTINUES and time.monotonic() < until:
            state = count.step()
        if state is CountState.ENDED:
            return True
    except RpcError as error:
        # The error is only logged: the limit is stored, so the call has succeeded.
        logger.info("the count for a limit is interrupted, and continues later: %s", error)
    services.wake_jobs()
    return False


def _public(limit: Limit) -> Limit:
    """Removes what only the server needs from a stored limit."""
    limit.ClearField("has_hashed_keys")
    return limit


def get(services: Services, call: Call, request: GetLimitRequest) -> Limit:
    """Returns a limit, or NOT_FOUND."""
    return _public(Limit.FromString(_stored(services, call, request.name).value))


def list_all(services: Services, call: Call, _request: ListLimitsRequest) -> ListLimitsResponse:
    """Returns the limits of the tenant by name."""
    stored = services.definitions.all(Kind.LIMIT, call.tenant)
    return ListLimitsResponse(limits=[_public(Limit.FromString(limit.value)) for limit in stored])


def delete(services: Services, call: Call, request: DeleteLimitRequest) -> Empty:
    """Deletes a limit, or NOT_FOUND. What waits because of it continues."""

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        stored = services.definitions.get(Kind.LIMIT, call.tenant, request.name)
        _expect_right(services, call, Limit() if stored is None else Limit.FromString(stored.value), change)
        change.delete(_stored(services, call, request.name))
        forget_deployments(services, call, "limit", request.name, change)
        return change

    return deploy(services, evaluate)


def pause_task(services: Services, call: Call, request: PauseTaskRequest) -> Empty:
    """Stores a limit that admits no attempt (04/E-3200), or NOT_FOUND.

    If the task has other limits, a count lets its queued attempts give their permits back (04/E-8200).
    """
    pause = pause_of(request.task)
    pause.has_hashed_keys = True
    key = services.definitions.key(Kind.LIMIT, call.tenant, pause.name)

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        _expect_right(services, call, pause, change)
        require_task(services, call, request.task)
        if services.definitions.get(Kind.LIMIT, call.tenant, pause.name) is None:
            limits = (Limit.FromString(it.value) for it in services.definitions.all(Kind.LIMIT, call.tenant))
            pause.is_counting = any(has_numbers(it) and ("task", pause.task) in subjects_of(it) for it in limits)
            change.put(key, pause.SerializeToString(deterministic=True), seen=None)
        return change

    deploy(services, evaluate)
    if pause.is_counting:
        _count(services, key)
    return Empty()


def resume_task(services: Services, call: Call, request: ResumeTaskRequest) -> Empty:
    """Deletes the pause of a task, if it has one. NOT_FOUND if there is neither a pause nor a task."""
    pause = pause_of(request.task)

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        _expect_right(services, call, pause, change)
        stored = services.definitions.get(Kind.LIMIT, call.tenant, pause.name)
        if stored is None:
            require_task(services, call, request.task)
        else:
            change.delete(stored)
        return change

    return deploy(services, evaluate)


def _check_limit_name(name: str) -> None:
    """Raises INVALID_ARGUMENT unless a workflow could have the name. Earlier limits may also end with a hyphen."""
    if not _NAME.fullmatch(name):
        advice = f"use letters, digits and hyphens, at most {_NAME_LENGTH_MAX}"
        raise invalid(f"{name[:100]!r} is not a valid name of a limit: {advice}.")


def require_task(services: Services, call: Call, name: str) -> None:
    """Raises NOT_FOUND unless a TaskDef has this name."""
    stored = services.definitions.get(Kind.TASK_DEF, call.tenant, name)
    required(stored, not_found(f"Couldn't find the task {name[:100]!r}."))


def _stored(services: Services, call: Call, name: str) -> StoredDefinition:
    stored = services.definitions.get(Kind.LIMIT, call.tenant, name)
    return required(stored, not_found(f"Couldn't find the limit {name[:100]!r}."))


def _expect_right(services: Services, call: Call, limit: Limit, change: MetadataChange[Any]) -> None:
    """Requires the right to change what the limit concerns. Raises PERMISSION_DENIED."""
    for kind, name in subjects_of(limit)[:SUBJECTS_MAX]:
        owner = owner_of(services, call, kind, name, change)
        if owner and may_deploy_application(services, call, owner):
            continue
        if kind == "workflow":
            expect_grant(services, call, "PutWfSpec", PutWfSpecRequest(name=name), change)
        else:
            expect_grant(services, call, "PutTaskDef", PutTaskDefRequest(name=name), change)


def _subject(services: Services, call: Call, limit: Limit) -> dict[str, VariableDef]:
    """Returns the inputs of the TaskDef, or the variables of the WfSpec. Raises INVALID_ARGUMENT if there is none."""
    if bool(limit.task) == bool(limit.workflow):
        raise invalid("A limit applies to either a task or a workflow: give the name of one of them.")
    if limit.task:
        stored = services.definitions.get(Kind.TASK_DEF, call.tenant, limit.task)
        if stored is None:
            raise invalid(f"There is no TaskDef '{limit.task}'.")
        return {variable.name: variable for variable in TaskDef.FromString(stored.value).input_vars}
    stored = services.definitions.latest(Kind.WF_SPEC, call.tenant, limit.workflow)
    if stored is None:
        raise invalid(f"There is no WfSpec '{limit.workflow}'.")
    wf_spec = WfSpec.FromString(stored.value)
    variables = wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs
    # A run has no values of its own for inherited variables.
    own = [variable for variable in variables if variable.access_level != WfRunVariableAccessLevel.INHERITED_VAR]
    return {variable.var_def.name: variable.var_def for variable in own}


def _check(limit: Limit, values: dict[str, VariableDef]) -> None:
    """Raises INVALID_ARGUMENT for unknown inputs or variables, and for a limit without effect."""
    for name in filter(None, (limit.by, limit.priority_by, limit.fair_by, limit.weight_by)):
        _require_known(limit, name, values)
    _check_numbers(limit)
    if limit.weight_by:
        _check_weight(limit, values[limit.weight_by])
    if limit.priority_by and limit.HasField("priority"):
        raise invalid("The priority is either a number or the name of an input, not both.")
    if limit.priority_by and _type(values[limit.priority_by]) not in (INT, DOUBLE, BOOL):
        raise invalid(f"{limit.priority_by} cannot be a priority: it is not an INT, DOUBLE or BOOL.")
    if limit.task and limit.HasField("priority"):
        raise invalid(
            f"All tasks of {limit.task} would have the same priority: name the input that has it, or give the number "
            "to a workflow."
        )
    if not (has_numbers(limit) or _has_priority(limit) or limit.fair_by):
        raise invalid(
            "The limit would have no effect: say how many may run or start, or in which order tasks are executed."
        )


def _check_numbers(limit: Limit) -> None:
    """Raises INVALID_ARGUMENT if nothing could ever start."""
    if limit.HasField("running") and not limit.running:
        raise invalid("With running = 0, nothing could ever start. To hold a task back for a while, pause it.")
    if bool(limit.starts) != (limit.period_ms > 0) or limit.period_ms < 0:
        raise invalid("A number of starts and its period must be given together.")
    if (limit.starts > STARTS_MAX and not limit.weight_by) or limit.period_ms > PERIOD_MS_MAX:
        raise invalid(f"A limit can have {STARTS_MAX} starts in a period of up to 366 days: choose a shorter period.")
    if limit.by and not has_numbers(limit):
        raise invalid(f"The limit would not use {limit.by}: say how many of each value may run or start.")
    if limit.when_full != Limit.WAIT and not (limit.workflow and has_numbers(limit)):
        raise invalid("Only runs of a workflow can be refused or replaced, if their number is limited. Tasks wait.")
    if limit.when_full == Limit.REPLACE and not limit.HasField("running"):
        raise invalid("A run can only replace another one if the limit says how many may run at a time.")


def _check_weight(limit: Limit, weight: VariableDef) -> None:
    """Raises INVALID_ARGUMENT unless an input can weigh the starts of a limit (04/E-5660)."""
    if not (limit.task and limit.starts):
        raise invalid("A weight counts towards the starts of a task: give a task, and starts such as 400000/1m.")
    if _type(weight) not in (INT, DOUBLE):
        raise invalid(f"{weight.name} cannot be a weight: it is not an INT or DOUBLE.")
    if weight.type_def.masked or weight.masked_value:
        raise invalid(f"{weight.name} cannot be a weight: it is masked, and the use of the limit would show it.")


def _require_known(limit: Limit, name: str, values: Iterable[str]) -> None:
    if name not in values:
        subject, kind = (limit.task, "input") if limit.task else (limit.workflow, "variable")
        known = ", ".join(values)
        has = f"it has {known}" if known else "it has none"
        raise invalid(f"{subject} has no {kind} {name[:100]!r}; {has}.")


def _type(variable: VariableDef) -> VariableType | None:
    """Returns the type of a variable, if it is a primitive one."""
    if not variable.HasField("type_def"):
        return variable.type
    is_primitive = variable.type_def.WhichOneof("defined_type") == "primitive_type"
    return variable.type_def.primitive_type if is_primitive else None


def _expect_single(services: Services, call: Call, request: Limit, change: MetadataChange[Any]) -> None:
    """Raises INVALID_ARGUMENT if another limit already orders the same tasks."""
    for stored in services.definitions.all(Kind.LIMIT, call.tenant):
        other = Limit.FromString(stored.value)
        common = set(subjects_of(other)) & set(subjects_of(request))
        if other.name == request.name or not common:
            continue
        _, subject = min(common)
        if _has_priority(other) and _has_priority(request):
            raise invalid(f"The limit {other.name} already sets the priority of {subject}.")
        if other.fair_by and request.fair_by:
            raise invalid(f"The limit {other.name} already sets the value by which {subject} takes turns.")
        change.expects.setdefault(stored.key, stored.version)


def _has_priority(limit: Limit) -> bool:
    return limit.HasField("priority") or bool(limit.priority_by)
