"""Creates and controls repairs, which the server applies to many runs (07/B-6)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ChangeRepairRequest, CreateRepairRequest, GetRepairRequest, Repair
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.migrate.stored_plans import put_plans_of_failed_runs


def create(call: Call, request: CreateRepairRequest) -> Repair:
    """Creates a repair. The server tries it on one run, and then waits for `change`."""
    created: Repair = call(RPC.CreateRepair, request)
    return created


def change(call: Call, request: ChangeRepairRequest) -> Repair:
    """Sets the state or the rate of a repair, or lets it rescue with the latest version."""
    if request.migrates:
        repair: Repair = call(RPC.GetRepair, GetRepairRequest(id=request.id))
        if repair.does == "rescue" and repair.wf_spec:
            put_plans_of_failed_runs(call, repair.wf_spec, "RUNNING")  # runs without a plan are reported
    changed: Repair = call(RPC.ChangeRepair, request)
    return changed
