"""Serves the tree of calls of a run with its original input, and its log."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial
from typing import Any, get_args

from starlette.responses import Response

from littlehorse._connection import reads
from littlehorse._runs.calls.build import call_tree, fetch_definition
from littlehorse._runs.calls.log import run_log
from littlehorse._runs.calls.model import CallNode, Kind
from littlehorse._runs.calls.reader import read_run
from littlehorse._runs.story.inputs import RunInputs, fetch_inputs
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response
from littlehorse.client.catalog.schemas import to_json
from littlehorse.model import WfRunId, WfSpecId

PAGE_SIZE = 10_000
"""Number of rows or entries in a response. The server reads the whole run for each."""


_INTEGER = {"type": "integer"}
_BOOKMARK = {"bookmark": schemas.PAGE["bookmark"]}
_ROW = schemas.object_of(
    {
        "id": schemas.described(schemas.TEXT, "THREAD-POSITION for a step"),
        "kind": {"type": "string", "enum": list(get_args(Kind))},
        "name": schemas.TEXT,
        "status": schemas.described(schemas.TEXT, "One of a run or a task, WAITING, CANCELLED, EXPIRED or PENDING"),
        "started": schemas.TIME,
    },
    {
        "parent": schemas.described(schemas.TEXT, "Id of the row above it; absent for the workflow"),
        "ended": schemas.TIME,
        "arguments": schemas.described(schemas.TEXT, "The beginnings of its arguments, for people"),
        "result": schemas.described(schemas.TEXT, "The beginning of its result, for people"),
        "note": schemas.described(schemas.TEXT, "What a person has done here, such as answering a form"),
        "error": schemas.TEXT,
        "child_run": schemas.TEXT,
        "file": schemas.TEXT,
        "line": _INTEGER,
    },
)
_ENTRY = schemas.object_of(
    {
        "time": schemas.TIME,
        "level": schemas.described(schemas.TEXT, "Such as WARNING; empty if unknown"),
        "text": schemas.TEXT,
        "task": schemas.described(schemas.TEXT, "Empty for the workflow's own code"),
        "step": schemas.TEXT,
        "attempt": _INTEGER,
    }
)


def _fetch_calls(call: reads.Call, id: WfRunId) -> tuple[CallNode, RunInputs]:
    records = read_run(call, id)
    definition_of = cache(lambda serialized: fetch_definition(call, WfSpecId.FromString(serialized)))
    tree = call_tree(records, lambda version: definition_of(version.SerializeToString()))
    return tree.root, fetch_inputs(call, id, definition_of(records.run.wf_spec_id.SerializeToString())[0])


async def _calls(call: Call) -> Response:
    root, inputs = await call.connection.fetch_with(partial(_fetch_calls, id=await call.run_id()))
    rows, next_page = _page(list(root.walk()), call)
    shown = {name: to_json(value) for name, value in inputs.shown()}
    return json_response({"input": shown, "calls": list(map(_row, rows)), **next_page})


async def _log(call: Call) -> Response:
    records = await call.connection.fetch_with(partial(read_run, id=await call.run_id()))
    entries, next_page = _page(run_log(records), call)
    return json_response({"entries": [entry.to_json() for entry in entries], **next_page})


def _page[T](items: Sequence[T], call: Call) -> tuple[Sequence[T], dict[str, str]]:
    """Returns the items from the bookmark on, and the member of the response that continues them. Raises Problem."""
    bookmark = schemas.bookmark_in(call.query) or b"0"
    if not (bookmark.isdigit() and len(bookmark) < 10):
        raise Problem(400, "The parameter bookmark is not the next_bookmark of an earlier page")
    end = int(bookmark) + PAGE_SIZE
    return items[int(bookmark) : end], schemas.next_page(str(end).encode() if end < len(items) else b"")


def _row(row: CallNode) -> dict[str, Any]:
    members = {
        "id": row.id,
        "parent": row.parent and row.parent.id,
        "kind": row.kind,
        "name": row.name,
        "status": row.status,
        "started": from_milliseconds(row.started).ToJsonString(),
        "ended": row.ended and from_milliseconds(row.ended).ToJsonString(),
        "arguments": row.arguments,
        "result": row.result,
        "note": row.note,
        "error": row.error,
        "child_run": row.step and row.step.child_run,
        "file": row.frame and row.frame.file,
        "line": row.frame and row.frame.line,
    }
    return {name: value for name, value in members.items() if value}


OPERATIONS = [
    Operation(
        "GET",
        "/runs/{run}/calls",
        "get_calls",
        "Get the original input of a run and its tree of calls, each row before those below it",
        _calls,
        {200: ("A page of rows", schemas.page_of("calls", _ROW, input={"type": "object"}))},
        query=_BOOKMARK,
    ),
    Operation(
        "GET",
        "/runs/{run}/log",
        "get_log",
        "Get what a workflow and its tasks have logged in a run, the oldest entry first",
        _log,
        {200: ("A page of entries", schemas.page_of("entries", _ENTRY))},
        query=_BOOKMARK,
    ),
]
