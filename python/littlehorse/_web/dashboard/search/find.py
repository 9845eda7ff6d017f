"""The search box: finds ids, names, titles, keys of events and values of runs."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from typing import Any, NamedTuple

import grpc

from littlehorse._connection.admin.admin_pb2 import ListSchedulesRequest
from littlehorse._connection.reads import PERMISSION_DENIED, if_permitted, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.run_data import run_name_of_key
from littlehorse._text.run_ids import is_run_name, run_id_of, run_name
from littlehorse._web.dashboard.gaps import first_of, first_results, note_gap, omitting
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rows import row as fetch_row
from littlehorse._web.dashboard.search.recent_runs import RECENT, runs_like, words_of
from littlehorse._web.dashboard.search.titles import runs_with_title
from littlehorse._web.dashboard.search.value_search import Hit, ValueSearch
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import access, definitions, events
from littlehorse.model import (
    ASSIGNED,
    UNASSIGNED,
    CorrelatedEventId,
    ExternalEventDefId,
    SearchExternalEventDefRequest,
    SearchPrincipalRequest,
    SearchTenantRequest,
    SearchUserTaskRunRequest,
)

# Values of further workflows are not searched after this time. The page names them.
SECONDS_MAX = 8.0
# Maximum number of results per kind.
MOST = 20
_DEFINITIONS_MAX = 1000


@dataclass(slots=True)
class Results:
    """The pages that a search has found, and the workflows whose values were not searched in time."""

    hits: list[Hit] = field(default_factory=list)
    left: list[str] = field(default_factory=list)

    def add(self, *hits: Hit) -> None:
        """Adds links to pages. Several results may lead to the same page, which is listed once."""
        for hit in hits:
            if not any((other.page, other.fields) == (hit.page, hit.fields) for other in self.hits):
                self.hits.append(hit)

    def as_json(self, client: ServerClient) -> dict[str, Any]:
        """Returns the data of the view. `rows` has the runs among the hits, as the list of runs shows them."""
        ids = [run_id_of(hit.fields["id"]) for hit in self.hits if hit.kind == "run"]
        rows: list[dict[str, Any]] = [
            found | {"values": {}} for id in ids if (found := fetch_row(client, id)) is not None
        ]
        return {"hits": [asdict(hit) for hit in self.hits], "rows": rows, "left": self.left}


@dataclass(frozen=True, slots=True)
class Known:
    """All definitions, and all schedules with id and workflow."""

    definitions: list[_Definition]
    schedules: list[tuple[str, str]]


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns `hits`, the pages that `text` identifies, and `left`, the workflows that were not searched.

    `name=value` finds only runs with this value. An id or a complete name finds only its object, and the result has
    `isExact`, unless `all` is set.
    """
    text = query.required_text("text").strip()
    deadline = time.monotonic() + SECONDS_MAX
    found = Results()
    name, equals, value = text.partition("=")
    if not equals:
        known = fetch_known(client)
        add_exact(client, text, known, found)
        if found.hits and not query.text("all"):
            return found.as_json(client) | {"isExact": True}
        add_names(text, known, found)
    found.add(*runs_with_title(client, text, (time.monotonic() + deadline) / 2, MOST))  # a title may contain `=`
    if not equals:
        with omitting("runs"):
            found.add(*runs_like(client, text, deadline, RECENT))
        if_permitted(lambda: _add_tasks(client, text, known, found), otherwise=None)
        if_permitted(lambda: _add_keys(client, text, found), otherwise=None)
        if_permitted(lambda: _add_access(client, text, found), otherwise=None)
    search = ValueSearch(client, name.strip() if equals else "", value.strip() if equals else text, deadline)
    found.add(*search.hits())
    found.left = search.left
    return found.as_json(client)


def fetch_known(client: ServerClient) -> Known:
    """Fetches the names of all definitions and schedules that the user may see."""
    return Known(list(_definitions(client)), list(_schedules(client)))


def add_exact(client: ServerClient, text: str, known: Known, found: Results) -> None:
    """Adds the run, schedule, worker or definition with exactly this id, key or name."""
    run = run_name_of_key(client.call, text)
    absent = grpc.StatusCode.INVALID_ARGUMENT, PERMISSION_DENIED
    if is_run_name(run) and client.find(RPC.GetWfRun, run_id_of(run), *absent) is not None:
        found.add(Hit("run", text, "run", {"id": run}))
        return
    for id, workflow in known.schedules:
        if id == text:
            found.add(Hit("schedule", text, "workflow", {"name": workflow}))
    for kind, name, newest in known.definitions:
        if name == text:
            found.add(_definition(kind, name, newest))


def _schedules(client: ServerClient) -> Iterator[tuple[str, str]]:
    """Yields id and workflow of the schedules."""
    request = ListSchedulesRequest(limit=_DEFINITIONS_MAX)
    with ignoring(PERMISSION_DENIED):
        for row in client.call_admin(RPC.ListSchedules, request).schedules:
            yield row.schedule.id.id, row.schedule.wf_spec_id.name


class _Definition(NamedTuple):
    """A definition that the user may see."""

    kind: str
    name: str
    latest_version: str


def _definitions(client: ServerClient) -> Iterator[_Definition]:
    """Yields kind, name and latest version of all definitions that the user may see."""
    for kind in definitions.KINDS:
        with ignoring(PERMISSION_DENIED):
            for one in definitions.view(client, Query({"kind": [kind]}))["definitions"]:
                yield _Definition(kind, one["name"], one["versions"][0])


def _definition(kind: str, name: str, newest: str) -> Hit:
    pages = {"workflow": "workflow", "task": "tasks", "event": "events"}
    if kind in pages:
        return Hit(kind, name, pages[kind], {"name": name})
    return Hit(kind, name, "definitions", {"kind": kind, "name": name, "version": newest})


def _matches(text: str, name: str) -> bool:
    return bool(words_of(text)) and words_of(text) in words_of(name)


def add_names(text: str, known: Known, found: Results) -> None:
    """Adds definitions and schedules whose names contain the text."""
    matching = [one for one in known.definitions if _matches(text, one.name)]
    for kind, name, newest in first_of(matching, MOST, "definitions with such a name"):
        found.add(_definition(kind, name, newest))
    schedules = [one for one in known.schedules if _matches(text, one[0])]
    for id, workflow in first_of(schedules, MOST, "schedules with such a name"):
        found.add(Hit("schedule", id, "workflow", {"name": workflow}))


def _add_tasks(client: ServerClient, text: str, known: Known, found: Results) -> None:
    """Adds open user tasks whose form has such a title, and task queues with such a worker."""
    for kind, name, _ in known.definitions:
        if kind != "form" or not _matches(text, name):
            continue
        for status in (ASSIGNED, UNASSIGNED):
            request = SearchUserTaskRunRequest(user_task_def_name=name, status=status)
            for id in first_results(client, RPC.SearchUserTaskRun, request, MOST, f"user tasks {name}"):
                run = run_name(id.wf_run_id)
                found.add(Hit("user task", f"{name}, {run}", "inbox", {"run": run, "task": id.user_task_guid}))
    for kind, name, _ in known.definitions:
        group = client.workers(name) if kind == "task" else None
        if group is not None and text in group.task_workers:
            found.add(Hit("worker", f"{text}, {name}", "tasks", {"name": name}))


def _add_keys(client: ServerClient, text: str, found: Results) -> None:
    """Adds events with this key, and runs that wait for one."""
    for id in client.results(RPC.SearchExternalEventDef, SearchExternalEventDefRequest(), _DEFINITIONS_MAX):
        key = CorrelatedEventId(key=text, external_event_def_id=ExternalEventDefId(name=id.name))
        if client.find(RPC.GetCorrelatedEvent, key, grpc.StatusCode.INVALID_ARGUMENT) is not None:
            found.add(Hit("event", f"{id.name}, key {text}", "events", {"name": id.name}))
    waiting = events.view(client, Query({}))["waiting"]
    if max(Counter(row["event"] for row in waiting if row["key"]).values(), default=0) >= events.MOST:
        note_gap(f"Of the runs that wait for an event, only the keys of the first {events.MOST} were compared.")
    for row in waiting:
        if row["key"] == text:
            found.add(Hit("run", f"{row['run']}, waits for {row['event']}", "run", {"id": row["run"]}))


def _add_access(client: ServerClient, text: str, found: Results) -> None:
    """Adds principals and tenants."""
    for id in first_results(client, RPC.SearchPrincipal, SearchPrincipalRequest(), access.MOST, "principals"):
        if _matches(text, id.id):
            found.add(Hit("principal", id.id, "access", {}))
    for tenant in first_results(client, RPC.SearchTenant, SearchTenantRequest(), access.MOST, "tenants"):
        if _matches(text, tenant.id):
            found.add(Hit("tenant", tenant.id, "now", {"tenant": tenant.id}))
