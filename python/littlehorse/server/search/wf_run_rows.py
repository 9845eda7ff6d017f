"""Finds the WfRuns for a page of a list, with the content of their rows."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse.connection.admin.admin_pb2 import ListWfRunsResponse
from littlehorse.connection.admin.definition_owners_pb2 import Ownership
from littlehorse.connection.admin.owners import APPLICATION_PREFIX, companions
from littlehorse.model import SearchWfRunRequest, WfRunId
from littlehorse.runs.titles import title_in
from littlehorse.server.data_services import Call, DataServices
from littlehorse.server.definitions import Kind
from littlehorse.server.search.masked_variables import require_unmasked_access
from littlehorse.server.search.paging import limit_of, start_of
from littlehorse.server.search.run_index import open_index, page_of
from littlehorse.server.search.title_search import TitleSearch
from littlehorse.server.search.variable_filters import compared_variables
from littlehorse.server.search.wf_run_search import WfRunSearch, require_legal
from littlehorse.shard.scan import FoundEntry, decode_position, encode_position

# Maximum number of runs examined for a page of a list: some tenths of a second if each record has to be read.
SCANNED_MAX = 5000


def list_runs(
    services: DataServices, call: Call, request: SearchWfRunRequest, *, newest_first: bool
) -> ListWfRunsResponse:
    """Returns a page with the rows of the matching WfRuns that still exist.

    It is as of about a second ago, so that open pages cause no work for the shards. If no index covers the filters, a
    page ends after SCANNED_MAX runs, however few match, so that its cost does not depend on the number of runs.
    """
    workflows = take_application(services, call, request)
    wf_spec = require_legal(services, call, request)
    if title := title_in(request):
        with open_index(services, call.tenant, is_exact=False) as index:
            return TitleSearch(services, index, request, title, workflows).page(SCANNED_MAX)
    limit, start = limit_of(request), start_of(request)
    response = ListWfRunsResponse()
    with open_index(services, call.tenant, is_exact=False) as index:
        compared = compared_variables(request)
        hidden = require_unmasked_access(services, call, index, request.wf_spec_name, compared)
        search = WfRunSearch(services, call, request, wf_spec, index, hidden, with_names=True, workflows=workflows)

        def candidates() -> Iterator[FoundEntry]:
            for candidate in search.candidates(start, newest_first=newest_first):
                if response.looked_at == max(SCANNED_MAX, limit + 1):
                    response.bookmark = encode_position(candidate.position)
                    return
                response.looked_at += 1
                yield candidate

        page = page_of(candidates(), limit, search.accepts)
        for shard, entry in zip(page.shards, page.entries, strict=True):
            if (row := index.run_row(shard, WfRunId.FromString(entry.id))) is not None:
                response.rows.append(row)
    if page.bookmark is not None:
        response.bookmark = page.bookmark
    if (next_position := decode_position(response.bookmark)) is not None:
        response.until_ms = next_position.time_ms
    return response


def take_application(services: DataServices, call: Call, request: SearchWfRunRequest) -> set[str] | None:
    """Removes an application from a request, and returns its workflows with those of its jobs (07/E-4240)."""
    if not request.wf_spec_name.startswith(APPLICATION_PREFIX):
        return None
    application = request.wf_spec_name.removeprefix(APPLICATION_PREFIX)
    request.wf_spec_name = ""
    stored = (Ownership.FromString(entry.value) for entry in services.definitions.all(Kind.OWNERSHIP, call.tenant))
    owned = [(definition.kind, definition.name) for definition in stored if definition.application == application]
    generated = [companion for definition in owned for companion in companions(*definition)]
    return {name for kind, name in owned + generated if kind == "workflow"}
