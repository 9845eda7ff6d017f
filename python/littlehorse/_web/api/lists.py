"""Serves the list of all workflows."""

from __future__ import annotations

from starlette.responses import Response

from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import json_response
from littlehorse.client.catalog.catalog import Catalog


async def _list_workflows(call: Call) -> Response:
    latest = await Catalog(call.connection).matching(f"{call.query.get('prefix', '')}*")
    found = [{"workflow": name, "version": f"{id.major_version}.{id.revision}"} for name, id in sorted(latest.items())]
    return json_response({"workflows": found})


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
]
