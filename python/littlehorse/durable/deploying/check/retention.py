"""Finds the stored runs that a deployment would keep for longer, because the latest retention applies (03/E-5430)."""

from __future__ import annotations

import math

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.retention import failed_retention_of
from littlehorse.model import PutWfSpecRequest, WfSpec

_ENDED = ("COMPLETED", "EXCEPTION", "ERROR")


def extended_runs(call: Call, replaced: WfSpec, new: PutWfSpecRequest) -> list[str]:
    """Returns a note if the new version keeps stored runs for longer than the version that it replaces."""
    statuses = [status for status in _ENDED if _seconds(new, status) > _seconds(replaced, status)]
    if not statuses:
        return []
    request = CountWfRunsRequest(wf_spec=new.name, all_days=True)
    found = find(call, RPC.CountWfRuns, request, PERMISSION_DENIED)
    if found is None:
        runs = "its stored runs"
    elif number := sum(count.runs.get(status, 0) for count in found.counts for status in statuses):
        runs = f"{number:,} stored run{'' if number == 1 else 's'}"
    else:
        return []
    period = "for its longer retention" if new.HasField("retention_policy") else "forever, because it has no retention"
    return [f"The new version of {new.name} also keeps {runs} {period}"]


def _seconds(spec: WfSpec | PutWfSpecRequest, status: str) -> float:
    if not spec.HasField("retention_policy"):
        return math.inf
    of_failed_runs = failed_retention_of(spec) if status == "ERROR" else None
    return max(spec.retention_policy.seconds_after_wf_termination, of_failed_runs or 0)
