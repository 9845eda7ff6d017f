"""The page "Compare" for two runs: where they part, and which steps took longer.

Two runs part at the first step that differs between their ways. A way lists the steps of all threads in an order that
does not depend on timing, and a visit is one of its entries (`comparison/ways.py`).
"""

from __future__ import annotations

import itertools
import re
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import is_python
from littlehorse._runs.story.program import variable_title
from littlehorse._text.run_ids import run_name
from littlehorse._values.passing.saved_rows import without_placeholder
from littlehorse._web.dashboard.comparison.recording import (
    DONE,
    EXCEPTED,
    FAILED,
    OPEN,
    STOPPED,
    Recording,
    fetch_recording,
)
from littlehorse._web.dashboard.comparison.step_totals import compare_totals, totals_of
from littlehorse._web.dashboard.comparison.ways import END, Visit, way_of
from littlehorse._web.dashboard.expressions import condition_of
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, value_text
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rows import key_values, summary_of
from littlehorse._web.dashboard.run_pages import search_of_version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    NodeRunId,
    SearchWfRunRequest,
    TaskRun,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)

# Results are compared up to this number of tasks. Each costs four calls.
_RESULTS_MAX = 30
# The steps of child runs are compared up to this number of pairs. Each costs six calls.
CHILD_RUNS_MAX = 50
_VERBS = {
    OPEN: "is at", DONE: "went to", FAILED: "failed at", EXCEPTED: "ended with an exception at", STOPPED: "stopped at"
}  # fmt: skip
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
    for_steps, for_results = itertools.tee(_with_children(client, _Pair.from_runs(one, other)))
    return runs | {
        "isComplete": True,
        "parting": next((_parting(client, pair) for pair in for_steps if not pair.is_same), None),
        "result": _first_result(client, for_results),
        "variables": _different_variables(client, one.run, other.run),
        "steps": compare_totals(totals_of(one), totals_of(other)),
    }


def _latest_good(client: ServerClient, run: WfRun) -> WfRunId | None:
    """Returns the id of the latest completed run of the same workflow, if possible of the same version."""
    id = run.wf_spec_id
    for search in (search_of_version(id, COMPLETED), SearchWfRunRequest(wf_spec_name=id.name, status=COMPLETED)):
        search.limit = 2
        for row in client.call_admin(RPC.ListWfRuns, search).rows:
            if row.wf_run.id != run.id:
                id_of_good: WfRunId = row.wf_run.id
                return id_of_good
    return None


def _run(client: ServerClient, run: WfRun) -> dict[str, Any]:
    return summary_of(run) | {"about": key_values(client, run)}


@dataclass(frozen=True, slots=True)
class _Pair:
    """The ways of two runs. Their first `common` visits are alike."""

    runs: tuple[Recording, Recording]
    ways: tuple[list[Visit], list[Visit]]
    common: int

    @classmethod
    def from_runs(cls, one: Recording, other: Recording) -> _Pair:
        """Compares the ways of two runs."""
        ways = way_of(one), way_of(other)
        different = (index for index, visits in enumerate(zip(*ways, strict=False)) if not Visit.is_like(*visits))
        return cls((one, other), ways, next(different, len(ways[0])))

    @property
    def is_same(self) -> bool:
        """Whether the runs took the same steps in all threads."""
        return self.common == len(self.ways[0])

    def common_visits(self) -> Iterator[tuple[Visit, Visit]]:
        """Yields the visits before the runs part."""
        return itertools.islice(zip(*self.ways, strict=False), self.common)


def _with_children(client: ServerClient, pair: _Pair) -> Iterator[_Pair]:
    """Yields two runs, then the child runs that both have started before they part, and so on."""
    yield pair
    pending, skipped = deque(_child_runs(pair)), 0
    for _ in range(CHILD_RUNS_MAX):
        if not pending:
            break
        one, other = (_short_recording(client, id) for id in pending.popleft())
        if one is None or other is None:
            skipped += 1
            continue
        children = _Pair.from_runs(one, other)
        yield children
        pending += _child_runs(children)
    if left := skipped + len(pending):
        note_gap(f"The steps of {left:,} of the child runs were not compared: they are deleted, too long or too many.")


def _child_runs(pair: _Pair) -> Iterator[tuple[WfRunId, WfRunId]]:
    """Yields the child runs that both runs have started on their common way.

    In a Python workflow, the step that starts a child is hidden. So they are paired by their order in each thread.
    """
    started: list[dict[int, list[tuple[int, WfRunId]]]] = [defaultdict(list), defaultdict(list)]
    for recording, by_thread in zip(pair.runs, started, strict=True):
        for thread, position in sorted(recording.child_runs):
            by_thread[thread].append((position, recording.child_runs[thread, position]))
    for last in {visits[0].thread: visits for visits in pair.common_visits()}.values():
        one, other = (
            [id for position, id in by_thread[visit.thread] if position <= visit.position]
            for by_thread, visit in zip(started, last, strict=True)
        )
        yield from zip(one, other, strict=False)


def _short_recording(client: ServerClient, id: WfRunId) -> Recording | None:
    """Returns the recording of a run; None if the run is deleted, or one portion does not have all its steps."""
    if client.find(RPC.GetWfRun, id) is None:
        return None
    recording = fetch_recording(client, id)
    return recording if recording.is_complete else None


def _parting(client: ServerClient, pair: _Pair) -> dict[str, Any]:
    """Returns the first step at which two runs differ, and the conditions that led there."""
    visits = [way[pair.common] for way in pair.ways]
    before = [
        next((it for it in reversed(way[: pair.common]) if it.thread == visit.thread), None)
        for way, visit in zip(pair.ways, visits, strict=True)
    ]
    is_same_thread = visits[0].depth == visits[1].depth
    is_same_step = is_same_thread and visits[0].title == visits[1].title
    starts = [(visit.thread, it.position if it else 0) for visit, it in zip(visits, before, strict=True)]
    reasons = _reasons(client, pair, starts) if is_same_thread and not is_same_step else ("", "")
    one, other = (
        {
            "run": run_name(recording.run.id),
            "does": _verb(recording.run, visit, opposite, is_same_step=is_same_step),
            "step": visit.title,
            "thread": visit.thread,
            "position": None if visit.state == END else visit.position,
            "when": when,
        }
        for recording, visit, opposite, when in zip(pair.runs, visits, reversed(visits), reasons, strict=True)
    )
    earlier = [it for it in pair.ways[0][: pair.common] if it.state != END]
    # Steps of other threads may have run at any time.
    last = before[0] or next((it for it in reversed(earlier) if it.depth < visits[0].depth), None)
    return {"after": last.title if last else "", "one": one, "other": other}


def _verb(run: WfRun, visit: Visit, opposite: Visit, *, is_same_step: bool) -> str:
    """Returns what a run did at the visit in which it differs from the `opposite` one of the other run."""
    if visit.depth > opposite.depth and visit.is_first:
        return "started a further thread with"
    if visit.state == FAILED and run.status != ERROR:
        return "had a failure at"
    if visit.state == EXCEPTED and run.status != EXCEPTION:
        return "had an exception at"
    if visit.state != END:
        return "passed" if is_same_step and visit.state == DONE else _VERBS[visit.state]
    if visit.thread:
        return f"had no further step in thread {visit.thread}"
    return "ended" if run.HasField("end_time") else "has no further step yet"


def _reasons(client: ServerClient, pair: _Pair, starts: list[tuple[int, int]]) -> tuple[str, str]:
    """Returns the conditions of the edges by which two threads left their last common node after these positions."""
    sides = []
    for recording, (number, position) in zip(pair.runs, starts, strict=True):
        nodes = recording.threads[number].nodes[position:] if number in recording.threads else ()
        sides.append([recording.keys[node][:2] for node in nodes if node >= 0])
    specs = [client.wf_spec(recording.run.wf_spec_id) for recording in pair.runs]
    last = ("", "")
    for keys in zip(*sides, strict=False):
        if keys[0] != keys[1]:
            one, other = (_condition(spec, *last, key[1]) for spec, key in zip(specs, keys, strict=True))
            return one, other
        last = keys[0]
    return "", ""


def _condition(spec: WfSpec, thread: str, source: str, sink: str) -> str:
    """Returns the condition of an edge; nothing if it has none that the author has written."""
    if is_python(spec) or thread not in spec.thread_specs or source not in spec.thread_specs[thread].nodes:
        return ""
    edges = spec.thread_specs[thread].nodes[source].outgoing_edges
    return next((condition_of(edge) for edge in edges if edge.sink_node_name == sink), "")


def _first_result(client: ServerClient, pairs: Iterable[_Pair]) -> dict[str, Any] | None:
    """Returns the first task with different results before the runs part, apart from ids and numbers."""
    tasks = ((pair, visits) for pair in pairs for visits in pair.common_visits() if visits[0].kind == "task")
    for pair, visits in itertools.islice(tasks, _RESULTS_MAX):
        results = [_result(client, run.run, visit) for run, visit in zip(pair.runs, visits, strict=True)]
        texts = [_NUMBERS.sub("…", value_text(result)) for result in results if result is not None]
        if len(texts) == 2 and texts[0] != texts[1]:
            values = [to_json_value(result, LIST_TEXT_MAX) for result in results]
            return {"step": visits[0].title, "one": values[0], "other": values[1]}
    if next(tasks, None) is not None:
        note_gap(f"The results of only the first {_RESULTS_MAX} common tasks were compared.")
    return None


def _result(client: ServerClient, run: WfRun, visit: Visit) -> VariableValue | None:
    id = NodeRunId(wf_run_id=run.id, thread_run_number=visit.thread, position=visit.position)
    node = client.find(RPC.GetNodeRun, id)
    if node is None or not node.task.HasField("task_run_id"):
        return None
    task: TaskRun | None = client.find(RPC.GetTaskRun, node.task.task_run_id, PERMISSION_DENIED)
    if task and task.attempts and task.attempts[-1].HasField("output"):
        return without_placeholder(task.attempts[-1].output)
    return None


def _different_variables(client: ServerClient, one: WfRun, other: WfRun) -> list[dict[str, Any]]:
    """Returns the variables of the first threads whose values differ now."""
    sides = []
    for run in (one, other):
        listed = client.variables(run.id)
        own = (it for it in listed if not it.id.thread_run_number and variable_title(None, it.id.name))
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
