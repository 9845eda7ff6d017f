"""Serves the searches, lists and counts of runs (07/E-5221)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from datetime import datetime

from google.protobuf.timestamp_pb2 import Timestamp
from starlette.responses import Response

from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._runs.search.query import (
    BOUNDS_BY_WORD,
    IS,
    any_of_filter,
    bound_filter,
    null_filter,
    with_query,
    with_statuses,
)
from littlehorse._values.converter.json_schema import Schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.interfaces import WorkflowInterface
from littlehorse._web.api.operation import Call, Operation, read_parameter
from littlehorse._web.api.responses import json_response
from littlehorse.client.asynchronous.run_search import AsyncRunSearch
from littlehorse.client.catalog.descriptions import leniency, listed_run
from littlehorse.client.errors import InvalidRequest, NotFound
from littlehorse.model import SearchWfRunRequest, VariableMatch, VariableValue

_VARIABLE = "var."
_FILTERS = {
    "status": schemas.described(schemas.STATUS, "Give it several times for runs in any of these statuses"),
    "earliest": schemas.described(schemas.TIME, "Only runs that started at or after this time"),
    "latest": schemas.described(schemas.TIME, "Only runs that started at or before this time"),
}
_VALUE_FILTERS = {
    **_FILTERS,
    "exact": {"type": "boolean", "default": True, "description": "Whether texts must match in their exact case"},
}
_NULL = {"type": "string", "enum": ["null"]}
_LENIENCY = {
    "matched_ignoring_case": {
        "type": "array",
        "items": {"type": "string"},
        "description": "The filters that have matched in another case, because no run has their exact spelling",
    }
}


def _with_leniency(response: Schema) -> Schema:
    return response | {"properties": response["properties"] | _LENIENCY}


_PAGE = "A page of runs, without results and reasons", _with_leniency(schemas.page_of("runs", schemas.reference("Run")))


async def _search(call: Call) -> Response:
    return await _page(call, call.path["workflow"], call.query.get("order", "oldest"))


async def _list(call: Call) -> Response:
    return await _page(call, call.query.get("workflow", ""), call.query.get("order", "newest"))


async def _count(call: Call) -> Response:
    async def count(search: AsyncRunSearch) -> Response:
        return json_response({"count": await search.count(), **leniency(search.lenient_filters)})

    return await _read(call, call.path["workflow"], count)


async def _page(call: Call, workflow: str, order: str) -> Response:
    limit = call.query.get("limit", schemas.PAGE_SIZE)
    start = schemas.bookmark_in(call.query) or b""

    async def page(search: AsyncRunSearch) -> Response:
        runs, bookmark = await search.summaries(order == "newest", limit, start)
        rows = list(map(listed_run, runs))
        return json_response({"runs": rows, **leniency(search.lenient_filters), **schemas.next_page(bookmark)})

    return await _read(call, workflow, page)


async def _read[T](call: Call, name: str, read: Callable[[AsyncRunSearch], Awaitable[T]]) -> T:
    """Returns a result of the search that the query describes."""

    async def search(workflow: WorkflowInterface | None) -> T:
        request = SearchWfRunRequest(
            wf_spec_name=name,
            earliest_start=timestamp_of(call.query.get("earliest")),
            latest_start=timestamp_of(call.query.get("latest")),
            variable_filters=_variable_filters(call, workflow),
        )
        request = with_statuses(request, call.query.get("status", ()))
        query = RunQuery(ignores_case=not call.query.get("exact", True))
        return await read(AsyncRunSearch(call.connection, with_query(request, query)))

    if not name:
        return await search(None)
    try:
        return await call.services.workflows.use(call.connection, name, search)
    except NotFound as missing:
        # The runs of a deleted workflow may be retained.
        try:
            await call.connection.call(call.connection.rpcs.SearchWfRun, SearchWfRunRequest(wf_spec_name=name, limit=1))
        except InvalidRequest:
            raise missing from None
    return await search(None)


def timestamp_of(text: str | None) -> Timestamp | None:
    """Converts a parameter that was checked against `TIME`."""
    if text is None:
        return None
    # Times in the first and last hours of the calendar may be outside it in UTC.
    milliseconds = min(max(round(datetime.fromisoformat(text).timestamp() * 1000), 0), 253402300799999)
    return Timestamp(seconds=milliseconds // 1000, nanos=milliseconds % 1000 * 10**6)


def _variable_filters(call: Call, workflow: WorkflowInterface | None) -> Iterator[VariableMatch]:
    for parameter, texts in call.query.items():
        if not parameter.startswith(_VARIABLE):
            continue
        name = parameter.removeprefix(_VARIABLE)
        bounded, _, word = name.rpartition(":")
        if bounded and word in BOUNDS_BY_WORD:
            yield from (bound_filter(bounded, BOUNDS_BY_WORD[word], VariableValue(str=text)) for text in texts)
        elif bounded and word == IS:
            for text in texts:
                read_parameter(parameter, text, _NULL)
            yield null_filter(bounded)
        else:
            yield any_of_filter(name, [_value(workflow, name, text) for text in texts])


def _value(workflow: WorkflowInterface | None, name: str, text: str) -> VariableValue:
    """Checks a text against its schema in the document. The server reads all other texts by their declared type."""
    if workflow is None or name not in workflow.filters or name in workflow.read_by_server or text == "null":
        return VariableValue(str=text)
    return workflow.value_of(name, read_parameter(_VARIABLE + name, text, workflow.filters[name]))


def _with_variables(operation: Operation, workflow: WorkflowInterface) -> Operation:
    filters = {_VARIABLE + name: schema for name, schema in workflow.filters.items()}
    for name in workflow.optional_filters:
        filters[f"{_VARIABLE}{name}:{IS}"] = schemas.described(_NULL, f"Only runs without a value for {name}")
    for name, schema in workflow.ranges.items():
        for word, comparison in BOUNDS_BY_WORD.items():
            filters[f"{_VARIABLE}{name}:{word}"] = schemas.described(schema, f"Only runs with {name} {comparison} this")
    return replace(operation, query={**operation.query, **filters})


def _order(default: str) -> Schema:
    return {"type": "string", "enum": ["newest", "oldest"], "default": default, "description": "Which runs come first"}


OPERATIONS = [
    Operation(
        "GET",
        "/workflows/{workflow}/runs",
        "search",
        "Search for runs, by default the oldest first",
        _search,
        {200: _PAGE},
        query={**_VALUE_FILTERS, **schemas.PAGE, "order": _order("oldest")},
        query_prefix=_VARIABLE,
        repeatable=("status",),
        typed=_with_variables,
    ),
    Operation(
        "GET",
        "/workflows/{workflow}/runs/count",
        "count",
        "Count the runs that a search would find",
        _count,
        {200: ("The number of runs", _with_leniency(schemas.object_of({"count": {"type": "integer"}})))},
        query=_VALUE_FILTERS,
        query_prefix=_VARIABLE,
        repeatable=("status",),
        typed=_with_variables,
    ),
    Operation(
        "GET",
        "/runs",
        "list_runs",
        "List the runs of all workflows, by default the newest first",
        _list,
        {200: _PAGE},
        query={
            "workflow": schemas.described(schemas.NAME, "Only runs of this workflow; 404 if there is none"),
            **_FILTERS,
            **schemas.PAGE,
            "order": _order("newest"),
        },
        repeatable=("status",),
    ),
]
