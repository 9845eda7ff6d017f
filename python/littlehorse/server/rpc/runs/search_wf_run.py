"""Implements SearchWfRun (07 section 2)."""

from __future__ import annotations

from littlehorse.connection.any_spelling import wants_any_spelling
from littlehorse.model import SearchWfRunRequest, WfRunId, WfRunIdList
from littlehorse.server.data_services import Call
from littlehorse.server.search.masked_variables import require_unmasked_access
from littlehorse.server.search.paging import limit_of, start_of
from littlehorse.server.search.run_index import open_index, page_of
from littlehorse.server.search.variable_filters import compared_variables
from littlehorse.server.search.wf_run_rows import take_application
from littlehorse.server.search.wf_run_search import WfRunSearch, require_legal
from littlehorse.server.services import Services


def search(services: Services, call: Call, request: SearchWfRunRequest) -> WfRunIdList:
    """Returns the ids of matching WfRuns, by start time, then id (07/W-1). Raises INVALID_ARGUMENT by the rules of
    07/W-2. Those of an application come newest first (07/E-4240)."""
    workflows = take_application(services, call, request)
    wf_spec = require_legal(services, call, request)
    limit, start = limit_of(request), start_of(request)
    with open_index(services, call.tenant) as index:
        compared = compared_variables(request)
        hidden = require_unmasked_access(services, call, index, request.wf_spec_name, compared)
        search = WfRunSearch(
            services, call, request, wf_spec, index, hidden, with_names=wants_any_spelling(request), workflows=workflows
        )
        page = page_of(search.candidates(start, newest_first=workflows is not None), limit, search.accepts)
    return WfRunIdList(results=[WfRunId.FromString(entry.id) for entry in page.entries], bookmark=page.bookmark)
