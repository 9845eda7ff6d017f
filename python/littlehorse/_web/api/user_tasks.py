"""Serves user tasks through the RPCs of the inbox, so that the right `inbox` is enough for a user's own tasks."""

from __future__ import annotations

from functools import partial
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from starlette.responses import Response

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest, InboxTask, SearchInboxRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.forms import change_in_inbox, merged_results
from littlehorse._text.json_numbers import read_stored_json
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import Schema, or_null, record_schema
from littlehorse._values.files.descriptions import without_blob_names
from littlehorse._values.files.name import PREFIX
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.bodies import process
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response, mismatches_in, refusals_at
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.descriptions import describe_user_task, time_text
from littlehorse.client.catalog.files import check_files
from littlehorse.client.catalog.readers import reader_of
from littlehorse.client.catalog.schemas import to_json
from littlehorse.client.errors import as_conflict
from littlehorse.model import UserTaskRunId, VariableValue

_LISTS = {
    "open": SearchInboxRequest.OPEN,
    "mine": SearchInboxRequest.MINE,
    "available": SearchInboxRequest.AVAILABLE,
    "done": SearchInboxRequest.DONE,
}


def _describe(found: InboxTask) -> dict[str, Any]:
    described = describe_user_task(found)
    described |= {
        "run": run_name(found.task.id.wf_run_id),
        "workflow": found.wf_spec_name,
        "opened_ms": found.task.scheduled_time.ToMilliseconds(),
        "title": {each.name: _title_json(each.value) for each in found.title_values},
    }
    if found.HasField("deadline"):
        described["deadline"] = time_text(Timestamp(seconds=found.deadline.due_ms // 1000))
    return described | ({"deputy": found.deputy} if found.deputy else {})


def _title_json(value: VariableValue) -> object:
    if PREFIX in (text := value.json_obj or value.json_arr):
        return read_stored_json(without_blob_names(text))
    return to_json(value)


async def _search(call: Call) -> Response:
    query = call.query
    request = SearchInboxRequest(
        list=_LISTS[query.get("list", "open")],
        user_id=query.get("user", ""),
        groups=[query["group"]] if "group" in query else [],
        text=query.get("text", ""),
        limit=query.get("limit", schemas.PAGE_SIZE),
        bookmark=schemas.bookmark_in(query) or b"",
    )
    page = await call.connection.call_admin(RPC.SearchInbox, request)
    listed = _SUMMARY | _DEADLINE | _DEPUTY
    tasks = [{name: value for name, value in _describe(found).items() if name in listed} for found in page.tasks]
    content = {"user_tasks": tasks, "matches": page.matches, "missing_shards": list(page.missing_shards)}
    return json_response(content | schemas.next_page(page.bookmark))


async def _id(call: Call) -> UserTaskRunId:
    return UserTaskRunId(wf_run_id=await call.run_id(), user_task_guid=call.path["task"])


async def _get(call: Call) -> Response:
    return json_response(_describe(await call.connection.call_admin(RPC.GetInboxTask, await _id(call))))


def _read_answers(found: InboxTask, answers: dict[str, Any]) -> dict[str, VariableValue]:
    """Converts answers to the types of their fields. The server checks that the required ones are present."""
    form = Answers(found)
    optional = record_schema({name: or_null(each) for name, each in form.schema["properties"].items()})
    with mismatches_in("answers"):
        results = form.read(answers if form.is_checked else reader_of(optional)(answers))
    check_files(found, results)
    return results


async def _change(action: ChangeInboxTaskRequest.Action, call: Call) -> Response:
    fields, id = await call.fields(), await _id(call)
    must_read = "answers" in fields or "opened_ms" in fields
    found = await call.connection.call_admin(RPC.GetInboxTask, id) if must_read else InboxTask()
    if fields.get("opened_ms") not in (None, found.task.scheduled_time.ToMilliseconds()):
        raise Problem(404, "This user task was deleted. A new run with the same id has opened another one")
    answers = await process(call.body, lambda: _read_answers(found, fields["answers"])) if "answers" in fields else None
    with as_conflict():
        results = None if answers is None else merged_results(found, answers)
    request = ChangeInboxTaskRequest(
        id=id,
        action=action,
        user_id=fields.get("user", ""),
        results=results,
        comment=fields.get("comment", ""),
    )
    with refusals_at("answers"):
        await call.connection.fetch_with(lambda rpc: change_in_inbox(rpc, request))
    return Response(status_code=204)


_USER = schemas.described(schemas.NAME, "By default the caller. Required if the server does not authenticate callers.")
_OPENED = schemas.described({"type": "integer"}, "Tells the task from that of a later run with the same id")
_ANSWERS = {
    "answers": {
        "type": "object",
        "description": "Values by field, as in `answers_schema`. Omitted fields keep their values",
    }
}
_DETAILS: dict[str, Schema] = {"answers_schema": {"type": "object"}, "saved_answers": {"type": "object"}}
_FORCED_CHANGE = schemas.object_of(
    {"kind": schemas.TEXT, "time": schemas.TIME, "by": schemas.TEXT, "name": schemas.TEXT}, {"before": {}, "value": {}}
)
_SIGNED_VALUES: dict[str, Schema] = {
    "values": schemas.described({"type": "object"}, "The values that a signed form covers"),
    "changed_values": schemas.described({"type": "object"}, "The present values that differ from `values`"),
    "forced_changes": schemas.described(schemas.array_of(_FORCED_CHANGE), "The changes of signed values, oldest first"),
    "warnings": schemas.described(schemas.array_of(schemas.TEXT), "Sentences to show to the signer"),
}
_SUMMARY: dict[str, Schema] = {
    "user_task": schemas.described(schemas.TEXT, "RUN/TASK, as in its path"),
    **dict.fromkeys(("run", "workflow", "form", "user", "group", "notes"), schemas.TEXT),
    "status": {"type": "string", "enum": ["UNASSIGNED", "ASSIGNED", "DONE", "CANCELLED"]},
    "since": schemas.TIME,
    "opened_ms": _OPENED,
    "title": schemas.described({"type": "object"}, "Up to four inputs of the run"),
}
_DEADLINE = {"deadline": schemas.described(schemas.TIME, "When the task is cancelled or reassigned")}
_DEPUTY = {"deputy": schemas.described(schemas.TEXT, "Who may answer in place of the absent user")}
_PAGE = schemas.page_of(
    "user_tasks",
    schemas.object_of(_SUMMARY, _DEADLINE | _DEPUTY),
    matches=schemas.described({"type": "integer"}, "Number of tasks on all pages"),
    missing_shards=schemas.described(schemas.array_of({"type": "integer"}), "If there are any, tasks are missing"),
)


def _change_operation(verb: str, summary: str, required: dict[str, Schema]) -> Operation:
    return Operation(
        "POST",
        f"/user-tasks/{{run}}/{{task}}/{verb}",
        f"{verb}_user_task",
        summary,
        partial(_change, getattr(ChangeInboxTaskRequest, verb.upper())),
        {204: ("Done", None)},
        body=record_schema({"user": _USER, "opened_ms": _OPENED, **required}, required),
    )


OPERATIONS = [
    Operation(
        "GET",
        "/user-tasks",
        "search_user_tasks",
        "List the tasks of a user and of their groups, the most urgent first",
        _search,
        {200: ("A page of tasks, with the first 1,000 characters of their notes", _PAGE)},
        query={
            "list": {"type": "string", "enum": list(_LISTS), "default": "open"},
            "user": schemas.described(schemas.NAME, "By default the caller"),
            "group": schemas.described(schemas.NAME, "Of the available tasks, only those of this group"),
            "text": {"type": "string", "maxLength": 200, "description": "Words that must all occur in a task"},
            **schemas.PAGE,
        },
    ),
    Operation(
        "GET",
        "/user-tasks/{run}/{task}",
        "get_user_task",
        "Get a user task with its form",
        _get,
        {200: ("The task", schemas.object_of(_SUMMARY | _DETAILS, _DEADLINE | _DEPUTY | _SIGNED_VALUES))},
    ),
    _change_operation("claim", "Take a task; 409 if another user has it", {}),
    _change_operation("release", "Return a task to its group", {}),
    _change_operation("save", "Take a task, and add answers to its draft", _ANSWERS),
    _change_operation("complete", "Take a task, and complete it; the same request may be repeated", _ANSWERS),
    _change_operation("comment", "Add a comment to a task", {"comment": {"type": "string", "minLength": 1}}),
]
