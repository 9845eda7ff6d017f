"""The page "Workflows": a list, and for each workflow its versions, differences, diagram and schedules."""

from __future__ import annotations

from collections import Counter
from functools import cache, partial
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ListSchedulesRequest, ListSchedulesResponse, Schedule
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.scheduled_time import local_text
from littlehorse._connection.admin.schedules import (
    CATCH_UPS,
    OUTCOMES,
    OVERLAPS,
    date_of,
    declaration_note,
    idle_state,
    timing_text,
)
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import named_variables, queue_title
from littlehorse._runs.search.declared import DeclaredValue, choices_at, primitive_type_of
from littlehorse._runs.search.kinds import Kind
from littlehorse._runs.versions import VersionsInUse, workers_of
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.cron_words import cron_words
from littlehorse._web.dashboard.gaps import first_results, note_gap, omitting
from littlehorse._web.dashboard.graph import is_masked, workflow
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, version
from littlehorse._web.dashboard.permitted import workflow_versions
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_pages import run_counts
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.versions import changes
from littlehorse.model import SearchWfSpecRequest, VariableType, WfSpecId

VERSIONS_MAX = 5000
# Failures within this number of days are counted.
DAYS = 7
_SCHEDULES_MAX = 100
# Maximum number of next starts, of all workflows together.
_STARTS_MAX = 10


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Lists all workflows by name, with their running and recently failed runs, and the next scheduled starts."""
    latest: dict[str, WfSpecId] = {}
    counts: dict[str, int] = {}
    # The server returns versions in ascending order.
    for id in workflow_versions(client, VERSIONS_MAX, "workflow versions"):
        latest[id.name] = id
        counts[id.name] = counts.get(id.name, 0) + 1
    runs: dict[str, Counter[str]] = {name: Counter() for name in latest}
    is_counted = False
    with omitting("the numbers of runs"):
        for days, statuses in ((0, ("RUNNING",)), (DAYS, ("ERROR",))):
            for part in run_counts(client, days, with_late_failures=days > 0):
                found = {status: part.runs.get(status, 0) for status in statuses}
                runs.setdefault(part.workflow, Counter()).update(found)
        is_counted = True
    owners = Owners(client.call)
    upcoming = [it for it in _schedules(client, _STARTS_MAX + 1) if not it["hasEnded"]]
    return {
        "days": DAYS,
        "workflows": [
            {
                "name": name,
                "application": owners.of("workflow", name),
                "version": version(id),
                "versions": counts[name],
                "created": client.created_ms(id),
                "running": runs[name]["RUNNING"] if is_counted else None,
                "failed": runs[name]["ERROR"] if is_counted else None,
            }
            for name, id in sorted(latest.items())
        ],
        "schedules": upcoming[:_STARTS_MAX],
        "hasMoreSchedules": len(upcoming) > _STARTS_MAX,
    }


def view_one(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the workflow `name` in `version`, by default the latest one."""
    name, selected = query.required_text("name"), query.text("version")
    ids = first_results(client, RPC.SearchWfSpec, SearchWfSpecRequest(name=name), VERSIONS_MAX, "versions")
    chosen = [id for id in ids if version(id) == selected] if selected else ids[-1:]
    if not chosen:
        raise RequestError(404, "NOT_FOUND", f"There is no workflow {name[:100]} {selected[:20]}".rstrip() + ".")
    position = ids.index(chosen[0])
    previous = ids[position - 1] if position else None
    schedules = _schedules(client, _SCHEDULES_MAX + 1, name)
    if len(schedules) > _SCHEDULES_MAX:
        note_gap(f"Only the {_SCHEDULES_MAX} schedules that start next are included.")
    program = client.program(chosen[0])
    return {
        "workflow": workflow(client.wf_spec(chosen[0]), program),
        "values": _values(client, chosen[0]),
        "application": Owners(client.call).of("workflow", name),
        "deployedBy": program.deployed_by if program else "",
        "versions": [version(id) for id in reversed(ids)],
        "before": None if previous is None else version(previous),
        "changes": [] if previous is None else changes(client, previous, chosen[0]),
        "schedules": schedules[:_SCHEDULES_MAX],
        "inUse": if_permitted(lambda: _in_use(client, name), otherwise=None) or [],
    }


def _values(client: ServerClient, id: WfSpecId) -> list[dict[str, object]]:
    """Returns the variables and fields that can be columns and filters of a list, the searchable ones first."""
    wf_spec = client.wf_spec(id)
    named = {it.var_def.name for it in named_variables(wf_spec, wf_spec.entrypoint_thread_name)}
    declared = [it for it in client.declared_values(id) if it.variable in named and not is_masked(it.definition)]
    return [
        {"name": it.name, "kind": _kind(it).value, "choices": sorted(choices_at(it.schema, it.keys) or ()) or None}
        for it in sorted(declared, key=lambda it: not it.is_searchable)
    ]


def _kind(declared: DeclaredValue) -> Kind:
    """Searches know the kind of a builder's string or record only from each stored value."""
    if declared.kind is not Kind.UNKNOWN or declared.keys or declared.is_python:
        return declared.kind
    kinds: dict[int | None, Kind] = {VariableType.STR: Kind.TEXT, VariableType.JSON_OBJ: Kind.RECORD}
    return kinds.get(primitive_type_of(declared.definition), Kind.UNKNOWN)


def _in_use(client: ServerClient, name: str) -> list[dict[str, Any]]:
    """Returns the versions with open runs or schedules, the newest first, each with the tasks that it needs."""

    def call(rpc: AnyRpc, request: Any) -> Any:
        return client.wf_spec(request) if rpc == "GetWfSpec" else client.call(rpc, request)

    workers = cache(partial(workers_of, client.call))
    return [
        {
            "version": each.number,
            "open": each.open_runs,
            "failed": each.failed_runs,
            "schedules": each.schedules,
            "tasks": [{"name": it, "title": queue_title(it), "workers": workers(it)} for it in each.queues],
        }
        for each in reversed(VersionsInUse(call, [name], is_exact=False).versions)
        if each.workflow == name
    ]


def _schedules(client: ServerClient, most: int, workflow: str = "") -> list[dict[str, Any]]:
    """Returns the schedules of one workflow, or of all, ordered by their next start."""
    request = ListSchedulesRequest(wf_spec=workflow, limit=most)
    with omitting("the schedules"):
        found: ListSchedulesResponse = client.call_admin(RPC.ListSchedules, request)
        return [_schedule(row) for row in found.schedules]
    return []


def _schedule(row: Schedule) -> dict[str, Any]:
    """Returns a schedule. `next` is the time of its next start, `problem` the reason why its latest start failed."""
    schedule = row.schedule
    inputs = sorted(schedule.variables.items())
    problem = (
        {"at": row.refused_ms, "text": to_json_value(row.reason, LIST_TEXT_MAX)} if row.HasField("reason") else None
    )
    return {
        "id": schedule.id.id,
        "workflow": schedule.wf_spec_id.name,
        "cron": timing_text(row),
        "words": "" if row.options.every_ms else cron_words(schedule.cron_expression),
        "zone": row.time_zone,
        "overlap": OVERLAPS[row.options.overlap],
        "catchUp": CATCH_UPS[row.options.catch_up],
        "isPaused": row.options.is_paused,
        "hasEnded": idle_state(row) == "ended",
        "firstDate": str(date_of(row.options.first_date) or ""),
        "lastDate": str(date_of(row.options.last_date) or ""),
        "declaration": declaration_note(row),
        "next": row.next_ms or None,
        "nextText": local_text(row.next) if row.HasField("next") else "",
        "inputs": [{"name": name, "value": to_json_value(value, LIST_TEXT_MAX)} for name, value in inputs],
        "problem": problem,
        "starts": [
            {
                "time": local_text(it.time),
                "outcome": OUTCOMES[it.outcome],
                "run": run_name(it.wf_run_id) if it.outcome == it.STARTED else None,
                "reason": it.reason,
                "isManual": it.time.is_manual,
            }
            for it in reversed(row.starts)
        ],
    }
