"""The diagram of a workflow: how many runs wait or failed at each step, and how long the steps take."""

from __future__ import annotations

import statistics
from collections import Counter
from typing import Any

from littlehorse.model import COMPLETED, ListNodeRunsRequest, WfSpecId
from littlehorse.runs.fallback.names import is_internal, is_python, node_title
from littlehorse.runs.story.program import step_info
from littlehorse.web.dashboard.json_view import to_milliseconds
from littlehorse.web.dashboard.query import Query
from littlehorse.web.dashboard.run_pages import (
    DailyRunCounts,
    StepCount,
    chosen_version,
    fetch_page,
    run_counts,
    search_of_version,
    status_named,
)
from littlehorse.web.dashboard.server_client import ServerClient

# Failures within this number of days are counted.
DAYS = 7
# Durations are calculated from this many of the newest completed runs. Each costs a call.
TIMED = 20
_STEPS_MAX = 1000
_NOW = {"RUNNING": "here", "STARTING": "here", "HALTING": "stopped", "HALTED": "stopped"}
_STOPPED = ("HALTING", "HALTED")
# Up to this many stopped runs are read to find their steps.
_STOPPED_MAX = 200
_FAILED = {"ERROR": "errors", "EXCEPTION": "exceptions"}
# Steps that wait or fail because of other threads. The steps of those threads are counted instead.
# An exit that raises an exception is not one of them.
_OF_OTHERS = ("wait_for_threads", "exit", "entrypoint")

# Name of the ThreadSpec, name of the node.
StepKey = tuple[str, str]


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns for each step of the workflow `name` how many threads are or failed there, and its share of the duration.

    `version` is the latest by default. `elsewhere` is the number of open runs of other versions, `runs` the number of
    runs from which durations were calculated.
    """
    name = query.required_text("name")
    wf_spec = chosen_version(client, name, query.text("version"))
    id = wf_spec.id
    program = client.program(id) if is_python(wf_spec) else None
    own = {
        (thread, name): (node.WhichOneof("node") not in _OF_OTHERS or node.exit.HasField("failure_def"))
        and step_info(program, name, thread).role not in ("join", "deadline", "handler")
        for thread, spec in wf_spec.thread_specs.items()
        for name, node in spec.nodes.items()
    }
    numbers: dict[StepKey, Counter[str]] = {key: Counter() for key in own}
    other_versions = 0
    recent = run_counts(client, DAYS, id.name, with_late_failures=True, with_origins=is_python(wf_spec))
    for parts, kinds in ((run_counts(client, 0, id.name), _NOW), (recent, _FAILED)):
        for part in parts:
            if part.version != (id.major_version, id.revision):
                other_versions += sum(part.runs.get(status, 0) for status in _NOW) if kinds is _NOW else 0
                continue
            for step in _of_open_runs(client, id, part) if kinds is _NOW else part.step_counts:
                kind, key = kinds.get(step.status), (step.thread, step.node)
                if kind is not None and own.get(key, False):
                    numbers[key][kind] += step.threads
    runs, durations = step_durations(client, id)
    total = (
        sum(sum(values) for key, values in durations.items() if own.get(key, False) and not is_internal(key[1])) or 1
    )
    return {
        "days": DAYS,
        "runs": runs,
        "elsewhere": other_versions,
        "steps": [
            {"thread": key[0], "node": key[1], "title": node_title(key[1], name)}
            | {kind: numbers[key][kind] for kind in ("here", "stopped", "errors", "exceptions")}
            | {
                "median": round(statistics.median(durations[key])) if key in durations else None,
                "share": round(sum(durations.get(key, [])) / total, 3),
            }
            for key in own
            if own[key] and (numbers[key] or (key in durations and not is_internal(key[1])))
        ],
    }


def _of_open_runs(client: ServerClient, id: WfSpecId, part: DailyRunCounts) -> list[StepCount]:
    """Returns the counts of a version without the threads that were halted only because their run failed.

    The counts mix such threads with the threads of stopped runs, so the stopped runs are read, unless they are many.
    """
    stopped = sum(part.runs.get(status, 0) for status in _STOPPED)
    if stopped > _STOPPED_MAX:
        return part.step_counts
    found = [step for step in part.step_counts if step.status not in _STOPPED]
    for status in filter(part.runs.get, _STOPPED):
        for run in fetch_page(client, search_of_version(id, status_named(status)), _STOPPED_MAX).runs:
            found += [StepCount(node.thread_spec_name, node.node_name, status, 1) for node in run.found.node_runs]
    return found


def step_durations(client: ServerClient, id: WfSpecId) -> tuple[int, dict[StepKey, list[int]]]:
    """Returns the number of examined runs of a version, and the durations of each of their steps in ms."""
    durations: dict[StepKey, list[int]] = {}
    runs = fetch_page(client, search_of_version(id, COMPLETED), TIMED).runs
    for run in runs:
        listed = ListNodeRunsRequest(wf_run_id=run.found.wf_run.id)
        for node in client.results("ListNodeRuns", listed, _STEPS_MAX):
            if node.HasField("end_time"):
                duration = to_milliseconds(node.end_time) - to_milliseconds(node.arrival_time)
                durations.setdefault((node.thread_spec_name, node.node_name), []).append(duration)
    return len(runs), durations
