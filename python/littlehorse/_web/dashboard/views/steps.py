"""The diagram of a workflow: how many runs wait or failed at each step, and how long the steps take."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from typing import Any

import grpc

from littlehorse._connection.reads import ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import is_python, node_title
from littlehorse._runs.story.program import step_info
from littlehorse._web.dashboard.diagram.passage import CardId, Passage, passage_of
from littlehorse._web.dashboard.diagram.sample import Sample, sample_of
from littlehorse._web.dashboard.diagram.scene import Scene
from littlehorse._web.dashboard.diagram.statistics import (
    SLOW,
    USUAL,
    CardTimes,
    branch_shares,
    card_times,
    deciding_runs,
    quantile,
)
from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.run_pages import (
    DailyRunCounts,
    StepCount,
    chosen_version,
    fetch_page,
    run_counts,
    search_of_version,
    status_named,
)
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import COMPLETED, RUNNING, ListNodeRunsRequest, SearchWfRunRequest, WfSpec, WfSpecId

# Failures within this number of days are counted.
DAYS = 7
# The default period of durations and shares.
HOURS = 7 * 24
_HOUR_MS = 60 * 60 * 1000
_ASSIGNEES_MAX = 3
# Two versions are compared by this many of the newest completed runs. Each costs a call.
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
    """Returns the numbers for the diagram of the workflow `name` in `version`, by default the latest one.

    `steps` has the exact counts of each node, and `elsewhere` the number of open runs of other versions. The durations
    in `cards` and the shares in `branches` come from `runs` of the runs that started in the last `hours` (0 = ever).
    These are drawn from the newest `population`, and a share may be off by `margin` percentage points.
    The waits in `cards` come from `openRuns` of the open runs.
    """
    name = query.required_text("name")
    wf_spec = chosen_version(client, name, query.text("version"))
    numbers, other_versions = _count_runs(client, wf_spec)
    now_ms = time.time_ns() // 1_000_000
    hours = query.number("hours", HOURS) or 0
    of_period = sample_of(client, _search_of_period(wf_spec, now_ms - hours * _HOUR_MS if hours else 0))
    of_open_runs = sample_of(client, search_of_version(wf_spec.id, RUNNING), with_oldest=True)
    scene = Scene(client, {})
    passages = _passages(scene, of_period)
    times = card_times(passages, _passages(scene, of_open_runs))
    times = {card: it for card, it in times.items() if (card.thread, card.node) in numbers}
    durations: dict[StepKey, list[int]] = defaultdict(list)
    waits = Counter[StepKey]()
    for card, it in times.items():
        durations[card.thread, card.node] += it.durations_ms
        waits[card.thread, card.node] += len(it.waits)
    total = sum(map(sum, durations.values())) or 1
    shared = Counter((card.thread, card.node) for card, it in times.items() if it.waits)
    cards = {}
    for card, it in times.items():
        key = card.thread, card.node
        # The server counts by node, so the cards of one node divide its count as the sample does.
        here = round(numbers[key]["here"] * len(it.waits) / waits[key]) if waits[key] else None
        cards[card.name] = _card(card, it) | {
            "here": here,
            "isEstimate": shared[key] > 1 and not of_open_runs.is_complete,
        }
    return {
        "days": DAYS,
        "runs": len(of_period.runs),
        "isSample": not of_period.is_complete,
        "population": of_period.population,
        "hasOlder": of_period.has_older,
        "margin": max(map(of_period.margin, deciding_runs(passages).values()), default=0),
        "openRuns": len(of_open_runs.runs),
        "isOpenSample": not of_open_runs.is_complete,
        "elsewhere": other_versions,
        "steps": [
            {"thread": key[0], "node": key[1], "title": node_title(key[1], name)}
            | {kind: counts[kind] for kind in ("here", "stopped", "errors", "exceptions")}
            | {"median": quantile(durations[key], USUAL), "share": round(sum(durations[key]) / total, 3)}
            for key, counts in numbers.items()
            if counts or durations[key]
        ],
        "cards": cards,
        "slowest": _slowest(wf_spec, times, now_ms),
        "branches": branch_shares(passages),
    }


def _count_runs(client: ServerClient, wf_spec: WfSpec) -> tuple[dict[StepKey, Counter[str]], int]:
    """Returns the threads that are or have failed at each step, and the number of open runs of other versions."""
    id = wf_spec.id
    program = client.program(id) if is_python(wf_spec) else None
    numbers: dict[StepKey, Counter[str]] = {
        (thread, name): Counter()
        for thread, spec in wf_spec.thread_specs.items()
        for name, node in spec.nodes.items()
        if (node.WhichOneof("node") not in _OF_OTHERS or node.exit.HasField("failure_def"))
        and step_info(program, name, thread).role not in ("join", "deadline", "handler")
    }
    other_versions = 0
    recent = run_counts(client, DAYS, id.name, with_late_failures=True, with_origins=is_python(wf_spec))
    for parts, kinds in ((run_counts(client, 0, id.name), _NOW), (recent, _FAILED)):
        for part in parts:
            if part.version != (id.major_version, id.revision):
                other_versions += sum(part.runs.get(status, 0) for status in _NOW) if kinds is _NOW else 0
                continue
            for step in _of_open_runs(client, id, part) if kinds is _NOW else part.step_counts:
                kind, key = kinds.get(step.status), (step.thread, step.node)
                if kind is not None and key in numbers:
                    numbers[key][kind] += step.threads
    return numbers, other_versions


def _search_of_period(wf_spec: WfSpec, earliest_ms: int) -> SearchWfRunRequest:
    id = wf_spec.id
    search = SearchWfRunRequest(
        wf_spec_name=id.name, wf_spec_major_version=id.major_version, wf_spec_revision=id.revision
    )
    # Earlier runs belong to other versions, or have executed one before their migration.
    search.earliest_start.FromMilliseconds(max(earliest_ms, to_milliseconds(wf_spec.created_at)))
    return search


def _passages(scene: Scene, sample: Sample) -> list[Passage]:
    found = []
    for run in sample.runs:
        with ignoring(grpc.StatusCode.NOT_FOUND):  # its retention has just ended
            found.append(passage_of(scene, run))
    return found


def _card(card: CardId, times: CardTimes) -> dict[str, Any]:
    """`usualSince` and `longestSince` are the times at which open runs have arrived."""
    arrivals = [it.since_ms for it in times.waits]
    assignees = Counter(it.assignee for it in times.waits if it.assignee)
    return {
        "thread": card.thread,
        "node": card.node,
        "finished": len(times.durations_ms),
        "usual": quantile(times.durations_ms, USUAL),
        "slow": quantile(times.durations_ms, SLOW),
        "usualSince": quantile(arrivals, USUAL),
        "longestSince": min(arrivals, default=None),
        "assignees": [
            {"name": name, "share": it / assignees.total()} for name, it in assignees.most_common(_ASSIGNEES_MAX)
        ],
    }


def _slowest(wf_spec: WfSpec, times: dict[CardId, CardTimes], now_ms: int) -> str | None:
    """Returns the name of the card that takes longest. A sleep is slow on purpose, and is left out."""
    candidates = [it for it in times if not wf_spec.thread_specs[it.thread].nodes[it.node].HasField("sleep")]
    slowest = max(candidates, key=lambda it: times[it].typical_ms(now_ms), default=None)
    return slowest.name if slowest is not None and times[slowest].typical_ms(now_ms) > 0 else None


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
        for node in client.results(RPC.ListNodeRuns, listed, _STEPS_MAX):
            if node.HasField("end_time"):
                duration = to_milliseconds(node.end_time) - to_milliseconds(node.arrival_time)
                durations.setdefault((node.thread_spec_name, node.node_name), []).append(duration)
    return len(runs), durations
