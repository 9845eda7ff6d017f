"""Serves the lists of all workflows, and of the latest runs of all of them."""

from __future__ import annotations

from starlette.responses import Response

from littlehorse.client.catalog.catalog import Catalog
from littlehorse.client.catalog.descriptions import summary
from littlehorse.model import GetLatestWfSpecRequest
from littlehorse.web.api import response_schemas as schemas
from littlehorse.web.api.operation import Call, Operation
from littlehorse.web.api.responses import json_response
from littlehorse.web.api.runs import SEARCH_QUERY, search_request


async def _list_workflows(call: Call) -> Response:
    latest = await Catalog(call.connection).matching(f"{call.query.get('prefix', '')}*")
    found = [{"workflow": name, "version": f"{id.major_version}.{id.revision}"} for name, id in sorted(latest.items())]
    return json_response({"workflows": found})


async def _list_runs(call: Call) -> Response:
    if workflow := call.query.get("workflow", ""):  # an unknown one is 404, as in a path
        await call.connection.call(call.connection.rpcs.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow))
    page = await call.connection.call_admin("ListWfRuns", search_request(workflow, call.query))
    return json_response({"runs": [summary(row.wf_run) for row in page.rows], **schemas.next_page(page.bookmark)})


_WORKFLOW = schemas.object_of({"workflow": schemas.TEXT, "version": schemas.described(schemas.TEXT, "The latest one")})

OPERATIONS = [
    Operation(
        "GET",
        "/workflows",
        "list_workflows",
        "List the workflows by name",
        _list_workflows,
        {200: ("All workflows", schemas.object_of({"workflows": schemas.array_of(_WORKFLOW)}))},
        query={"prefix": schemas.described(schemas.NAME, "Only workflows whose names begin with this text")},
    ),
    Operation(
        "GET",
        "/runs",
        "list_runs",
        "List the runs of all workflows, the newest first, as of about a second ago",
        _list_runs,
        {200: ("A page of runs, without results and reasons", schemas.page_of("runs", schemas.reference("Run")))},
        query={
            "workflow": schemas.described(schemas.NAME, "Only runs of this workflow; 404 if there is none"),
            **SEARCH_QUERY,
        },
    ),
]
