"""Implements SearchWfRun (07 section 2)."""

from __future__ import annotations

from littlehorse._server.data_services import Call
from littlehorse._server.search.wf_run_rows import search_runs
from littlehorse._server.services import Services
from littlehorse.model import SearchWfRunRequest, WfRunIdList


def search(services: Services, call: Call, request: SearchWfRunRequest) -> WfRunIdList:
    """Returns the ids of matching WfRuns, by start time, then id (07/W-1). Raises INVALID_ARGUMENT by the rules of
    07/W-2. Those of an application come newest first (07/E-4240)."""
    return search_runs(services, call, request)
