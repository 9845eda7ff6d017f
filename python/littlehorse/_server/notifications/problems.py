"""Finds the problems of which operators are notified: new causes of failures, tasks that keep failing or that no
worker takes, unusually long waits, forms that no person can answer, starts of schedules without a run, and servers that
need attention."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from urllib.parse import urlencode

from littlehorse._connection.admin.admin_pb2 import Limit, WfRunRow
from littlehorse._connection.admin.cluster_advice import advice, summary
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._connection.admin.definition_owners_pb2 import Application
from littlehorse._connection.admin.owners import stray_advice
from littlehorse._connection.admin.scheduled_time import local_text
from littlehorse._connection.admin.schedules import OUTCOMES, is_problem
from littlehorse._definitions.limit_numbers import is_pause
from littlehorse._runs.failed_handlers import incidents_of
from littlehorse._runs.fallback.names import node_title, queue_title
from littlehorse._runs.outages import Outage, outages_of
from littlehorse._runs.story import RunData, describe_run, wait_reasons
from littlehorse._runs.unserved_queues import shortage_of
from littlehorse._server.cluster.cluster_status import cluster_status
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.notifications.problem import IncompleteSearch, Problem, Topic
from littlehorse._server.notifications.stored_queue import StoredQueue
from littlehorse._server.notifications.stuck_forms import stuck_forms
from littlehorse._server.search.acknowledgements import acknowledged, covered_causes, stored_acknowledgement
from littlehorse._server.search.failed_handlers import find_failed_handlers
from littlehorse._server.search.run_counts import counts_of
from littlehorse._server.search.schedules import stored_schedules
from littlehorse._server.search.wf_run_rows import list_runs
from littlehorse._server.services import Services
from littlehorse._server.worker_groups import stray_workers
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    COMPLETED,
    ERROR,
    RUNNING,
    TASK_SCHEDULED,
    LHStatus,
    SearchWfRunRequest,
    WfSpec,
)

DAY_MS = 24 * 60 * 60 * 1000
# A task that fails again after so long has a new outage. A shorter time would report each relapse.
OUTAGE_ABSENCE_MS = 10 * 60 * 1000
# Failures within this time, as on the start page of the dashboard.
FAILURE_DAYS = 7
# A deployment is named if a cause of failures began within this time after it.
DEPLOYMENT_EFFECT_MS = 60 * 60 * 1000
# A run waits unusually long if it takes this many times as long as the slowest of the latest completed ones, of which
# there must be enough for a comparison.
LONG_WAIT_FACTOR = 3
LONG_WAIT_MS_MIN = 10 * 60 * 1000
_COMPARED_MAX, _COMPARED_MIN = 50, 10
# The oldest running runs of a workflow. Those that wait at the same step are one problem.
_OLDEST_RUNS = 10
_TEXT_LENGTH_MAX = 500
_PARENTHESES = re.compile(r" \([^()]*\)")


def find_problems(services: Services, tenant: str, topic: Topic) -> Iterator[Problem]:
    """Yields the present problems of a tenant, or those of the servers. May end with IncompleteSearch."""
    return _FINDERS[topic](services, tenant)


def _failures(services: Services, tenant: str) -> Iterator[Problem]:
    """Yields the causes of failures and the tasks that keep failing, unless they are acknowledged."""
    first_day = services.clock_ms() // DAY_MS - FAILURE_DAYS + 1
    missing = services.unreadable_shards()
    totals = services.failure_counts.by_cause(services, tenant, None, first_day, missing)
    known = acknowledged(services, tenant)
    covered = covered_causes(services, tenant, totals.causes, missing)
    for cause, count in totals.causes.items():
        if cause.status != ERROR or cause in covered:
            continue
        fields = {"workflow": cause.wf_spec, "status": "ERROR", "step": cause.step, "cause": cause.cause}
        runs = "" if count.runs == 1 else f" ({count.runs:,} runs)"
        ended = stored_acknowledgement(cause, known)
        yield Problem(
            Topic.FAILURES,
            "\n".join((*fields.values(), cause.failure_name)),
            f"{cause.step or 'A step'} in {cause.wf_spec} fails{runs}",
            (count.last.message or cause.failure_name)[:_TEXT_LENGTH_MAX],
            _page("runs", fields | {"cause": cause.id}),
            count.first_ms,
            count.last.ended_ms,
            acknowledged_ms=0 if ended is None else ended.at_ms,
        )
    failing = services.failing_tasks.of_tenant(services, tenant, missing)
    yield from (_outage(it, services.clock_ms()) for it in outages_of(failing.tasks) if not it.is_acknowledged)
    if missing:
        raise IncompleteSearch
    yield from _failed_handlers(services, tenant, first_day * DAY_MS)
    if totals.left_out or failing.is_partial:
        raise IncompleteSearch


def _outage(outage: Outage, now_ms: int) -> Problem:
    """Describes tasks that keep failing. Its key begins with an empty workflow, because several may call them."""
    first = outage.tasks[0]
    calls = f"{'at least ' if outage.has_more else ''}{outage.calls:,} {'call' if outage.calls == 1 else 'calls'}"
    reaction = "are retrying it" if outage.retried_tasks else "have caught the error"
    lines = [
        first.error[:_TEXT_LENGTH_MAX],
        f"Runs of {', '.join(outage.workflows)} {reaction}, such as {first.runs[0]}.",
        *(f"Once the cause is fixed: lh tasks retry-now {task}" for task in outage.retried_tasks),
    ]
    titles = " and ".join(queue_title(task.task) for task in outage.tasks)
    return Problem(
        Topic.FAILURES,
        f"\nattempts of {first.task}",
        f"{titles} {'keeps' if len(outage.tasks) == 1 else 'keep'} failing ({calls})",
        "\n".join(lines),
        _page("tasks", {"name": first.task}),
        first.first_ms,
        now_ms,
        absence_ms=OUTAGE_ABSENCE_MS,
    )


def _failed_handlers(services: Services, tenant: str, earliest_ms: int) -> Iterator[Problem]:
    """Yields the events whose handlers fail. Their runs go on, so no other problem shows them."""
    found = find_failed_handlers(services, tenant, earliest_ms, is_exact=False)
    for incident in incidents_of(found.handlers):
        yield Problem(
            Topic.FAILURES,
            f"{incident.workflow}\nhandler of {incident.event}\n{'held' if incident.is_held else 'ended'}",
            incident.title,
            f"{incident.message[:_TEXT_LENGTH_MAX]}\n{incident.advice}",
            _page("run", {"id": incident.runs[0]}),
            incident.first_ms,
            incident.last_ms,
        )
    if found.has_more:
        raise IncompleteSearch


def deployment_before(services: Services, tenant: str, problem: Problem) -> str:
    """Returns which version of the workflow was deployed shortly before the problem began; empty if there was none."""
    if problem.topic is not Topic.FAILURES:
        return ""
    for stored in reversed(services.definitions.versions(Kind.WF_SPEC, tenant, problem.key.partition("\n")[0])):
        wf_spec = WfSpec.FromString(stored.value)
        passed = problem.first_ms - wf_spec.created_at.ToMilliseconds()
        if passed >= 0:
            version = f"version {wf_spec.id.major_version}.{wf_spec.id.revision}"
            moment = "right" if passed < 1000 else duration_text(passed)
            return f"{moment} after {version}" if passed < DEPLOYMENT_EFFECT_MS else ""
    return ""


def _queues(services: Services, tenant: str) -> Iterator[Problem]:
    yield from _unserved_queues(services, tenant)
    yield from _stray_workers(services, tenant)


def _stray_workers(services: Services, tenant: str) -> Iterator[Problem]:
    """Yields the open applications that a worker serves without their key (08/E-5412)."""
    now = services.clock_ms()
    for stored in services.definitions.all(Kind.APPLICATION, tenant):
        name = stored.name
        is_closed = Application.FromString(stored.value).is_closed
        if not is_closed and (workers := stray_workers(services, tenant, name)):
            yield Problem(
                Topic.QUEUES,
                f"stray workers\n{name}",
                f"A worker serves {name} without its key",
                f"{', '.join(workers)[:_TEXT_LENGTH_MAX]}\n{stray_advice(name)}",
                _page("tasks", {}),
                now,
                now,
            )


def _unserved_queues(services: Services, tenant: str) -> Iterator[Problem]:
    """Yields the queues that the start page shows without a worker (08/E-8283)."""
    now = services.clock_ms()
    limits = [Limit.FromString(stored.value) for stored in services.definitions.all(Kind.LIMIT, tenant)]
    paused = {limit.task for limit in limits if is_pause(limit.name)}
    for stored in services.definitions.all(Kind.TASK_DEF, tenant):
        queue = StoredQueue(services, tenant, stored.name, limits)
        oldest = None if queue.name in paused else queue.first(TASK_SCHEDULED)
        if oldest is None or (shortage := shortage_of(queue, now)) is None:
            continue
        title = queue_title(queue.name)
        advice = shortage.decline_reason[:_TEXT_LENGTH_MAX] or f"Start a worker for {title}"
        yield Problem(
            Topic.QUEUES,
            queue.name,
            f"No worker {'fits some' if shortage.decline_reason else 'takes the'} tasks of {title}",
            f"The oldest one has waited for {duration_text(now - oldest.scheduled_ms)}. {advice}.",
            _page("tasks", {"name": queue.name}),
            oldest.scheduled_ms,
            now,
        )


def _long_waits(services: Services, tenant: str) -> Iterator[Problem]:
    """Yields the steps at which a run has waited unusually long, compared with the latest runs that completed."""
    now = services.clock_ms()
    running = {found.wf_spec for found in counts_of(services, tenant) if found.counts.runs.get(RUNNING, 0)}
    for name in sorted(running):
        oldest = _rows(services, tenant, name, RUNNING, _OLDEST_RUNS, newest_first=False)
        if not oldest or now - _started(oldest[0]) < LONG_WAIT_MS_MIN:
            continue
        completed = _rows(services, tenant, name, COMPLETED, _COMPARED_MAX, newest_first=True)
        if len(completed) < _COMPARED_MIN:
            continue
        slowest = max(row.wf_run.end_time.ToMilliseconds() - _started(row) for row in completed)
        limit = max(LONG_WAIT_MS_MIN, LONG_WAIT_FACTOR * slowest)
        steps = set()
        for row in (row for row in oldest if now - _started(row) >= limit):
            data = RunData(row.wf_run, nodes=list(row.node_runs), tasks=list(row.task_runs))
            [wait, *_] = wait_reasons(describe_run(data)) or [None]
            step = node_title(wait.subject) if wait else ""
            if step in steps:
                continue
            steps.add(step)
            reason = f" It {wait.words.replace(wait.subject, step).removeprefix('it ')}." if wait else ""
            run = run_name(row.wf_run.id)
            yield Problem(
                Topic.WAITS,
                f"{name}\n{step}",
                f"{name} {run} has been running for {duration_text(now - _started(row))}",
                f"The slowest of the latest {len(completed)} runs took {duration_text(slowest)}.{reason}",
                _page("run", {"id": run}),
                _started(row),
                now,
            )


def _rows(
    services: Services, tenant: str, name: str, status: LHStatus, limit: int, *, newest_first: bool
) -> list[WfRunRow]:
    request = SearchWfRunRequest(wf_spec_name=name, status=status, limit=limit)
    return list(list_runs(services, Call(tenant, ""), request, newest_first=newest_first).rows)


def _started(row: WfRunRow) -> int:
    return int(row.wf_run.start_time.ToMilliseconds())


def _forms(services: Services, tenant: str) -> Iterator[Problem]:
    survey = services.surveys.of_tenant(services, services.inbox_summaries, tenant)
    for stuck in stuck_forms(services, tenant, survey):
        page = _page("inbox", {"run": run_name(stuck.id.wf_run_id), "task": stuck.id.user_task_guid})
        yield Problem(Topic.FORMS, stuck.key, stuck.title, stuck.text, page, stuck.since_ms, services.clock_ms())
    if not survey.is_complete:
        raise IncompleteSearch


def _schedules(services: Services, tenant: str) -> Iterator[Problem]:
    """Yields the schedules whose starts were skipped, were missed or have failed within a day, once for each."""
    since_ms = services.clock_ms() - DAY_MS
    for found in stored_schedules(services, tenant, "", is_exact=False):
        id, workflow = found.schedule.id.id, found.schedule.wf_spec_id.name
        recent = [start for start in found.starts if is_problem(start) and start.decided_ms > since_ms]
        for outcome, latest in {start.outcome: start for start in recent}.items():
            yield Problem(
                Topic.SCHEDULES,
                f"{id}\n{OUTCOMES[outcome]}",
                f"The schedule {id} has not started a run of {workflow}",
                f"At {local_text(latest.time)}: {latest.reason}"[:_TEXT_LENGTH_MAX],
                _page("workflow", {"name": workflow}),
                min(start.decided_ms for start in recent if start.outcome == outcome),
                latest.decided_ms,
            )


def _servers(services: Services, _tenant: str) -> Iterator[Problem]:
    """Yields what is broken in the cluster, such as a full disk."""
    now = services.clock_ms()
    status = cluster_status(services.require_cluster(), with_others=True)
    view = ClusterView(status, status.others)
    for found in (summary(view), *advice(view)):
        if found.tone == "bad":
            title, _, text = found.text.partition(": ")
            # The free space, which changes while the problem stays the same, is in parentheses.
            key = _PARENTHESES.sub("", title)
            yield Problem(Topic.SERVERS, key, title, text[:1].upper() + text[1:], _page("servers", {}), now, now)


_FINDERS: dict[Topic, Callable[[Services, str], Iterator[Problem]]] = {
    Topic.FAILURES: _failures,
    Topic.QUEUES: _queues,
    Topic.WAITS: _long_waits,
    Topic.FORMS: _forms,
    Topic.SCHEDULES: _schedules,
    Topic.SERVERS: _servers,
}


def _page(name: str, fields: dict[str, str]) -> str:
    """Returns what must be appended to the dashboard's address to open a page."""
    return f"#/{name}?{urlencode(fields)}" if fields else f"#/{name}"


def duration_text(milliseconds: int) -> str:
    """Formats a duration in its largest unit, e.g. `3 min`."""
    for unit, size in (("days", DAY_MS), ("h", 3_600_000), ("min", 60_000)):
        if milliseconds >= 2 * size or (unit == "min" and milliseconds >= size):
            return f"{milliseconds // size} {unit}"
    return f"{milliseconds // 1000} s"
