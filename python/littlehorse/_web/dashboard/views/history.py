"""The chart "since when": runs that completed and failed in each ten minutes, and the versions that were deployed."""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.json_view import to_milliseconds, version
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.run_pages import DAY_MS, run_counts
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.workflows import VERSIONS_MAX
from littlehorse.model import ListWfMetricsRequest, SearchWfSpecRequest, WfSpecId

BAR_MS = 10 * 60 * 1000
BARS = 144
# A chart begins with the first run, but shows at least this many bars.
BARS_MIN = 24
# Deployments of as many days as the start page has failures.
DEPLOYMENT_DAYS = 7
_DEPLOYMENTS_MAX = 200
# The latest versions of a workflow that had runs. Each costs a call.
_VERSIONS_COUNTED = 20


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the last day of the workflow `workflow`, or of all.

    `completed` and `failed` have a number for each bar of `bar` ms from `from` on, by the time at which the runs ended.
    `deployments` has the versions of the last week, the latest first; `hasMore` says whether earlier ones are left
    out.
    """
    name = query.text("workflow")
    now = time.time_ns() // 1_000_000
    last = now // BAR_MS
    first = last - BARS + 1
    counts: dict[str, Counter[int]] = {"completed": Counter(), "failed": Counter()}
    for id in _metric_subjects(client, name):
        request = ListWfMetricsRequest(wf_spec=id)
        request.window_start.FromMilliseconds(first * BAR_MS)
        request.window_end.FromMilliseconds(now)
        for window in client.call(RPC.ListWfMetrics, request).windows:
            bar = to_milliseconds(window.id.window_start) // BAR_MS
            counts["completed"][bar] += window.workflow.running_to_completed.count
            counts["failed"][bar] += window.workflow.running_to_error.count
    used = [bar for found in counts.values() for bar, runs in found.items() if runs]
    # The chart begins one bar before the first bar with runs, but has at least `BARS_MIN` bars.
    first = max(first, min([*used, last - BARS_MIN + 2]) - 1)
    deployments = _deployments(client, name, now - DEPLOYMENT_DAYS * DAY_MS)
    return {
        "from": first * BAR_MS,
        "bar": BAR_MS,
        **{kind: [found[bar] for bar in range(first, last + 1)] for kind, found in counts.items()},
        "deployments": deployments[:_DEPLOYMENTS_MAX],
        "hasMore": len(deployments) > _DEPLOYMENTS_MAX,
    }


def _metric_subjects(client: ServerClient, name: str) -> Sequence[WfSpecId | None]:
    """Returns the versions whose metrics are added up. None is the whole tenant, which the on-call role cannot read."""
    if name:
        return _counted_versions(client, name)
    profile = client.call_admin(RPC.GetCallerProfile, Empty())
    if profile.on_call_applications and not profile.may_read_runs:
        own = {part.workflow for part in run_counts(client, DEPLOYMENT_DAYS)}
        return [id for workflow in own for id in _counted_versions(client, workflow)]
    return [None]


def _counted_versions(client: ServerClient, name: str) -> list[WfSpecId]:
    """Returns the latest versions of a workflow with runs of the last week."""
    versions = {part.version for part in run_counts(client, DEPLOYMENT_DAYS, name)}
    return [
        WfSpecId(name=name, major_version=major, revision=revision)
        for major, revision in sorted(versions, reverse=True)[:_VERSIONS_COUNTED]
    ]


def _deployments(client: ServerClient, name: str, earliest: int) -> list[dict[str, Any]]:
    """Returns the versions that were registered since then, of one workflow or of all, the latest first."""
    ids = list(client.results(RPC.SearchWfSpec, SearchWfSpecRequest(name=name or None), VERSIONS_MAX))
    found: list[dict[str, Any]] = [
        {"workflow": id.name, "version": version(id), "at": created}
        for _, versions in itertools.groupby(ids, key=lambda id: id.name)
        for id, created in _created_since(client, list(versions), earliest)
    ]
    return sorted(found, key=lambda one: -one["at"])


def _created_since(client: ServerClient, versions: list[WfSpecId], earliest: int) -> Iterator[tuple[WfSpecId, int]]:
    """Yields the versions of a workflow, the latest first, until one is older. So most workflows cost one call."""
    for id in reversed(versions):
        created = client.created_ms(id)
        if created < earliest:
            return
        yield id, created
