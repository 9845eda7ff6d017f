"""Serves the export of signatures for auditors (06/E-5774)."""

from __future__ import annotations

from functools import partial

from google.protobuf.timestamp_pb2 import Timestamp
from starlette.responses import Response

from littlehorse._text.csv_table import BYTE_ORDER_MARK, csv_rows
from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter.json_schema import Schema, or_null, text_schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import JSON, Problem
from littlehorse._web.api.run_search import timestamp_of
from littlehorse.client.catalog.signature_export import PAGE_SIZE, ExportPage, Selection, csv_parts, read_page

_CSV = "text/csv"


def _bound(call: Call, name: str, time_of_day: str) -> Timestamp | None:
    """Reads an end of the period. A date stands for this time of that day in UTC."""
    text: str | None = call.query.get(name)
    is_date = text is not None and len(text) == len("2027-03-31")
    return timestamp_of(f"{text}T{time_of_day}Z" if is_date else text)


async def _page(call: Call) -> ExportPage:
    earliest, latest = _bound(call, "earliest", "00:00:00"), _bound(call, "latest", "23:59:59.999")
    if earliest is not None and latest is not None and earliest.ToNanoseconds() > latest.ToNanoseconds():
        raise Problem(400, "The parameter earliest is after latest")
    selection = Selection(await call.run_id() if "run" in call.path else None, earliest, latest)
    bookmark = schemas.bookmark_in(call.query) or b""
    limit = call.query.get("limit", PAGE_SIZE)
    return await call.connection.fetch_with(partial(read_page, selection=selection, bookmark=bookmark, limit=limit))


async def _as_json(call: Call) -> Response:
    page = await _page(call)
    content = {"signatures": page.signatures, **schemas.next_page(page.bookmark)}
    return Response(f"{write_json(content)}\n", media_type=JSON)


async def _as_csv(call: Call) -> Response:
    page = await _page(call)
    text = BYTE_ORDER_MARK + "".join(csv_parts([page]))
    headers = {"Content-Disposition": 'attachment; filename="signatures.csv"'}
    if cursor := schemas.next_page(page.bookmark).get("next_bookmark"):
        headers["Next-Bookmark"] = cursor
        # A person who opens the file does not see the header.
        text += csv_rows([[f"This is not the last page. Repeat the request with bookmark={cursor}"]])
    return Response(text, headers=headers, media_type=_CSV)


def _optional_text(description: str) -> Schema:
    return schemas.described(or_null(schemas.TEXT), description)


_KINDS = [
    "correction", "uncovered_correction", "rerun", "supplied_result", "migration", "deployment", "present_value",
    "event", "statement", "continuation", "repetition",
]  # fmt: skip
_DAY_OR_TIME: Schema = {"anyOf": [text_schema("date"), schemas.TIME]}
_CHANGE = schemas.object_of(
    {
        "kind": {"type": "string", "enum": _KINDS},
        "time": or_null(schemas.TIME),
        "by": or_null(schemas.TEXT),
        "run": schemas.described(schemas.TEXT, "The run that got the new value or version"),
        "name": schemas.described(schemas.TEXT, "The variable, the task with the supplied result, or the workflow"),
        "before": {},
        "value": {},
        "is_after_signature": schemas.BOOLEAN,
    }
)
_ARGUMENT = schemas.object_of(
    {
        "name": schemas.described(schemas.TEXT, "Its path, such as `payment.amount`"),
        "value": {},
        "status": {"type": "string", "enum": ["seen", "unseen", "repeated", "mixed", "unknown"]},
        "equal_to": schemas.described(schemas.array_of(schemas.TEXT), "The paths of the equal seen values"),
    }
)
_CALL = schemas.object_of(
    {
        **dict.fromkeys(("call", "run"), schemas.TEXT),
        "time": schemas.TIME,
        "seen_in": schemas.described(schemas.array_of(schemas.TEXT), "The forms that had its seen values"),
        "arguments": schemas.array_of(_ARGUMENT),
    }
)
_VERDICTS = ["different", "mixed", "inconclusive", "only_seen_values", "no_calls"]
_UNUSED = schemas.array_of(schemas.object_of({"name": schemas.TEXT, "value": {}}))
_SIGNATURE = schemas.object_of(
    {
        **dict.fromkeys(("run", "workflow", "form"), schemas.TEXT),
        "user_task": _optional_text("Null if the form was deleted, as are its other facts"),
        "group": or_null(schemas.TEXT),
        "signer": schemas.TEXT,
        "actor": _optional_text("The caller that answered on behalf of the signer"),
        "issuer": _optional_text("From the token of the actor, or else of the signer"),
        "subject": _optional_text("From the same token"),
        "time": schemas.TIME,
        "started_by": _optional_text("The authenticated caller that started the run"),
        "rerun_of": _optional_text("The origin of a rerun, which may have the same signature"),
        "notes": or_null(schemas.TEXT),
        "values": schemas.described(or_null({"type": "object"}), "What the form showed; null if that was not recorded"),
        "answer": schemas.described(or_null({"type": "object"}), "A file appears as its `size` and its `sha256`"),
        "replaced_prefill": schemas.described(or_null({"type": "object"}), "What the form had in the changed fields"),
        "is_refused": schemas.described(or_null(schemas.BOOLEAN), "The workflow's validator refused the answer"),
        "is_changed_after_signature": schemas.described(
            or_null(schemas.BOOLEAN), "A value or the version of a workflow has changed; see `unchecked`"
        ),
        "changes": schemas.described(schemas.array_of(_CHANGE), "The changes in the tree of runs, oldest first"),
        "remark": _optional_text("Says that release 0.4.0 has deleted the form when its run continued as new"),
        "unchecked": schemas.described(schemas.TEXT, "What may have changed without being listed"),
        "is_by_deputy": schemas.described(schemas.BOOLEAN, "The actor answered as the deputy of the absent signer"),
        "later_calls_verdict": schemas.described({"type": "string", "enum": _VERDICTS}, "Compares values, not intent"),
        "later_calls_summary": schemas.described(schemas.TEXT, "Says which seen value each argument equals"),
        "unused_by_later_calls": schemas.described(or_null(_UNUSED), "Shown or entered values; null if unknown"),
        "later_calls": schemas.described(schemas.array_of(_CALL), "The calls until the next signature of the case"),
    }
)
_QUERY = {
    "earliest": schemas.described(_DAY_OR_TIME, "Only signatures from this time on, or from this day in UTC"),
    "latest": schemas.described(_DAY_OR_TIME, "Only signatures until this time, or until the end of this day in UTC"),
    **schemas.PAGE,
    "limit": {**schemas.PAGE["limit"], "default": PAGE_SIZE},
}
_JSON_PAGE = "A page, which may be empty although others follow", schemas.page_of("signatures", _SIGNATURE)
_CSV_PAGE = "A page. Unless it is the last, the header `Next-Bookmark` and its last row have the next bookmark", None


def _operations(path: str, name: str, subject: str) -> list[Operation]:
    summary = f"Export the signatures of {subject}"
    return [
        Operation("GET", path, name, summary, _as_json, {200: _JSON_PAGE}, _QUERY),
        Operation(
            "GET",
            f"{path}.csv",
            f"{name}_csv",
            f"{summary} as CSV for spreadsheets; the JSON is the exact copy",
            _as_csv,
            {200: _CSV_PAGE},
            _QUERY,
            media_type=_CSV,
        ),
    ]


OPERATIONS = [
    *_operations("/signatures", "export_signatures", "all runs"),
    *_operations("/runs/{run}/signatures", "export_run_signatures", "a run and its child runs"),
]
