"""PutWorkflowMigrationPlan, GetWorkflowMigrationPlan, SearchWorkflowMigrationPlan, DeleteWorkflowMigrationPlan.

02 sections 16.2 and 18. The machine applies plans to runs.
"""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import missing
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.store_definition import check, delete_definition
from littlehorse._server.rpc.principal import expect_grant
from littlehorse._server.search.paging import by_name
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteWorkflowMigrationPlanRequest,
    PutWorkflowMigrationPlanRequest,
    SearchWorkflowMigrationPlanRequest,
    WorkflowMigrationPlan,
    WorkflowMigrationPlanId,
    WorkflowMigrationPlanIdList,
)


def put(services: Services, call: Call, request: PutWorkflowMigrationPlanRequest) -> WorkflowMigrationPlan:
    """Stores a plan, replacing one of the same name; runs in migration continue with the previous one (02/M-14)."""

    def evaluate() -> MetadataChange[WorkflowMigrationPlan]:
        before = services.definitions.get(Kind.MIGRATION_PLAN, call.tenant, request.name)
        plan = WorkflowMigrationPlan.FromString(check(services, call, "PutWorkflowMigrationPlan", request))
        change = MetadataChange(plan)
        former = plan if before is None else WorkflowMigrationPlan.FromString(before.value)
        if former.old_wfSpec.name != plan.old_wfSpec.name:
            # Rights for certain names were checked against the workflow of the request only (08/A-5).
            replaced = PutWorkflowMigrationPlanRequest(old_wfSpec=former.old_wfSpec)
            expect_grant(services, call, "PutWorkflowMigrationPlan", replaced, change)
        key = services.definitions.key(Kind.MIGRATION_PLAN, call.tenant, request.name)
        change.put(key, plan.SerializeToString(deterministic=True), before)
        return change

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: WorkflowMigrationPlanId) -> WorkflowMigrationPlan:
    """Returns the plan, or NOT_FOUND (02/M-15)."""
    stored = services.definitions.get(Kind.MIGRATION_PLAN, call.tenant, request.name)
    return WorkflowMigrationPlan.FromString(required(stored, missing("WorkflowMigrationPlan", request.name)).value)


def search(services: Services, call: Call, request: SearchWorkflowMigrationPlanRequest) -> WorkflowMigrationPlanIdList:
    """Returns the names of plans for versions of a WfSpec, of plans that begin with a prefix, or of all (02/K-1)."""

    def matches(stored: StoredDefinition) -> bool:
        if request.wf_spec_name:
            plan = WorkflowMigrationPlan.FromString(stored.value)
            return bool(plan.old_wfSpec.name == request.wf_spec_name)
        return stored.name.startswith(request.prefix)

    page, bookmark = by_name(request, services, Kind.MIGRATION_PLAN, call.tenant, accept=matches)
    return WorkflowMigrationPlanIdList(
        results=[WorkflowMigrationPlanId(name=stored.name) for stored in page], bookmark=bookmark
    )


def delete(services: Services, call: Call, request: DeleteWorkflowMigrationPlanRequest) -> Empty:
    """Deletes the plan, or NOT_FOUND; runs in migration continue (02/M-15)."""
    absent = missing("WorkflowMigrationPlan", request.id.name)
    return delete_definition(services, call, Kind.MIGRATION_PLAN, request.id.name, absent=absent)
