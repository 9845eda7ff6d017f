"""Names the stored plans of migrations."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import (
    OutdatedRun,
)
from littlehorse.model import (
    ApplyWorkflowMigrationPlanRequest,
    WfSpecId,
    WorkflowMigrationPlanId,
)


def plan_name(old: WfSpecId, new: WfSpecId) -> str:
    """Returns the name under which the migration plan between two versions is stored."""
    return f"{old.name}-{old.major_version}.{old.revision}-to-{new.major_version}.{new.revision}"


def plan_request(run: OutdatedRun) -> ApplyWorkflowMigrationPlanRequest:
    """Returns the request that has a run move to the latest version."""
    plan = WorkflowMigrationPlanId(name=plan_name(run.wf_spec_id, run.latest))
    return ApplyWorkflowMigrationPlanRequest(id=plan, wfRun_id=run.wf_run_id)
