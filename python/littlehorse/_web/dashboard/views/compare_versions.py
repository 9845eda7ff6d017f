"""The page "Compare" for two versions of a workflow: what changed, what became slower, and what fails since then."""

from __future__ import annotations

import statistics
from collections import Counter
from typing import Any

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest, CountWfRunsResponse, WfRunCount
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.comparison.recording import NodeKey
from littlehorse._web.dashboard.comparison.step_totals import StepName, StepTotals, compare_totals, step_names
from littlehorse._web.dashboard.gaps import first_of, note_unexamined
from littlehorse._web.dashboard.json_view import to_milliseconds, version
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_pages import version_named
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.source_graph import is_spare
from littlehorse._web.dashboard.versions import changes
from littlehorse._web.dashboard.views.overview import cause_row, failing_versions
from littlehorse._web.dashboard.views.steps import step_durations
from littlehorse.model import ERROR, WfSpecId

_NEW_CAUSES_MAX = 20


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Compares the version `one` of a workflow with the version `other`: definition, runs and steps."""
    name = query.required_text("workflow")
    ids = [version_named(name, query.required_text(field)) for field in ("one", "other")]
    specs = [client.wf_spec(id) for id in ids]
    if not all(spec.thread_specs for spec in specs):
        raise RequestError(404, "NOT_FOUND", f"Workflow {name[:100]} has no such version.")
    created = [to_milliseconds(spec.created_at) for spec in specs]
    found: CountWfRunsResponse = client.call_admin(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=name, by_cause=True))
    # A run of an older version that fails again after a rescue also has a recent failure.
    newer, versions = version(ids[created.index(max(created))]), failing_versions(found)
    recent = (it for it in found.failures if it.first_ms >= max(created))
    causes = [cause_row(it) for it in recent if newer in versions.get((name, it.step), ())]
    note_unexamined(found.failures_left_out)
    counts = [
        [it for it in found.counts if (it.major_version, it.revision) == (id.major_version, id.revision)] for id in ids
    ]
    steps = [_version_steps(client, id, days) for id, days in zip(ids, counts, strict=True)]
    return {
        "one": _version(ids[0], created[0], counts[0]),
        "other": _version(ids[1], created[1], counts[1]),
        "changes": changes(client, ids[1], ids[0]),
        "causes": first_of(sorted(causes, key=lambda cause: int(cause["first"])), _NEW_CAUSES_MAX, "new causes"),
        "leftOut": found.failures_left_out,
        "steps": compare_totals(*steps),
    }


def _version_steps(client: ServerClient, id: WfSpecId, days: list[WfRunCount]) -> dict[StepName, StepTotals]:
    """Returns the steps of a version with their median duration, and how many runs failed there."""
    _, durations = step_durations(client, id)
    failed: Counter[tuple[str, str]] = Counter()
    for day in days:
        failed.update({(at.thread, at.node): at.threads for at in day.standing if at.status == ERROR})
    keys = [
        NodeKey(thread, name, node.WhichOneof("node") or "nop")
        for thread, spec in client.wf_spec(id).thread_specs.items()
        for name, node in spec.nodes.items()
        if not is_spare(client.program(id), thread, name, node)
    ]
    totals = {}
    for index, step in step_names(keys).items():
        place = keys[index].thread_spec, keys[index].node
        visits = durations.get(place, [])
        totals[step] = StepTotals(len(visits), round(statistics.median(visits or [0])), failed[place])
    return totals


def _version(id: WfSpecId, created: int, days: list[WfRunCount]) -> dict[str, Any]:
    runs: Counter[str] = Counter()
    for day in days:
        runs.update(day.runs)
    return {"version": version(id), "created": created, "runs": runs.total(), "failed": runs["ERROR"]}
