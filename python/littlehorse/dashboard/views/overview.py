"""The start page "Now": current failures, queues without workers, and waiting runs."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Any

from littlehorse.admin.admin_pb2 import CountWfRunsRequest, CountWfRunsResponse, FailureCount
from littlehorse.dashboard.gaps import first_of, note_gap, note_unexamined
from littlehorse.dashboard.json_view import LIST_TEXT_MAX, to_json_value
from littlehorse.dashboard.query import Query
from littlehorse.dashboard.run_pages import fetch_page, first_day_ms
from littlehorse.dashboard.server_client import ServerClient
from littlehorse.dashboard.views import repairs, servers
from littlehorse.dashboard.views.tasks import abandoned
from littlehorse.model import HALTED, RUNNING, LHStatus, SearchWfRunRequest

DAYS = 7
# Maximum number of causes in a list.
CAUSES_MAX = 50
# Causes with a failure within this time come first, so that large old incidents do not hide a new one.
CURRENT_MS = 60 * 60 * 1000
_OLDEST = 5
_RECENT = 8


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns failures by cause, queues without workers, broken servers, the oldest waiting runs and the latest runs.

    `known` has the failures whose cause was acknowledged. `exceptions` has the runs that ended with an exception of the
    workflow, which is a result and no incident.
    """
    counted: CountWfRunsResponse = client.call_admin(
        "CountWfRuns", CountWfRunsRequest(earliest_ms=first_day_ms(DAYS), by_cause=True)
    )
    note_unexamined(counted.failures_left_out)
    causes = [cause_row(found) for found in ranked(counted.failures, time.time_ns() // 1_000_000)]
    failures = [cause for cause in causes if cause["status"] == "ERROR" and not cause["acknowledged"]]
    exceptions = [cause for cause in causes if cause["status"] == "EXCEPTION"]
    queues = client.list_if_permitted(lambda: abandoned(client))
    if not queues:
        note_gap("You may not see task queues, so queues without a worker are not included.")
    known = [cause for cause in causes if cause["status"] == "ERROR" and cause["acknowledged"]]
    return {
        "failed": sum(part.runs.get("ERROR", 0) for part in (*counted.counts, *counted.late_failures))
        - sum(cause["count"] for cause in known),
        "failures": first_of(failures, CAUSES_MAX, "causes of failures"),
        "known": known,
        "exceptions": first_of(exceptions, CAUSES_MAX, "causes of exceptions"),
        "leftOut": counted.failures_left_out,
        "days": DAYS,
        "servers": servers.urgent(client),
        "repairs": repairs.unfinished(client),
        "queues": [queue for found in queues for queue in found],
        "halted": fetch_page(client, SearchWfRunRequest(status=HALTED), _OLDEST).rows,
        "waiting": _waiting(client),
        "recent": fetch_page(client, SearchWfRunRequest(), _RECENT).rows,
    }


def ranked(causes: Iterable[FailureCount], now_ms: int) -> list[FailureCount]:
    """Returns the current causes before the older ones, each with the most runs first."""
    return sorted(causes, key=lambda cause: (cause.last_ms < now_ms - CURRENT_MS, -cause.runs, -cause.last_ms))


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
        "count": found.runs,
        "first": found.first_ms,
        "last": found.last_ms,
        "sample": found.last_run,
        "acknowledged": {"at": found.acknowledged_ms, "by": found.acknowledged_by}
        if found.HasField("acknowledged_ms")
        else None,
    }
