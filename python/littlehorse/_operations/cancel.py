"""Cancels a run with its child runs (03/E-710)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import CancelWfRunRequest
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import WfRun


def execute(call: Call, request: CancelWfRunRequest) -> WfRun:
    """Cancels a run and returns it. It is RUNNING as long as its `finally` blocks run, even if it had failed."""
    run: WfRun = call(RPC.CancelWfRun, request)
    return run
