"""Implements SearchInbox and GetInboxTask (06/U-94 to U-96). The frontend has determined the caller's profile."""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import (
    CallerProfile,
    InboxGroup,
    InboxTask,
    SearchInboxRequest,
    SearchInboxResponse,
)
from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._definitions.signers import Restriction
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid, missing_permission, not_found
from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.colleagues import known_colleague
from littlehorse._server.search.inbox.drafts import hide_foreign_draft
from littlehorse._server.search.inbox.listing import TEXT_CHARS_MAX, Summary, TextFilter
from littlehorse._server.search.inbox.orders import Order
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.inbox.title_values import hide_other_values
from littlehorse._server.search.people.directory import Directory
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse.model import ASSIGNED, DONE, UNASSIGNED, UserTaskRunId
from littlehorse.shard.scan import PAGE_BYTES_MAX, TIME_MS_MAX, FoundEntry, Position, result_bytes

LIMIT_DEFAULT = 50
LIMIT_MAX = 200
"""Maximum number of tasks in a page. It is low because each task is decoded from the record of its run."""
EXACT_TASKS_MAX = 200
"""Length up to which every page of a list reads all its tasks, which then costs less than the rows of one page."""
SEARCH_CHARS_MAX = 500
"""Maximum length of a search text. It is low because each word is compared with each task."""
GROUPS_MAX = 1000
"""Maximum number of groups in a response, the largest ones. It keeps the response below the size of a message."""
# A task's place in a list begins with two times; bytes compare like them. A bookmark is the place of the next task.
TIMES = struct.Struct(">QQ")
_LISTS_OF_OWN_TASKS = (SearchInboxRequest.OPEN, SearchInboxRequest.MINE)
_LISTS_OF_FREE_TASKS = (SearchInboxRequest.OPEN, SearchInboxRequest.AVAILABLE)
_TASK_BYTES_MAX = (4 << 20) - (64 << 10)
"""Maximum size of a task in a response, which must fit into one gRPC message."""


class _TaskList(NamedTuple):
    """The index entries of the tasks of a list by their places, and a response with only its counts."""

    entries: dict[bytes, FoundEntry]
    counts: SearchInboxResponse


def search(services: Services, call: Call, request: SearchInboxRequest) -> SearchInboxResponse:
    """Returns a page of a list. PERMISSION_DENIED for users and groups whose tasks the caller may not see."""
    profile = call.profile
    _check_request(request)
    _check_scope(profile, request)
    missing, directory = services.stopped_shards(), Directory(services, call.tenant)
    limit, start = request.limit or LIMIT_DEFAULT, request.bookmark
    subject = call.tenant, profile.SerializeToString(), request.list, request.user_id, request.text, *request.groups
    order, response = services.inbox_orders.take((subject, start)), SearchInboxResponse(missing_shards=missing)
    with open_stores(services, is_exact=True, without=missing) as views:
        reader = TaskReader(services, call.tenant, views)
        read_list = partial(_read_list, services, reader, profile, request, directory)
        # The tasks of a kept order pass all checks again. If one has changed, or at the last page, all are read.
        places = _places_from(order, start, limit + 1) if order else []
        found = read_list([_position_at(it, request) for it in places]) if len(places) > limit else None
        if order is None or found is None or sorted(found.entries) != places:
            found = read_list(None)
            order = Order(sorted(found.entries), found.counts)
            places = _places_from(order, start, limit + 1)
        response.MergeFrom(order.counts)
        _add_page(response, reader, profile, {it: found.entries[it] for it in places}, limit, directory)
    if start and response.bookmark and not missing and len(order.places) > EXACT_TASKS_MAX:
        services.inbox_orders.put((subject, response.bookmark), order)
    return response


def _places_from(order: Order, start: bytes, count: int) -> list[bytes]:
    first = bisect_left(order.places, start)
    return order.places[first : first + count]


def _position_at(place: bytes, request: SearchInboxRequest) -> Position:
    """Returns the position in the index of the task at a place in a list."""
    _, time_ms = TIMES.unpack_from(place)
    return Position(TIME_MS_MAX - time_ms if request.list == SearchInboxRequest.DONE else time_ms, place[TIMES.size :])


def _read_list(
    services: Services,
    reader: TaskReader,
    profile: CallerProfile,
    request: SearchInboxRequest,
    directory: Directory,
    among: Sequence[Position] | None,
) -> _TaskList:
    """Finds the tasks of the requested list. With `among`, it examines and counts only those at these positions."""
    user = request.user_id or profile.user_id
    users, text = [user] if user else [], TextFilter(reader, request.text)
    entries = partial(listing.entries, reader, among=among)
    summaries = partial(listing.summaries, reader, services.inbox_summaries)

    def summarize(found: list[FoundEntry]) -> list[tuple[FoundEntry, Summary]]:
        return [it for it in summaries(found) if it[1].is_offered_to(user, profile.account, directory.deputy_of)]

    def matching(tasks: list[tuple[FoundEntry, Summary]], owner: str) -> list[tuple[FoundEntry, Summary]]:
        return [
            (entry, summary)
            for entry, summary in tasks
            if text.matches(summary, with_title=_may_see_title(profile, owner, summary.group, summary.is_signed))
        ]

    def permitted(tasks: Iterable[tuple[FoundEntry, Summary]]) -> list[tuple[FoundEntry, Summary]]:
        return [it for it in tasks if profile.may_read_all_tasks or _has_needed_group(profile, it[1])]

    absent = [name for name in directory.absences if user and directory.deputy_of(name) == user]
    mine = permitted(
        (entry, summary)
        for entry, summary in summarize(entries(ASSIGNED, "user", [*users, *absent]))
        if summary.assignment.user == user
        or not _refusal_of_absent(summary.restriction, summary.assignment.user, directory)
    )
    scope = ("all", [""]) if profile.may_read_all_tasks else ("group", list(profile.groups))
    offered = summarize(entries(UNASSIGNED, *scope))
    groups = set(request.groups)
    available = [it for it in offered if not groups or it[1].group in groups]
    if request.list == SearchInboxRequest.DONE:
        signed_as_deputy = permitted(summaries(entries(DONE, "deputy", users)))
        done = entries(DONE, "user", users) + [entry for entry, _ in signed_as_deputy]
        done = [entry for entry, _ in matching(summarize(done), user)] if text.words else done
        found = {TIMES.pack(0, TIME_MS_MAX - it.position.time_ms) + it.position.id: it for it in done}
    else:
        tasks = matching(mine, user) if request.list in _LISTS_OF_OWN_TASKS else []
        tasks += matching(available, "") if request.list in _LISTS_OF_FREE_TASKS else []
        if request.list == SearchInboxRequest.HANDED_OVER and user:
            tasks = matching([it for it in summaries(entries(ASSIGNED, *scope)) if it[1].sender == user], user)
        found = {TIMES.pack(summary.due_ms, it.position.time_ms) + it.position.id: it for it, summary in tasks}
    sizes = Counter(summary.group for _, summary in offered).most_common(GROUPS_MAX)
    counts = SearchInboxResponse(
        matches=len(found),
        mine=len(mine),
        available=len(available),
        groups=[InboxGroup(name=name, available=size) for name, size in sorted(sizes)],
    )
    return _TaskList(found, counts)


def get(services: Services, call: Call, id: UserTaskRunId) -> InboxTask:
    """Returns a task with its form. NOT_FOUND; PERMISSION_DENIED if it is neither the caller's nor of its groups."""
    if not id.wf_run_id.id or not id.user_task_guid:
        raise invalid("Missing required field wf_run_id or user_task_guid.")
    options = InboxTaskOptions.FromString(id.SerializeToString())
    wanted_file = options.shown_file
    id = UserTaskRunId(wf_run_id=id.wf_run_id, user_task_guid=id.user_task_guid)
    for shard in shards_of_tree(services, call.tenant, id.wf_run_id):
        others = [other for other in range(len(services.stores)) if other != shard]
        with open_stores(services, is_exact=True, without=others) as views:
            reader = TaskReader(services, call.tenant, views)
            stored = views[shard].get(reader.run_key(id)) if shard in views else None
            row = None if stored is None else reader.read(shard, id, stored, with_schema=True)
            restriction = reader.in_tree(shard, id.wf_run_id, None if row is None else row.restriction)
        if row is not None and options.colleague:
            group = _for_caller(row.task, reader, call.profile).task.user_group
            return _find_colleague(services, call.tenant, group, options.colleague)
        if row is not None:
            directory = Directory(services, call.tenant)
            _add_deputy(row.task, directory)
            if restriction is not None and (user := call.profile.user_id):
                absent_user = row.task.task.user_id if row.task.deputy == user else ""
                row.task.refusal = restriction.refusal(user, caller=call.profile.account, absent_user=absent_user)
                if absent_user and not row.task.refusal:
                    row.task.refusal = _refusal_of_absent(restriction, absent_user, directory)
            if row.draft is not None:
                hide_foreign_draft(row.task, row.draft, call.profile)
            if row.task.confidential_values and _may_sign(call.profile, row.task):
                row.reveal()
                services.on_disclosure(call, id, row.task.confidential_values)
            task = _for_caller(row.task, reader, call.profile)
            # A message has no room for the files of the answer and a shown file together.
            return (
                InboxTask(title_values=task.title_values, shown_file=row.shown_file(wanted_file))
                if wanted_file
                else task
            )
    raise not_found(f"Couldn't find UserTaskRun {id.user_task_guid}.")


def _find_colleague(services: Services, tenant: str, group: str, name: str) -> InboxTask:
    with open_stores(services, is_exact=True, without=services.stopped_shards()) as views:
        reader = TaskReader(services, tenant, views)
        return InboxTask(known_colleague=known_colleague(reader, services.inbox_summaries, group, name))


def _has_needed_group(profile: CallerProfile, summary: Summary) -> bool:
    """Neither a hand-over nor an absence passes on the right to answer for a group."""
    is_passed_on = bool(summary.sender) or summary.assignment.user != profile.user_id
    return not (is_passed_on and summary.group) or summary.group in profile.groups


def _add_deputy(row: InboxTask, directory: Directory) -> None:
    if row.task.status == ASSIGNED:
        row.deputy = directory.deputy_of(row.task.user_id)


def _refusal_of_absent(restriction: Restriction | None, user: str, directory: Directory) -> str:
    """Returns why an absent user may not answer, which keeps the deputy from answering too (06/E-9121)."""
    return "" if restriction is None else restriction.bar(user, directory.absences[user].person)


def _holder(row: InboxTask, profile: CallerProfile) -> str:
    """Returns the user whom a task gives a right. That is the caller if it is the deputy, or has signed as one.

    The task of a group gives a deputy no right, because only a member may answer it (06/E-9120).
    """
    if row.hand_over.sender:  # a hand-over gives its recipient no right (06/E-5751)
        return row.hand_over.sender
    deputy = row.signature.actor if row.signature.HasField("absent_account") else row.deputy
    return deputy if deputy and deputy == profile.user_id and not row.task.user_group else row.task.user_id


def _check_request(request: SearchInboxRequest) -> None:
    if request.list not in SearchInboxRequest.List.values():
        raise invalid(f"There is no list {request.list}.")
    if not 0 <= request.limit <= LIMIT_MAX:
        raise invalid(f"The limit is {request.limit}; it can be from 1 to {LIMIT_MAX}.")
    if len(request.text) > SEARCH_CHARS_MAX:
        raise invalid(f"The text has {len(request.text)} characters; it can have {SEARCH_CHARS_MAX}.")
    if 0 < len(request.bookmark) <= TIMES.size:
        raise invalid("The bookmark does not come from an inbox.")


def _check_scope(profile: CallerProfile, request: SearchInboxRequest) -> None:
    if profile.may_read_all_tasks:
        return
    needed = "Missing permissions: READ over ACL_USER_TASK is needed"
    if not profile.has_inbox or request.user_id not in ("", profile.user_id):
        raise missing_permission(f"{needed} to see the tasks of another user.", "ACL_USER_TASK", "READ")
    if not set(request.groups) <= set(profile.groups):
        raise missing_permission(f"{needed} to see the tasks of a group that is not yours.", "ACL_USER_TASK", "READ")


def _add_page(
    response: SearchInboxResponse,
    reader: TaskReader,
    profile: CallerProfile,
    entries: dict[bytes, FoundEntry],
    limit: int,
    directory: Directory,
) -> None:
    """Adds the first tasks of some entries, which are in the order of their places, and the place of the next one."""
    rows, page_bytes = {}, response.ByteSize()
    for entry, task in listing.tasks_at(reader, list(entries.values())[:limit]):
        _add_deputy(task, directory)
        _shorten(_for_caller(task, reader, profile))
        rows[entry.position] = task.SerializeToString()  # a message keeps the memory of its cleared fields
    for number, (place, entry) in enumerate(entries.items()):
        row = rows.get(entry.position)
        page_bytes += 0 if row is None else result_bytes(len(row))
        if number == limit or (response.tasks and page_bytes > PAGE_BYTES_MAX):
            response.bookmark = place
            return
        if row is not None:
            response.tasks.add().MergeFromString(row)


def _for_caller(row: InboxTask, reader: TaskReader, profile: CallerProfile) -> InboxTask:
    """Checks that the caller may see a task, removes what it may not see, and adds the form."""
    task = row.task
    holder = _holder(row, profile)
    if not profile.may_read_all_tasks and not _is_in_inbox(profile, holder, task.user_group):
        text = f"The user task belongs neither to {profile.user_id} nor to a group of this user."
        raise RpcError(Code.PERMISSION_DENIED, text)
    if not _may_see_title(profile, holder, task.user_group, row.has_recorded_values):
        row.ClearField("title_values")
        row.ClearField("changed_values")
    if not profile.may_read_runs:
        hide_other_values(row)
    docstring = row.form.description
    row.ClearField("form")
    if (form := reader.form(task.user_task_def_id)) is not None:
        row.form.CopyFrom(form)
        if docstring and not form.description:
            row.form.description = docstring
    if row.ByteSize() > _TASK_BYTES_MAX:
        _fit_into_message(row)
    return row


def _fit_into_message(row: InboxTask) -> None:
    """Removes earlier drafts from a task with large files, and then if necessary the oldest signatures."""
    for event in row.task.events:
        # Names without values say which fields a hand-over has passed on (06/E-5761).
        if any(value.ByteSize() for value in event.saved.results.values()):
            event.saved.ClearField("results")
    while row.preceding_forms and row.ByteSize() > _TASK_BYTES_MAX:
        del row.preceding_forms[0]


def _shorten(row: InboxTask) -> None:
    """Removes what lists do not show."""
    row.task.ClearField("results")
    row.task.ClearField("events")
    if row.task.notes:
        row.task.notes = row.task.notes[:TEXT_CHARS_MAX]
    if row.HasField("form"):
        row.form.ClearField("fields")


def _is_in_inbox(profile: CallerProfile, user: str, group: str) -> bool:
    return profile.has_inbox and (user == profile.user_id or group in profile.groups)


def _may_see_title(profile: CallerProfile, user: str, group: str, is_signed: bool) -> bool:
    """Without `workflow:read`, a caller sees values of a run only in a signed form that it has the right to answer."""
    return profile.may_read_runs or (is_signed and _may_answer(profile, user, group))


def _may_answer(profile: CallerProfile, user: str, group: str) -> bool:
    return profile.may_change_all_tasks or profile.may_act_for_others or _is_in_inbox(profile, user, group)


def _may_sign(profile: CallerProfile, row: InboxTask) -> bool:
    """Returns whether a signed form is open, and neither a right nor a rule prevents the caller from answering it."""
    task = row.task
    is_open = task.status in (ASSIGNED, UNASSIGNED)
    return is_open and not row.refusal and _may_answer(profile, _holder(row, profile), task.user_group)
