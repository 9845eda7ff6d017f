"""Defines the schemas of responses that several operations share, and the parameters of pages and waits."""

from __future__ import annotations

import re
from typing import Any, get_args

from littlehorse._values.converter.json_schema import Schema, text_schema
from littlehorse._web.api.responses import Problem
from littlehorse.client.run_lists import bookmark_of, cursor_of
from littlehorse.client.waiting import Status

WAIT_SECONDS_MAX = 55
"""Maximum time for which a response is held. Many proxies give up after a minute."""

PAGE_SIZE, PAGE_SIZE_MAX = 20, 100
"""Default and maximum number of results of a search."""

TEXT: Schema = {"type": "string"}
NAME: Schema = {"type": "string", "minLength": 1, "maxLength": 1000}
BOOLEAN: Schema = {"type": "boolean"}
TIME = text_schema("date-time")
STATUS: Schema = {"type": "string", "enum": list(get_args(Status))}

WAIT: dict[str, Schema] = {
    "wait": {
        "type": "number",
        "minimum": 0,
        "maximum": WAIT_SECONDS_MAX,
        "description": "Seconds to wait for the end of the run. After that, the response has the run's current state.",
    }
}
_BOOKMARK = re.compile("^([A-Za-z0-9_-]{4})*([A-Za-z0-9_-]{2,3})?$")  # base64url without padding
PAGE: dict[str, Schema] = {
    "limit": {"type": "integer", "minimum": 1, "maximum": PAGE_SIZE_MAX, "default": PAGE_SIZE},
    "bookmark": {"type": "string", "pattern": _BOOKMARK.pattern, "description": "`next_bookmark` of the previous page"},
}


def described(schema: Schema, description: str) -> Schema:
    """Returns a schema with a description."""
    return {**schema, "description": description}


def object_of(required: dict[str, Schema], optional: dict[str, Schema] | None = None) -> Schema:
    """Returns the schema of an object in a response. Later releases may add properties."""
    return {"type": "object", "properties": required | (optional or {}), "required": list(required)}


UNKNOWN_FIELDS = {
    "unknown_fields": {"type": "array", "items": {"type": "string"}, "description": "Fields that the receiver ignores"}
}


def unknown_fields(paths: list[str]) -> dict[str, list[str]]:
    """Returns the part of a response that `UNKNOWN_FIELDS` describes; nothing if there are none."""
    return {"unknown_fields": paths} if paths else {}


def array_of(item: Schema) -> Schema:
    """Returns the schema of an array."""
    return {"type": "array", "items": item}


def reference(name: str) -> Schema:
    """Returns a reference to a schema of `COMPONENTS`."""
    return {"$ref": f"#/components/schemas/{name}"}


def page_of(name: str, item: Schema, **others: Schema) -> Schema:
    """Returns the schema of a page of a search."""
    return object_of({name: array_of(item), **others}, {"next_bookmark": described(TEXT, "Absent on the last page")})


def next_page(bookmark: bytes) -> dict[str, str]:
    """Returns the member of a page that continues the search, if there is more."""
    return {"next_bookmark": cursor_of(bookmark)} if bookmark else {}


def bookmark_in(query: dict[str, Any]) -> bytes | None:
    """Returns the bookmark of a request. Raises Problem."""
    if not _BOOKMARK.fullmatch(cursor := query.get("bookmark", "")):
        raise Problem(400, "The parameter bookmark is not the next_bookmark of an earlier page")
    return bookmark_of(cursor) or None


def run_schema(result: Schema, **others: Schema) -> Schema:
    """Returns the schema of a run whose result has this schema."""
    reason = object_of({"kind": TEXT, "subject": TEXT, "text": TEXT})
    return object_of(
        {"run": described(TEXT, "Id of the run"), "workflow": TEXT, "status": STATUS, "started": TIME, **others},
        {
            **UNKNOWN_FIELDS,
            "ended": TIME,
            "result": result,
            "is_masked": described(BOOLEAN, "The run has completed, but only tasks get its result"),
            "variables": described(
                {"type": "object"},
                "In a list, the searchable values; else those of a completed builder workflow without a result",
            ),
            "key": described(TEXT, "In a list, the key with which it was started"),
            "reasons": described(array_of(reason), "What the run waits for, or why it has failed"),
            "skipped_steps": described(array_of(TEXT), "After a rescue with `skip`, the steps that will not run"),
            "omitted_reasons": {"type": "integer"},
            "failure": reference("Failure"),
            "problem": described(TEXT, "Why the state of a run that was started could not be read"),
        },
    )


COMPONENTS: dict[str, Schema] = {
    "Run": run_schema({}),
    "Failure": object_of(
        {"name": described(TEXT, "Such as out-of-stock, cancelled or TASK_FAILURE"), "message": TEXT, "content": {}}
    ),
    "Problem": object_of(
        {"type": TEXT, "title": TEXT, "status": {"type": "integer"}, "detail": TEXT},
        {
            "pointer": described(TEXT, "JSON Pointer to the invalid part of the body"),
            "run": described(TEXT, "Id of the affected run"),
            "failure": reference("Failure"),
        },
    ),
}
