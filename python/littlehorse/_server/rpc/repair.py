"""Implements CreateRepair, ChangeRepair, GetRepair and ListRepairs: one action for all runs that match a filter.

They are administrative RPCs, and `jobs.repairs` runs the repairs. The response has the fields of `RepairJob`.
"""

from __future__ import annotations

import base64
import json
import uuid
from dataclasses import asdict, replace
from typing import Any

from google.protobuf.json_format import MessageToDict, ParseDict

from littlehorse._connection.admin.admin_pb2 import (
    ChangeRepairRequest,
    CreateRepairRequest,
    GetRepairRequest,
    ListRepairsRequest,
    ListRepairsResponse,
    Repair,
)
from littlehorse._runs.fallback.messages import pasted_cause
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.jobs.repair_job import (
    ACTIVE,
    CANCEL,
    CANCELLABLE,
    DELETE,
    DONE,
    ENDED,
    MIGRATE,
    PAUSED,
    RERUN,
    RESCUE,
    RESULTS_MAX,
    STATUS_BY_ACTION,
    STOPPED,
    TRIAL,
    Preview,
    RepairJob,
)
from littlehorse._server.jobs.task_conditions import task_conditions
from littlehorse._server.jobs.touched_runs import TaskSelection
from littlehorse._server.rpc.definitions import migration_plan
from littlehorse._server.rpc.principal import expect_grant
from littlehorse._server.search.run_index import open_index
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.search.wf_run_search import RunSelection, WfRunSearch
from littlehorse._server.services import Services
from littlehorse._text.run_ids import is_run_name
from littlehorse._values.notes.format import notes_of
from littlehorse.model import DeleteWfRunRequest, LHStatus, SearchWfRunRequest, WorkflowMigrationPlanId

# Maximum number of runs per second. A higher rate would leave no time to notice a mistake.
RATE_MAX = 100
# States that a client can request.
ORDERS = (TRIAL, ACTIVE, PAUSED, DONE)
# Number of finished repairs that are retained.
DONE_KEPT = 100
# Maximum number of unfinished repairs: the server reads all active ones once a second.
OPEN_MAX = 100
# Maximum size of a repair, which is small because each step writes the whole repair.
BYTES_MAX = 16 << 10

_ACTIONS_OF_FIELDS = {
    "step": (RERUN,),
    "variables": (RERUN,),
    "force": (RERUN, RESCUE),
    "migrates": (RERUN, RESCUE),
    "overrides_signatures": (RERUN, RESCUE, MIGRATE),
}


def create(services: Services, call: Call, request: CreateRepairRequest) -> Repair:
    """Creates a repair. It starts with a trial: it applies the action to one run of `wf_spec`, then waits for a
    decision.

    A repair of listed `runs` needs no trial, and its `wf_spec` is only displayed; it may be empty.
    """
    runs = _runs(request)
    if request.does == MIGRATE:
        _select_old_version(services, call, request)
    if not request.wf_spec and not runs:
        raise invalid("wf_spec must be given.")
    does = request.does or RESCUE
    if does not in STATUS_BY_ACTION:
        raise invalid(f"does must be one of {', '.join(STATUS_BY_ACTION)}, but is {does[:50]!r}.")
    _check_choices(request, does)
    repair = RepairJob(
        id=uuid.uuid4().hex,
        created_ms=services.clock_ms(),
        wf_spec=request.wf_spec,
        does=does,
        search={} if runs else _search(request.search, does),
        node=request.node,
        failure=request.failure,
        cause=pasted_cause(request.cause),
        ended_since_ms=request.ended_since_ms or None,
        skips=request.skips,
        rate=_rate(request) or 5,
        state=ACTIVE if runs else TRIAL,
        runs=runs,
        plan=request.plan,
        rescues=request.rescues,
        step=request.step,
        force=request.force,
        variables={name: MessageToDict(value) for name, value in request.variables.items()},
        type_notes=_type_notes(request),
        principal=_principal(call, does),
        overrider=_overrider(call, request),
        migrates=request.migrates,
        task=_task(services, call, request),
        preview=Preview() if request.previews else None,
    )
    if len(repair.to_json()) > BYTES_MAX:
        raise invalid("The filters are too long.")
    repair.own_workflows = sorted(call.own_workflows or ())
    refuse_if_stopped(services.stopped_shards(), "The repair was not created")
    _check_search(services, call, repair)

    def evaluate() -> MetadataChange[RepairJob]:
        change = MetadataChange(repair)
        _expect_right(services, call, repair, change)
        key = services.definitions.key(Kind.REPAIR, call.tenant, repair.id)
        if services.engine.meta_get(key) is not None:
            # A write that timed out has taken effect, and the repair has already advanced.
            return change
        change.put(key, repair.to_json(), seen=None)
        repairs = [
            (RepairJob.from_json(stored), stored) for stored in services.definitions.all(Kind.REPAIR, call.tenant)
        ]
        done = sorted((it.created_ms, it.id, stored) for it, stored in repairs if it.state == DONE and not it.watched)
        if len(repairs) - len(done) >= OPEN_MAX:
            text = f"There are already {OPEN_MAX} unfinished repairs: end some of them first with `lh repairs end`."
            raise RpcError(Code.FAILED_PRECONDITION, text)
        for _, _, stored in done[: max(0, len(done) - DONE_KEPT)]:
            change.delete(stored)
            for part in services.definitions.versions(Kind.REPAIR_RESULTS, call.tenant, stored.name):
                change.delete(part)
        return change

    services.definitions.change_unread(evaluate)
    services.wake_jobs()
    return _to_message(repair)


def change(services: Services, call: Call, request: ChangeRepairRequest) -> Repair:
    """Changes the rate or the state of a repair, or lets it rescue with the latest version (07/E-8252)."""
    state = request.state
    if state and state not in ORDERS:
        raise invalid(f"state must be one of {', '.join(ORDERS)}, but is {state[:50]!r}.")

    def evaluate() -> MetadataChange[RepairJob]:
        stored = _existing(services, call, request.id)
        repair = RepairJob.from_json(stored)
        if repair.state == DONE:
            raise RpcError(Code.FAILED_PRECONDITION, f"Repair {repair.id!r} has already ended.")
        if repair.overrider and state in (TRIAL, ACTIVE) and not call.profile.may_override_signatures:
            text = "This repair may change signed values, so continuing it needs the right override-signatures."
            raise RpcError(Code.PERMISSION_DENIED, text)
        if request.migrates and (repair.does != RESCUE or repair.state != STOPPED):
            raise RpcError(Code.FAILED_PRECONDITION, "Only a rescue that has stopped can change to the latest version.")
        repair.migrates |= request.migrates
        repair.state, repair.rate = state or repair.state, _rate(request) or repair.rate
        repair.is_ended_early = repair.state == DONE
        update = MetadataChange(repair)
        _expect_right(services, call, repair, update)
        update.put(stored.key, repair.to_json(), stored)
        return update

    repair = services.definitions.change_unread(evaluate)
    services.wake_jobs()
    return _to_message(repair)


def get(services: Services, call: Call, request: GetRepairRequest) -> Repair:
    """Returns a repair, or NOT_FOUND. A run that was tried again has only its latest result."""
    repair = RepairJob.from_json(_existing(services, call, request.id))
    if request.all_results:
        parts = services.definitions.versions(Kind.REPAIR_RESULTS, call.tenant, repair.id)
        earlier = [result for part in parts for result in json.loads(part.value)]
        latest = {result["run"] for result in repair.results}
        by_run = {result["run"]: result for result in earlier if result["run"] not in latest}
        repair.results = [*by_run.values(), *repair.results]
    return _to_message(repair)


def list_all(services: Services, call: Call, request: ListRepairsRequest) -> ListRepairsResponse:
    """Returns all repairs, the latest first; with `brief`, without the results of single runs."""
    repairs = [RepairJob.from_json(stored) for stored in services.definitions.all(Kind.REPAIR, call.tenant)]
    repairs = [repair for repair in repairs if _is_visible(call, repair)]
    if request.brief:
        repairs = [replace(it, results=[]) for it in repairs]
    return ListRepairsResponse(repairs=map(_to_message, sorted(repairs, key=lambda it: -it.created_ms)))


def _check_choices(request: CreateRepairRequest, does: str) -> None:
    """Rejects fields that do not belong to the action."""
    if does == RERUN and not (request.step or request.HasField("task")):
        raise invalid("step must be given for rerun, unless a task selects the runs.")
    for name, actions in _ACTIONS_OF_FIELDS.items():
        if getattr(request, name) and does not in actions:
            raise invalid(f"{name} can be given for {' and '.join(actions)}, and for nothing else.")


def _task(services: Services, call: Call, request: CreateRepairRequest) -> TaskSelection | None:
    if not request.HasField("task"):
        return None
    task = request.task
    if not task.name or min(task.since_ms, task.until_ms) < 0:
        raise invalid("task needs a name, and times after 1970.")
    try:
        for condition in task_conditions(services, call.tenant, task.name, task.where):
            condition.require_applicable()
    except ValueError as error:
        raise invalid(f"{error}.") from error
    return TaskSelection(task.name, task.since_ms, task.until_ms, list(task.where))


def _principal(call: Call, does: str) -> str:
    """Returns the name under which runs record the changes of a repair."""
    return (call.profile.user_id or call.principal) if does in (RERUN, RESCUE, MIGRATE) else ""


def _overrider(call: Call, request: CreateRepairRequest) -> str:
    """Returns the caller's name if it overrides signatures, also by forcing new values or new code (06/E-5714)."""
    if request.overrides_signatures:
        if not call.profile.may_override_signatures:
            raise RpcError(Code.PERMISSION_DENIED, "This repair needs the right override-signatures.")
        return call.profile.user_id or call.principal
    is_overriding = (
        request.force and bool(request.variables or request.migrates) and call.profile.may_override_signatures
    )
    if not is_overriding:
        return ""
    return call.profile.user_id or call.principal


def _type_notes(request: CreateRepairRequest) -> dict[str, str]:
    """Returns the notes of the new values."""
    notes = {name: notes_of(value) for name, value in request.variables.items()}
    return {name: base64.b64encode(data).decode() for name, data in notes.items() if data}


def _select_old_version(services: Services, call: Call, request: CreateRepairRequest) -> None:
    """Adds the version from which the plan migrates to the filters. Raises NOT_FOUND if there is no such plan."""
    if request.runs:
        raise invalid("runs cannot be migrated by their ids: use ApplyWorkflowMigrationPlan.")
    old = migration_plan.get(services, call, WorkflowMigrationPlanId(name=request.plan)).old_wfSpec
    if request.wf_spec != old.name:
        raise invalid(f"The plan is for the WfSpec {old.name}, not for {request.wf_spec[:100]!r}.")
    request.search.wf_spec_major_version, request.search.wf_spec_revision = old.major_version, old.revision


def _runs(request: CreateRepairRequest) -> list[str]:
    """Returns the ids of listed runs without duplicates."""
    if not request.runs:
        return []
    if request.node or request.failure or request.cause or request.ended_since_ms or request.search.ListFields():
        raise invalid("runs cannot be given together with search, node, failure or cause.")
    if request.HasField("task") or request.previews:
        raise invalid("runs cannot be given together with task or previews.")
    names = list(dict.fromkeys(run.strip() for run in request.runs))
    if not all(map(is_run_name, names)):
        raise invalid("runs must be ids of runs.")
    if len(names) > RESULTS_MAX:
        raise invalid(f"runs can name up to {RESULTS_MAX} runs; use filters for more.")
    return names


def _search(search: SearchWfRunRequest, does: str) -> dict[str, Any]:
    """Returns the further filters in their stored form."""
    statuses = CANCELLABLE if does == CANCEL else ENDED
    if STATUS_BY_ACTION[does] is None and not (search.HasField("status") and search.status in statuses):
        names = ", ".join(LHStatus.Name(status) for status in statuses)
        action = {DELETE: "deletes runs", CANCEL: "cancels runs"}.get(does, "reruns runs")
        raise invalid(f"A repair that {action} needs search.status: one of {names}.")
    for name in ("limit", "bookmark", "wf_spec_name"):
        search.ClearField(name)
    return MessageToDict(search)


def _check_search(services: Services, call: Call, repair: RepairJob) -> None:
    """Rejects filters that a search would reject, too, and records whether masked values may match."""
    search = repair.search_request()
    if not search.variable_filters:
        return
    with open_index(services, call.tenant, is_exact=False) as index:
        checked = WfRunSearch(services, call, index, RunSelection.of_repair(search, repair.statuses()))
    repair.has_masks = checked.values.has_masks


def _expect_right(services: Services, call: Call, repair: RepairJob, change: MetadataChange[RepairJob]) -> None:
    """Requires the right to delete runs, if the repair does so. The route table requires the other rights."""
    if repair.does == DELETE:
        expect_grant(services, call, "DeleteWfRun", DeleteWfRunRequest(), change)


def _rate(request: CreateRepairRequest | ChangeRepairRequest) -> int:
    """Returns the runs per second; 0 = unset."""
    if not request.HasField("rate"):
        return 0
    if not 1 <= request.rate <= RATE_MAX:
        raise invalid(f"rate must be 1 to {RATE_MAX} runs per second.")
    return request.rate


def _to_message(repair: RepairJob) -> Repair:
    """Returns the repair without the values of variables, because these may be masked."""
    search = ParseDict(repair.search, SearchWfRunRequest())
    for match in search.variable_filters:
        match.ClearField("value")
    fields: dict[str, Any] = asdict(repair) | {"search": search, "variables": sorted(repair.variables)}
    del fields["parts"], fields["principal"], fields["rescues"], fields["has_masks"], fields["own_workflows"]
    del fields["type_notes"], fields["overrider"]
    optional = "pending", "signed", "is_ended_early", "force", "migrates", "cause_text"
    fields |= {name: fields[name] or None for name in optional}
    if repair.task is not None:
        del fields["task"]["where"]
    return Repair(**fields)


def _existing(services: Services, call: Call, id: str) -> StoredDefinition:
    stored = services.definitions.get(Kind.REPAIR, call.tenant, id)
    if stored is not None and not _is_visible(call, RepairJob.from_json(stored)):
        stored = None
    return required(stored, not_found(f"Couldn't find the repair {id[:100]!r}."))


def _is_visible(call: Call, repair: RepairJob) -> bool:
    """Returns whether the caller may see a repair.

    An on-call engineer sees only the repairs that are confined to workflows of their own applications.
    """
    if call.own_workflows is None:
        return True
    return bool(repair.own_workflows) and call.own_workflows.issuperset(repair.own_workflows)
