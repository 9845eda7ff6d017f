"""The page "Compare" for two runs: where they part, and which steps took longer."""

from __future__ import annotations

import re
from typing import Any

from littlehorse.dashboard.expressions import condition_of
from littlehorse.dashboard.json_view import LIST_TEXT_MAX, to_json_value, to_milliseconds, value_text, version
from littlehorse.dashboard.query import Query
from littlehorse.dashboard.rows import key_values
from littlehorse.dashboard.server_client import ServerClient
from littlehorse.dashboard.timeline.recording import DONE, EXCEPTED, FAILED, OPEN, Recording, fetch_recording
from littlehorse.dashboard.timeline.step_totals import PASSING, compare_totals, totals_of
from littlehorse.model import (
    COMPLETED,
    LHStatus,
    ListVariablesRequest,
    NodeRunId,
    SearchWfRunRequest,
    VariableValue,
    WfRun,
    WfRunId,
)
from littlehorse.run_ids import run_name
from littlehorse.story.error_causes import node_title
from littlehorse.story.generated_names import is_generated, is_python

_VARIABLES_MAX = 1000
# Results are compared up to this number of tasks. Each costs four calls.
_RESULTS_MAX = 30
# Ids and numbers differ between any two runs, so they are no reason why these took different ways.
_NUMBERS = re.compile(r"[0-9a-fA-F]{8}[0-9a-fA-F-]*|\d+")


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Compares the run `one` with the run `other`, by default the latest completed one of its workflow.

    If `isComplete` is False, the runs are so long that the next request continues to read them.
    """
    one = fetch_recording(client, query.run_id("one"))
    id = query.run_id("other") if query.text("other") else _latest_good(client, one.run)
    if id is None:
        return {"one": _run(client, one.run), "other": None, "isComplete": True}
    other = fetch_recording(client, id)
    runs = {"one": _run(client, one.run), "other": _run(client, other.run)}
    if not (one.is_complete and other.is_complete):
        return runs | {"isComplete": False}
    return runs | {
        "isComplete": True,
        "parting": _parting(client, one, other),
        "result": _first_result(client, one, other),
        "variables": _different_variables(client, one.run, other.run),
        "steps": compare_totals(totals_of(one), totals_of(other)),
    }


def _latest_good(client: ServerClient, run: WfRun) -> WfRunId | None:
    """Returns the id of the latest completed run of the same workflow, if possible of the same version."""
    id = run.wf_spec_id
    same_version = SearchWfRunRequest(
        wf_spec_name=id.name,
        wf_spec_major_version=id.major_version,
        wf_spec_revision=id.revision,
        status=COMPLETED,
        limit=2,
    )
    for search in (same_version, SearchWfRunRequest(wf_spec_name=id.name, status=COMPLETED, limit=2)):
        for row in client.call_admin("ListWfRuns", search).rows:
            if row.wf_run.id != run.id:
                id_of_good: WfRunId = row.wf_run.id
                return id_of_good
    return None


def _run(client: ServerClient, run: WfRun) -> dict[str, Any]:
    return {
        "id": run_name(run.id),
        "workflow": run.wf_spec_id.name,
        "version": version(run.wf_spec_id),
        "status": LHStatus.Name(run.status),
        "about": key_values(client, run),
        "started": to_milliseconds(run.start_time),
        "ended": to_milliseconds(run.end_time) if run.HasField("end_time") else None,
    }


def _way(recording: Recording) -> list[tuple[int, str, int]]:
    """Returns position, name and state of the steps of the first thread, without those that only pass on.

    A failed step that an operator has retried counts once, with its latest state.
    """
    times = recording.threads.get(0)
    if times is None:
        return []
    found = []
    for position, (node, state) in enumerate(zip(times.nodes, times.states, strict=True)):
        if state == FAILED and position + 1 < len(times) and times.nodes[position + 1] == node:
            continue
        if node >= 0 and (recording.keys[node][2] not in PASSING or state in (FAILED, EXCEPTED)):
            found.append((position, node_title(recording.keys[node][1]), state))
    return found


def _parting(client: ServerClient, one: Recording, other: Recording) -> dict[str, Any] | None:
    """Returns the first step at which the runs differ, and the conditions that led there; None if there is none."""
    ways = _way(one), _way(other)
    common = 0
    while all(common < len(way) for way in ways) and ways[0][common][1:] == ways[1][common][1:]:
        common += 1
    if common == len(ways[0]) == len(ways[1]):
        return None
    states = {OPEN: "is at", DONE: "went to", FAILED: "failed at", EXCEPTED: "ended with an exception at"}
    before = [way[common - 1][0] if common else 0 for way in ways]
    reasons = _reasons(client, (one, before[0]), (other, before[1]))
    sides = [
        {
            "does": states.get(way[common][2], "stopped at"),
            "step": way[common][1],
            "position": way[common][0],
            "when": when,
        }
        if common < len(way)
        else {"does": "ended", "step": "", "position": None, "when": when}
        for way, when in zip(ways, reasons, strict=True)
    ]
    if sides[0]["step"] == sides[1]["step"]:
        # The state of the same step differs.
        sides = [side | {"does": "passed"} if side["does"] == states[DONE] else side for side in sides]
    return {"after": ways[0][common - 1][1] if common else "", "one": sides[0], "other": sides[1]}


def _reasons(client: ServerClient, one: tuple[Recording, int], other: tuple[Recording, int]) -> tuple[str, str]:
    """Returns the conditions of the edges by which the runs left their last common node."""
    sides = []
    for recording, position in (one, other):
        times = recording.threads.get(0)
        sides.append([] if times is None else [recording.keys[node][1] for node in times.nodes[position:]])
    spec = client.wf_spec(one[0].run.wf_spec_id)
    last = ""
    for names in zip(*sides, strict=False):
        if names[0] != names[1]:
            thread = spec.thread_specs[spec.entrypoint_thread_name] if spec.thread_specs else None
            if thread is None or last not in thread.nodes or is_python(spec):
                break
            edges = {edge.sink_node_name: condition_of(edge) for edge in thread.nodes[last].outgoing_edges}
            return edges.get(names[0], ""), edges.get(names[1], "")
        last = names[0]
    return "", ""


def _first_result(client: ServerClient, one: Recording, other: Recording) -> dict[str, Any] | None:
    """Returns the first task with different results, apart from ids and numbers."""
    tasks = 0
    for first, second in zip(_way(one), _way(other), strict=False):
        if first[1:] != second[1:] or tasks == _RESULTS_MAX:
            return None
        results = [_result(client, run.run, step[0]) for run, step in ((one, first), (other, second))]
        tasks += any(result is not None for result in results)
        texts = [_NUMBERS.sub("…", value_text(result)) for result in results if result is not None]
        if len(texts) == 2 and texts[0] != texts[1]:
            values = [to_json_value(result, LIST_TEXT_MAX) for result in results]
            return {"step": first[1], "one": values[0], "other": values[1]}
    return None


def _result(client: ServerClient, run: WfRun, position: int) -> VariableValue | None:
    node = client.find("GetNodeRun", NodeRunId(wf_run_id=run.id, position=position))
    if node is None or not node.task.HasField("task_run_id"):
        return None
    for task in client.list_if_permitted(lambda: client.find("GetTaskRun", node.task.task_run_id)):
        if task is not None and task.attempts and task.attempts[-1].HasField("output"):
            output: VariableValue = task.attempts[-1].output
            return output
    return None


def _different_variables(client: ServerClient, one: WfRun, other: WfRun) -> list[dict[str, Any]]:
    """Returns the variables of the first threads whose values differ now."""
    sides = []
    for run in (one, other):
        listed = client.results("ListVariables", ListVariablesRequest(wf_run_id=run.id), _VARIABLES_MAX)
        own = (it for it in listed if not it.id.thread_run_number and not is_generated(it.id.name))
        sides.append({variable.id.name: variable.value for variable in own})
    one_values, other_values = sides
    return [
        {
            "name": name,
            "one": to_json_value(one_values.get(name), LIST_TEXT_MAX),
            "other": to_json_value(other_values.get(name), LIST_TEXT_MAX),
        }
        for name in sorted(one_values.keys() | other_values.keys())
        if one_values.get(name) != other_values.get(name)
    ]
