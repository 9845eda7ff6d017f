"""Lists the cold RPCs that the on-call role allows, and confines each to the caller's applications (08/E-5420, E-5421).

The frontend passes on every cold RPC of an on-call engineer that no other right allows, so an RPC that is missing here
is refused. It confines the hot RPCs itself (`frontend/caller/on_call.rs`).
"""

from __future__ import annotations

from dataclasses import replace

from google.protobuf.message import Message

from littlehorse._connection.admin.admin_pb2 import CreateRepairRequest, GetWfSpecSourceRequest
from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.owners import APPLICATION_PREFIX, companions
from littlehorse._operations.migrate.names import plan_name
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.jobs.repair_job import CANCEL, RESCUE
from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.services import Services
from littlehorse._text.run_ids import is_run_name, run_id_of
from littlehorse.model import (
    ListWfMetricsRequest,
    PutWorkflowMigrationPlanRequest,
    SearchVariableRequest,
    SearchWfRunRequest,
    WfSpecId,
)

_WITHOUT_RUNS = frozenset([
    "GetExternalEventDef", "GetLatestUserTaskDef", "GetLatestWfSpec", "GetStructDef", "GetTaskDef", "GetTaskDefSchema",
    "GetUserTaskDef", "GetWfSpec", "GetWorkflowEventDef", "GetWorkflowMigrationPlan", "ListLimits", "ListOwners",
    "ListWorkflowCalls", "SearchExternalEventDef", "SearchTaskDef", "SearchWfSpec", "SumTaskMetrics",
])  # fmt: skip
"""These show only definitions and the totals of queues."""

_CONFINED_BY_HANDLER = frozenset([
    "ChangeRepair", "CountWfRuns", "GetRepair", "ListFailedHandlers", "ListFailingTasks", "ListRepairs",
    "ListSchedules",
])  # fmt: skip
"""The handlers of these RPCs respect `Call.own_workflows`. So do the handlers of searches and of CreateRepair."""


def confine(services: Services, call: Call, rpc: str, request: Message) -> Call:
    """Returns the call with the workflows of the caller's applications. Raises PERMISSION_DENIED."""
    confined = with_own_workflows(services, call)
    if not _is_allowed(services, confined, rpc, request):
        own = ", ".join(call.profile.on_call_applications)
        text = f"Missing permissions: you are on call for {own}, which does not allow this request of {rpc}"
        raise RpcError(Code.PERMISSION_DENIED, text)
    return confined


def with_own_workflows(services: Services, call: Call) -> Call:
    """Returns the call, confined to the workflows of the caller's applications.

    These include the generated workflows by which a task of such an application is run on its own, as a job.
    """
    stored = (Ownership.FromString(entry.value) for entry in services.definitions.all(Kind.OWNERSHIP, call.tenant))
    owned = [(it.kind, it.name) for it in stored if it.application in call.profile.on_call_applications]
    generated = [companion for definition in owned for companion in companions(*definition)[:1]]
    return replace(call, own_workflows=frozenset(name for kind, name in owned + generated if kind == "workflow"))


def _is_allowed(services: Services, call: Call, rpc: str, request: Message) -> bool:
    match rpc, request:
        case "ListOldestWfRuns" | "ListWfRuns" | "SearchWfRun", SearchWfRunRequest(wf_spec_name=name):
            applications = (APPLICATION_PREFIX + own for own in call.profile.on_call_applications)
            return not name or call.may_see(name) or name in applications
        case "SearchVariable", SearchVariableRequest(wf_spec_name=name):
            return call.may_see(name)
        case "ListWfMetrics", ListWfMetricsRequest(wf_spec=id):
            return call.may_see(id.name)
        case "GetWfSpecSource", GetWfSpecSourceRequest(wf_spec_id=id):
            return call.may_see(id.name)
        case "PutWorkflowMigrationPlan", PutWorkflowMigrationPlanRequest() as plan:
            # Only a plan with the generated name is allowed: a rescue with the latest version finds its plan by it.
            new = WfSpecId(major_version=plan.major_version, revision=plan.revision)
            return call.may_see(plan.old_wfSpec.name) and plan.name == plan_name(plan.old_wfSpec, new)
        case "CreateRepair", CreateRepairRequest() as repair:
            return _is_own_repair(services, call, repair)
    return rpc in _WITHOUT_RUNS or rpc in _CONFINED_BY_HANDLER


def _is_own_repair(services: Services, call: Call, repair: CreateRepairRequest) -> bool:
    """A filter by task is refused, because it also compares the values in child runs."""
    if repair.does not in ("", RESCUE, CANCEL) or repair.HasField("task"):
        return False
    if not repair.runs:
        return call.may_see(repair.wf_spec)
    reads = RunReads(services, call.tenant)
    names = (name for name in map(str.strip, set(repair.runs)) if is_run_name(name))  # the handler refuses bad names
    return all(call.may_see(reads.wf_run(run_id_of(name)).wf_spec_id.name) for name in names)
