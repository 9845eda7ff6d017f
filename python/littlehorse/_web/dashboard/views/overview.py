"""The start page "Now": current failures, queues without workers, and waiting runs."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import PurePath
from typing import Any

from littlehorse._connection.admin.admin_pb2 import (
    CountWfRunsRequest,
    CountWfRunsResponse,
    FailureCount,
    ListFailedHandlersRequest,
    WfRunCount,
)
from littlehorse._connection.admin.run_outcome_pb2 import OriginalFailure
from littlehorse._connection.reads import PERMISSION_DENIED, if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs import failed_handlers
from littlehorse._runs.calls.statements import Statements
from littlehorse._runs.fallback.names import is_job_workflow, node_title, queue_title
from littlehorse._runs.fallback.tracebacks import place_in_task
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.program import Program
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._web.dashboard.gaps import first_of, note_gap, note_unexamined
from littlehorse._web.dashboard.incidents import (
    Incident,
    Version,
    VersionShare,
    incidents_of,
    is_current,
    ranked,
    version_share,
)
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, version
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rescue_choices import is_outdated
from littlehorse._web.dashboard.run_pages import fetch_page, first_day_ms
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import repairs, servers
from littlehorse._web.dashboard.views.limits import name_limits
from littlehorse._web.dashboard.views.tasks import abandoned, failing_tasks, outage_row, outages, paused
from littlehorse.model import (
    ERROR,
    EXCEPTION,
    HALTED,
    RUNNING,
    LHStatus,
    ListTaskRunsRequest,
    SearchWfRunRequest,
    WfRunId,
    WfSpecId,
)

DAYS = 7
# Maximum number of causes in a list.
CAUSES_MAX = 50
# Maximum number of TaskRuns that are read of a job (a task started on its own). Each rescue adds one.
_JOB_TASKS_MAX = 100
_OLDEST = 5
_RECENT = 8
# If child runs are among the latest runs, this many are read to find their parents.
_RECENT_WITH_CHILDREN = 100


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns failures by cause, queues without workers, broken servers, the oldest waiting runs and the latest runs.

    `known` has the failures whose cause was acknowledged. `exceptions` has the runs that ended with an exception of the
    workflow, which is a result and no incident. `failed` counts neither, nor the `parents` of a cause: runs that failed
    only because their child did. `share` belongs to the first of the `failures`. `failedEarlier` counts the runs
    that failed before these `days`, and that still exist. The `outage` of a cause is its place in `failing`.
    A known cause `hasFailedSince` its acknowledgement if later runs wait for a rescue, which the retention spares.
    `retrying` names the tasks whose failed attempts are being repeated, but are no outage so far.
    """
    cluster = if_permitted(lambda: servers.fetch(client), otherwise=None)
    if cluster is not None and cluster.stopped_shards and len(cluster.stopped_shards) == len(cluster.shards):
        # Each other call would wait for a leader, and then fail.
        return {"hasStopped": True, "servers": servers.urgent(cluster)}
    first_day = first_day_ms(DAYS)
    counted: CountWfRunsResponse = client.call_admin(
        RPC.CountWfRuns, CountWfRunsRequest(earliest_ms=first_day, by_cause=True)
    )
    note_unexamined(counted.failures_left_out)
    now = time.time_ns() // 1_000_000
    incidents = incidents_of(ranked(counted.failures, now))
    errors = [it for it in incidents if it.cause.status == ERROR]
    failures = [it for it in errors if not it.cause.HasField("acknowledged_ms")]
    known = [it for it in errors if it.cause.HasField("acknowledged_ms")]
    exceptions = [it for it in incidents if it.cause.status == EXCEPTION]
    queues = if_permitted(lambda: abandoned(client), otherwise=None)
    if queues is None:
        note_gap("You may not see task queues, so queues without a worker are not included.")
    paused_queues = [] if queues is None else paused(client)
    paused_names = {queue["name"] for queue in paused_queues}
    waiting, recent = _waiting(client), _recent(client)
    name_limits(client, waiting + recent)
    versions = failing_versions(counted)
    attempts = failing_tasks(client)
    failing = outages(attempts)
    recently_failed = sum(part.runs.get("ERROR", 0) for part in (*counted.counts, *counted.late_failures))

    def row(incident: Incident) -> dict[str, Any]:
        cause = incident.cause
        return cause_row(cause) | {
            "bug": _bug(client, cause),
            "isOfCleanup": _is_of_cleanup(client, cause),
            "isJob": is_job_workflow(cause.wf_spec, cause.step),
            "isCurrent": is_current(cause, now),
            "hasFailedSince": cause.HasField("acknowledged_ms") and cause.last_ms > cause.acknowledged_ms,
            "outage": next(
                (at for at, it in enumerate(failing) if it.has_ended_runs(cause.step, cause.last_message)), None
            ),
            "parents": [cause_row(parent) for parent in incident.parents],
            "versions": sorted(versions.get((cause.wf_spec, cause.step), ())),
        }

    found = {
        "failed": recently_failed
        - sum(it.cause.runs for it in known)
        - counted.taken_over
        - sum(parent.runs for it in errors for parent in it.parents),
        "failedEarlier": _failed_earlier(client, counted, first_day),
        "failures": [row(it) for it in first_of(failures, CAUSES_MAX, "causes of failures")],
        "share": _share(client, failures[0].cause, counted, first_day) if failures else None,
        "known": [row(it) for it in known],
        "exceptions": [row(it) for it in first_of(exceptions, CAUSES_MAX, "causes of exceptions")],
        "leftOut": counted.failures_left_out,
        "days": DAYS,
        "servers": [] if cluster is None else servers.urgent(cluster),
        "repairs": repairs.unfinished(client),
        "queues": [queue for queue in queues or () if queue["name"] not in paused_names],
        "paused": paused_queues,
        "failing": [outage_row(client, it) for it in failing],
        "retrying": [queue_title(it.task) for it in attempts.retrying],
        "handlers": _failed_handlers(client, first_day),
        "halted": fetch_page(client, SearchWfRunRequest(status=HALTED), _OLDEST).rows,
        "waiting": waiting,
        "recent": recent,
    }
    return found | {"needsPerson": _needs_person(found)}


def _needs_person(found: dict[str, Any]) -> bool:
    """Returns whether anything will stay as it is unless somebody acts (08/E-8270)."""
    problems = "failedEarlier", "servers", "queues", "paused", "failing", "handlers", "halted"
    has_idle_repair = any(repair["state"] not in ("tries", "works") for repair in found["repairs"])
    has_failed = found["failed"] > 0 or any(cause["hasFailedSince"] for cause in found["known"])
    return has_failed or has_idle_repair or any(found[name] for name in problems)


def _failed_earlier(client: ServerClient, recent: CountWfRunsResponse, first_day: int) -> int:
    """Counts the runs that failed before `first_day`.

    The totals of all days only select the workflows that are read by day. They are newer than `recent`, so the
    difference also has the runs that have failed in between.
    """

    def count(request: CountWfRunsRequest) -> Iterable[WfRunCount]:
        response: CountWfRunsResponse = client.call_admin(RPC.CountWfRuns, request)
        return response.counts

    ever, of_recent_days = _errors(count(CountWfRunsRequest(all_days=True))), _errors(recent.counts)
    names = [name for name in ever if ever[name] not in (0, of_recent_days[name])]
    days = [part for name in names for part in count(CountWfRunsRequest(wf_spec=name)) if part.day_ms < first_day]
    return (_errors(days) - _errors(recent.late_failures)).total()


def _errors(parts: Iterable[WfRunCount]) -> Counter[str]:
    """Returns the number of failed runs by workflow."""
    found = Counter[str]()
    for part in parts:
        found[part.wf_spec] += part.runs.get("ERROR", 0)
    return found


def _is_of_cleanup(client: ServerClient, cause: FailureCount) -> bool:
    """Returns whether the latest run of a cause that needs a person was cancelled, and has failed to clean up."""
    if cause.status != ERROR or cause.HasField("acknowledged_ms"):
        return False
    run = client.find(RPC.GetWfRun, run_id_of(cause.last_run), PERMISSION_DENIED)
    return run is not None and outcome_of(run).is_of_cleanup


def _bug(client: ServerClient, cause: FailureCount) -> dict[str, str] | None:
    """Returns the exception and the place of a failure in a job or in a workflow's own code; otherwise None."""
    is_job = is_job_workflow(cause.wf_spec, cause.step)
    if cause.step != cause.wf_spec and not is_job:
        return None
    run = client.find(RPC.GetWfRun, run_id_of(cause.last_run), PERMISSION_DENIED)
    if run is None:
        return None
    original = outcome_of(run).original
    place = _place_in_job(client, run.id) if is_job else _place_of(original, client.program(run.wf_spec_id))
    return {"exception": original.exception.rpartition(".")[2] or original.name, "place": place} if place else None


def _place_in_job(client: ServerClient, run_id: WfRunId) -> str:
    """Returns where the last attempt of a job has raised an exception; nothing if that is unknown."""
    request = ListTaskRunsRequest(wf_run_id=run_id)
    tasks = if_permitted(lambda: list(client.results(RPC.ListTaskRuns, request, _JOB_TASKS_MAX)), otherwise=None)
    if not tasks:
        return ""
    last = max(tasks, key=lambda task: task.scheduled_at.ToNanoseconds())
    return place_in_task(last.attempts[-1].error.message, last.task_def_id.name) if last.attempts else ""


def _place_of(original: OriginalFailure, program: Program | None) -> str:
    """Returns where a workflow has raised an exception, such as `shop.py:42`; nothing if that is unknown."""
    frame = None
    if program is not None and original.HasField("place"):
        frame = next(iter(program.frames_of_path([original.place])), None)
    elif program is not None and original.line:
        frame = Statements(program).frame_in(original.function, original.line)
    if frame is not None and frame.file:
        return f"{PurePath(frame.file).name}:{frame.line}"
    return f"line {original.line} of {original.function}" if original.line else ""


def _failed_handlers(client: ServerClient, first_day: int) -> list[dict[str, Any]]:
    """Returns the events whose handlers have failed. Their runs go on, so no other list has them."""
    found = client.call_admin(RPC.ListFailedHandlers, ListFailedHandlersRequest(earliest_ms=first_day))
    if found.has_more:
        note_gap("Only the latest failed handlers of events are included.")
    return [
        {
            "workflow": incident.workflow,
            "event": incident.event,
            "isHeld": incident.is_held,
            "state": incident.state.value,
            "isOutdated": incident.is_held and is_outdated(client.call, run_id_of(incident.runs[-1])),
            "text": incident.message,
            "count": incident.count,
            "last": incident.last_ms,
            "runs": incident.runs,
        }
        for incident in first_of(failed_handlers.incidents_of(found.handlers), CAUSES_MAX, "failed handlers")
    ]


def failing_versions(counted: CountWfRunsResponse) -> dict[tuple[str, str], set[str]]:
    """Returns the versions whose runs have failed at each step, by workflow and title of the step."""
    found = defaultdict(set)
    for part in (*counted.counts, *counted.late_failures):
        for at in part.standing:
            if at.status in (ERROR, EXCEPTION):
                found[part.wf_spec, node_title(at.node, part.wf_spec)].add(f"{part.major_version}.{part.revision}")
    return found


def _share(
    client: ServerClient, cause: FailureCount, counted: CountWfRunsResponse, first_day: int
) -> dict[str, Any] | None:
    """Returns how many runs have failed with this cause since the version with which it began, if there is one."""

    def id_of(number: Version) -> WfSpecId:
        return WfSpecId(name=cause.wf_spec, major_version=number[0], revision=number[1])

    def read() -> VersionShare | None:
        return version_share(cause, counted, first_day, lambda number: client.created_ms(id_of(number)))

    share = if_permitted(read, otherwise=None)
    if share is None:
        return None
    return {
        "version": version(id_of(share.version)),
        "failed": share.failed,
        "runs": share.runs,
        "isExact": share.is_exact,
    }


def _recent(client: ServerClient) -> list[dict[str, Any]]:
    """Returns the latest runs. Child runs are folded into their parent's line, so they do not count."""
    runs = fetch_page(client, SearchWfRunRequest(), _RECENT).runs
    if any(run.found.wf_run.id.HasField("parent_wf_run_id") for run in runs):
        runs = fetch_page(client, SearchWfRunRequest(), _RECENT_WITH_CHILDREN).runs
    roots = [run_name(run.found.wf_run.id).partition("_")[0] for run in runs]
    shown = list(dict.fromkeys(roots))[:_RECENT]
    return [run.row() for run, root in zip(runs, roots, strict=True) if root in shown]


def _waiting(client: ServerClient) -> list[dict[str, Any]]:
    """Returns the oldest runs that are still running."""
    return fetch_page(client, SearchWfRunRequest(status=RUNNING), _OLDEST, newest_first=False).rows


def cause_row(found: FailureCount) -> dict[str, Any]:
    """Returns the runs that failed at the same step for the same reason, with the last of them as a sample."""
    return {
        "workflow": found.wf_spec,
        "status": LHStatus.Name(found.status),
        "step": found.step,
        "failure": found.failure_name,
        "text": to_json_value(found.last_message, LIST_TEXT_MAX),
        "cause": found.cause,
        "causeId": found.cause_id,
        "wrapsError": found.wraps_error,
        "count": found.runs,
        "first": found.first_ms,
        "last": found.last_ms,
        "sample": found.last_run,
        "acknowledged": {"at": found.acknowledged_ms, "by": found.acknowledged_by}
        if found.HasField("acknowledged_ms")
        else None,
    }
