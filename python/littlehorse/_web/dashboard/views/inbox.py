"""The page "Inbox": user tasks, for people without knowledge of workflows."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    CallerProfile,
    InboxDeadline,
    InboxTask,
    SearchInboxRequest,
    SearchInboxResponse,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.forms import handed_over_fields
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.forms.agent_forms import has_literal_notes, shown_task
from littlehorse._web.dashboard.forms.answers import basis_of
from littlehorse._web.dashboard.forms.display import describe_fields
from littlehorse._web.dashboard.forms.markdown import Element, parse_markdown, plain_text
from littlehorse._web.dashboard.forms.refused_answers import refusal_of_answer
from littlehorse._web.dashboard.forms.signatures import (
    changed_values,
    comments_of,
    earlier_signatures,
    forced_changes,
    has_file,
    signed_values,
)
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_milliseconds
from littlehorse._web.dashboard.permitted import closed_actions, closed_pages
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.rows import title_value
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import ACLResource, Principal, UserTaskRun, UserTaskRunId, UserTaskRunStatus

# Tasks per page: a few screens of a phone.
TASKS_MAX = 25
_LISTS = {
    "open": SearchInboxRequest.OPEN,
    "mine": SearchInboxRequest.MINE,
    "free": SearchInboxRequest.AVAILABLE,
    "done": SearchInboxRequest.DONE,
    "handed": SearchInboxRequest.HANDED_OVER,
}
# `ask` appends a paragraph that begins with these words to the notes of a form that opens again.
_REFUSAL_START = "The previous answer"


def view_profile(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns the user of the page and their rights. A clerk has none beyond user tasks, and sees only the inbox."""
    profile: CallerProfile = client.call_admin(RPC.GetCallerProfile, Empty())
    principal: Principal = client.call(RPC.Whoami, Empty())
    # The rights in a tenant replace the global ones (08/A-1).
    acls = principal.per_tenant_acls.get(client.tenant, principal.global_acls).acls
    resources = {resource for acl in acls for resource in acl.resources}
    return {
        "user": profile.user_id,
        "name": profile.display_name,
        "isClerk": bool(profile.user_id) and resources <= {ACLResource.ACL_USER_TASK},
        "mayReadAll": profile.may_read_all_tasks,
        "mayActForOthers": profile.may_act_for_others,
        "closedPages": closed_pages(profile, [*acls, *principal.global_acls.acls]),
        "closedActions": closed_actions(profile, [*acls, *principal.global_acls.acls]),
        "mayReadRuns": profile.may_read_runs,
        "tokenGroups": list(profile.token_groups),
        "hasOmittedGroups": profile.has_omitted_groups,
    }


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns a page of each `list` of `user` (default: mine, free and done), the most urgent task first.

    `group` limits the unassigned tasks, and `text` all of them. `matches` and `next` belong to the first list; `after`
    is the `next` of its previous page.
    """
    names = list(dict.fromkeys(query.all("list"))) or ["mine", "free", "done"]
    pages = [_search(client, query, name, "" if index else query.text("after")) for index, name in enumerate(names)]
    first = pages[0]
    return {name: [_task(task) for task in page.tasks] for name, page in zip(names, pages, strict=True)} | {
        "counts": {"mine": first.mine, "free": first.available},
        "matches": first.matches,
        "next": base64.urlsafe_b64encode(first.bookmark).decode(),
        "groups": sorted(group.name for group in first.groups),
        "isPartial": any(page.missing_shards for page in pages),
    }


def view_one(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns one task with its form, the saved answers, comments and history."""
    id = UserTaskRunId(wf_run_id=query.run_id("run"), user_task_guid=query.required_text("task"))
    found: InboxTask = client.call_admin(RPC.GetInboxTask, id)
    task = found.task
    shown = shown_task(found)
    notes, remark = _notes_and_reason(found, shown.notes)
    refusal = refusal_of_answer(remark, shown.form.fields)
    fields = describe_fields(shown.form, shown.saved, has_files=True)
    handed_over = handed_over_fields(found)
    for field in fields:
        if field["name"] in handed_over:
            field["help"] = f"Entered by {found.hand_over.sender}. {field['help']}".strip()
    card = _task(found)
    return card | {
        "about": list(signed_values(found)) if found.has_recorded_values else card["about"],
        "notes": shown.notes,
        "markdown": [Element(tag="p", parts=[notes])] if has_literal_notes(task) else parse_markdown(notes),
        "reason": refusal.text,
        "problems": refusal.problems,
        "fields": fields,
        "basis": basis_of(task.results),
        "comments": comments_of(task),
        "signedAt": found.signature.time_ms or None,
        "startedBy": found.started_by,
        "isReturned": found.is_returned,
        "hasRecordedValues": found.has_recorded_values,
        "signatures": list(earlier_signatures(found)),
        "changedValues": list(changed_values(found)),
        "forcedChanges": list(forced_changes(found)),
        "refusal": found.refusal,
        "actor": found.signature.actor,
        "history": _history(task),
    }


def _search(client: ServerClient, query: Query, name: str, after: str) -> SearchInboxResponse:
    if name not in _LISTS:
        raise RequestError(400, "no list", f"{name[:50]!r} is not a list of the inbox: {', '.join(_LISTS)}.")
    try:
        bookmark = base64.b64decode(after, altchars=b"-_", validate=True)
    except ValueError as error:
        raise RequestError(400, "no place", "This link names no page of the list. Choose a list above.") from error
    request = SearchInboxRequest(
        list=_LISTS[name],
        user_id=query.text("user"),
        groups=query.all("group"),
        text=query.text("text"),
        limit=TASKS_MAX,
        bookmark=bookmark,
    )
    found: SearchInboxResponse = client.call_admin(RPC.SearchInbox, request)
    return found


def _task(found: InboxTask) -> dict[str, Any]:
    task = found.task
    notes, _ = _notes_and_reason(found, task.notes[: 4 * LIST_TEXT_MAX])
    hint = notes if has_literal_notes(task) else plain_text(notes)
    return {
        "run": run_name(task.id.wf_run_id),
        "task": task.id.user_task_guid,
        "title": task.user_task_def_id.name,
        "description": found.form.description,
        "status": UserTaskRunStatus.Name(task.status),
        "user": task.user_id,
        "group": task.user_group,
        "since": to_milliseconds(task.scheduled_time),
        "deadline": _deadline(found.deadline) if found.HasField("deadline") else None,
        "hint": hint if len(hint) <= LIST_TEXT_MAX else f"{hint[:LIST_TEXT_MAX]}…",
        "about": [title_value(it.name, it.value) for it in found.title_values if not has_file(it.value)],
        "resultTexts": list(found.result_texts),
        "deputy": found.deputy,
        "sender": found.hand_over.sender,
        "refusedAuthor": found.refused_answer.user,
        "repeatedAs": found.repeated_as,
        "isSigned": found.is_signed_form,
        "isUnchecked": found.is_unchecked,
    }


def _notes_and_reason(found: InboxTask, notes: str) -> tuple[str, str]:
    """Separates the notes of the workflow from the reason for which a validator has refused the previous answer."""
    if not found.HasField("refused_answer"):
        return notes, ""
    own, start, reason = f"\n\n{notes}".partition(f"\n\n{_REFUSAL_START}")
    return own.removeprefix("\n\n"), (start + reason).strip()


def _deadline(deadline: InboxDeadline) -> dict[str, Any]:
    """Returns the time of a deadline, and what the task does then."""
    passes = f"goes to {deadline.next_owner}" if deadline.next_owner else "passes to another person"
    return {"at": deadline.due_ms, "what": "is cancelled" if deadline.cancels else passes}


def _history(task: UserTaskRun) -> list[dict[str, Any]]:
    return [
        {"time": to_milliseconds(event.time), "text": text} for event in task.events for text in _history_texts(event)
    ]


def _history_texts(event: Any) -> Iterator[str]:
    case = event.WhichOneof("event")
    if case == "assigned":
        assigned = event.assigned
        if assigned.new_user_id:
            yield f"assigned to {assigned.new_user_id}"
        else:
            yield f"offered to {assigned.new_user_group}"
    elif case == "saved":
        yield f"saved by {event.saved.user_id}"
    elif case == "completed":
        yield "done"
    elif case == "cancelled":
        yield "cancelled"
