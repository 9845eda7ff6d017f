"""The page "Numbers": counts, failures and durations of runs, and open user tasks."""

from __future__ import annotations

import statistics
from collections import Counter
from typing import Any

from littlehorse._web.dashboard.expressions import text_of
from littlehorse._web.dashboard.gaps import first_of
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.run_pages import DAY_MS, DailyRunCounts, fetch_page, first_day_ms, run_counts
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.source_graph import written_assignee
from littlehorse.model import COMPLETED, SearchWfRunRequest, UserTaskNode, WfSpecId

# Number of days that are shown, and compared with the same number of days before them.
DAYS = 7
# Durations are calculated from this many of the newest completed runs of each workflow.
TIMED = 50
# Durations are calculated for this many workflows, those with most runs.
WORKFLOWS_MAX = 20
# Maximum number of workflow versions whose open user tasks are counted, those with most waiting threads.
_VERSIONS_MAX = 100


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Counts the runs of the last days by workflow and by day (UTC), deleted ones too, and the open user tasks."""
    by_workflow: dict[str, tuple[Counter[str], Counter[str]]] = {}
    by_day: dict[int, Counter[str]] = {first_day_ms(2 * DAYS) + day * DAY_MS: Counter() for day in range(2 * DAYS)}
    for row in run_counts(client, 2 * DAYS, with_deleted=True):
        current, previous = by_workflow.setdefault(row.workflow, (Counter(), Counter()))
        (current if row.day_ms >= first_day_ms(DAYS) else previous).update(row.runs)
        by_day.setdefault(row.day_ms, Counter()).update(row.runs)
    busiest = sorted(by_workflow.items(), key=lambda item: (-item[1][0].total(), item[0]))
    return {
        "timed": TIMED,
        "span": DAYS,
        "workflows": [
            {"name": name, "before": _numbers(previous)}
            | _numbers(current)
            | _times(client, name if number < WORKFLOWS_MAX else "")
            for number, (name, (current, previous)) in enumerate(busiest)
        ],
        "days": [{"at": day} | _numbers(runs) for day, runs in sorted(by_day.items())],
        "people": _people(client),
    }


def _numbers(runs: Counter[str]) -> dict[str, int]:
    """Returns the numbers of a table row. An exception of the workflow is a result and no failure."""
    return {"started": runs.total(), "completed": runs["COMPLETED"], "failed": runs["ERROR"]}


def _times(client: ServerClient, workflow: str) -> dict[str, int | None]:
    """Returns the median and the maximum duration of the newest completed runs that started in the last days.

    An empty `workflow` skips the search, and both durations are None.
    """
    search = SearchWfRunRequest(wf_spec_name=workflow, status=COMPLETED)
    search.earliest_start.FromMilliseconds(first_day_ms(DAYS))
    rows = fetch_page(client, search, TIMED).rows if workflow else []
    durations = [row["ended"] - row["started"] for row in rows]
    return {
        "median": round(statistics.median(durations)) if durations else None,
        "slowest": max(durations, default=None),
    }


def _people(client: ServerClient) -> list[dict[str, Any]]:
    """Counts the open user tasks by form and assignee, largest numbers first."""
    open_tasks: Counter[tuple[str, str]] = Counter()
    parts = sorted(filter(_waiting_threads, run_counts(client, 0)), key=_waiting_threads, reverse=True)
    for part in first_of(parts, _VERSIONS_MAX, "workflow versions that may have open user tasks"):
        threads = client.wf_spec(_id(part)).thread_specs
        # Reading a missing key of a protobuf map would insert it.
        for step in [step for step in part.step_counts if step.status == "RUNNING" and step.thread in threads]:
            nodes = threads[step.thread].nodes
            if step.node in nodes and nodes[step.node].HasField("user_task"):
                task = nodes[step.node].user_task
                assignee = written_assignee(client.program(_id(part)), step.node) or _assignee(task)
                open_tasks[task.user_task_def_name, assignee] += step.threads
    return [{"form": form, "who": assignee, "open": tasks} for (form, assignee), tasks in open_tasks.most_common()]


def _waiting_threads(part: DailyRunCounts) -> int:
    return sum(step.threads for step in part.step_counts if step.status == "RUNNING")


def _id(part: DailyRunCounts) -> WfSpecId:
    return WfSpecId(name=part.workflow, major_version=part.version[0], revision=part.version[1])


def _assignee(task: UserTaskNode) -> str:
    """Returns the group or the user, as a literal or as the expression in the workflow."""
    assignee = task.user_group if task.HasField("user_group") else task.user_id
    return text_of(assignee).strip("“”")
